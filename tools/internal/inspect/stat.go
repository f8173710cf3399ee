package inspect

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
)

// groupings are the values of --by.
var groupings = []string{"kind", "queue", "exchange", "key", "time"}

// statFlags are the flags of 'millrace log stat'.
type statFlags struct {
	by     []string
	words  int
	top    int
	bucket time.Duration
	asJSON bool
}

// StatCommand is 'millrace log stat'.
func StatCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stat",
		Short: "count messages and bytes by queue, exchange, routing key and time",
		Long: `Count records by kind, and messages by queue, exchange, routing key prefix and time. A message that was routed to two
queues counts for both. For messages, bytes are body sizes; for records, they are sizes in the log. The filters are
those of log cat.`,
		Example: `
  millrace log stat --data /var/lib/millrace
  millrace log stat --url http://ann:secret@broker:15672 --since 1h --by key,time --words 2 --bucket 1m
  millrace log stat --data /var/lib/millrace --json | jq 'select(.kind == "queue") | [.name, .messages]'`,
	}
	var f statFlags
	c.Flags().IntVarP(&f.top, "top", "n", 10, "show at most this many rows per table, largest first; 0 shows all, as --json does")
	data, selected := logscan.SourceFlags(c), logscan.SelectionFlags(c)
	c.Flags().StringSliceVar(&f.by, "by", groupings, "count by these `groups`")
	command.List(c, "by", groupings...)
	c.Flags().IntVar(&f.words, "words", 1, "group routing keys by this many words")
	c.Flags().DurationVar(&f.bucket, "bucket", 0, "`time` covered by one line of the chart (default: about twenty lines in total)")
	c.Flags().BoolVar(&f.asJSON, "json", false, "print JSON, one object per line")
	c.RunE = func(c *cobra.Command, _ []string) error { return stat(c, *data, selected, f) }
	return c
}

func (f *statFlags) check() error {
	for _, by := range f.by {
		if !slices.Contains(groupings, by) {
			return command.Usagef("unknown --by %q; choose from %s", by, strings.Join(groupings, ", "))
		}
	}
	if f.words < 1 {
		return command.Usagef("--words %d must be at least 1", f.words)
	}
	if f.bucket > 0 && f.bucket < time.Millisecond {
		return command.Usagef("--bucket %s must be at least 1ms", f.bucket)
	}
	return nil
}

// stat counts and prints the totals.
func stat(c *cobra.Command, data string, selected *selection.Selection, f statFlags) error {
	f.bucket = f.bucket.Abs() // as in --since, a minus sign means nothing
	if err := f.check(); err != nil {
		return err
	}
	reader, err := logscan.Open(c, data)
	if err != nil {
		return err
	}
	defer reader.Close()
	filter, err := reader.Filter(selected, time.Now())
	if err != nil {
		return err
	}
	if err := reader.CheckNames(selected); err != nil {
		return err
	}
	from := filter.Start(reader.Log.Find)
	scan := logscan.Scan{Reader: reader, Filter: filter, Known: reader.Topology}
	scan.Begin(from)
	reader.ShowProgress("count", from)
	t := newTotals(f)
	for scan.Next() {
		if scan.Match() {
			host, _ := reader.VHostName(reader.Record().VHost()) // now, because older versions reused ids
			reader.Former.Count(reader.Record(), host)
			t.add(reader, host)
		}
	}
	reader.HideProgress()
	if err := c.Context().Err(); err != nil {
		return err
	}
	if err := logscan.ReportFilter(c, filter); err != nil {
		return err
	}
	t.buildRows(reader.Topology)
	t.gap, t.undecoded = reader.Gap(filter, selected), filter.Undecoded()
	logscan.WarnGap(c, t.gap)
	if err := t.print(c, f); err != nil {
		return err
	}
	return reader.End()
}

// count is a line of the totals.
type count struct {
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"` // of their bodies
}

func (n *count) add(bytes int) {
	n.Messages++
	n.Bytes += uint64(bytes)
}

// counter returns the count for a key, which it adds if necessary.
func counter[K comparable](counts map[K]*count, key K) *count {
	n := counts[key]
	if n == nil {
		n = new(count)
		counts[key] = n
	}
	return n
}

// totals counts records. To count over a million per second, it caches the previous record's counters: most records have the same
// queue, exchange and key as the one before.
type totals struct {
	flags     statFlags
	gap       *api.HistoryGap
	undecoded api.Undecoded
	all       count
	records   count             // of all kinds; the bytes are those of the records
	kinds     map[string]*count // JSON has the log's names of kinds, people get theirs
	queues    map[segment.QueueID]*count
	exchanges nameCounts
	keys      nameCounts
	times     buckets

	first, last segment.LSN
	from, to    time.Time
	queue       segment.QueueID // that ofQueue counts
	ofQueue     *count
	rows        map[string][]tableRow // by grouping
}

// maxNames limits the number of distinct key prefixes.
const maxNames = 1 << 18

// nameCounts counts by a virtual host and a name.
type nameCounts struct {
	hosts  map[string]map[string]*count
	others count // beyond maxNames
	n      int

	host   string
	name   []byte
	cached *count // that of host and name; nil = none yet
}

func (g *nameCounts) add(host string, name []byte, bytesOf int) {
	if g.cached == nil || g.host != host || !bytes.Equal(g.name, name) {
		g.cached = g.find(host, name)
		g.host, g.name = host, append(g.name[:0], name...)
	}
	g.cached.add(bytesOf)
}

func (g *nameCounts) find(host string, name []byte) *count {
	names := g.hosts[host]
	if names == nil {
		names = make(map[string]*count)
		g.hosts[host] = names
	}
	if found := names[string(name)]; found != nil {
		return found
	}
	if g.n == maxNames {
		return &g.others
	}
	g.n++
	return counter(names, string(name))
}

func newTotals(f statFlags) *totals {
	return &totals{
		flags: f, kinds: make(map[string]*count), queues: make(map[segment.QueueID]*count),
		exchanges: nameCounts{hosts: make(map[string]map[string]*count)}, keys: nameCounts{hosts: make(map[string]map[string]*count)},
		times: newBuckets(f.bucket),
	}
}

// add counts the current record. Bookkeeping and prepared transactions are stored as publishes, but do not count as messages.
func (t *totals) add(log *logscan.Reader, host string) {
	r, when, queues := log.Record(), log.Time, log.Queues
	t.records.add(log.StoredBytes())
	t.ofKind(log).add(log.StoredBytes())
	if t.first == 0 {
		t.first, t.from = r.LSN(), when
	}
	t.last, t.to = r.LSN(), when
	if r.Kind() != segment.KindPublish || log.IsInternal() {
		return
	}
	p, err := r.Publish()
	if err != nil {
		return // it is counted with its kind
	}
	size := len(p.Body)
	t.all.add(size)
	t.times.add(when.UnixMilli(), size)
	for _, id := range queues {
		if t.queue != id || t.ofQueue == nil {
			t.queue, t.ofQueue = id, counter(t.queues, id)
		}
		t.ofQueue.add(size)
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	t.exchanges.add(host, exchange, size)
	t.keys.add(host, prefixOf(key, t.flags.words), size)
}

func (t *totals) ofKind(log *logscan.Reader) *count {
	r := log.Record()
	name := r.Kind().String()
	switch {
	case log.IsBranchRecord(r, log.Queues):
		name = history.TransactionKind
	case log.Bookkeeping(r, log.Queues) != "":
		name = history.InternalKind
	case !t.flags.asJSON:
		name = history.KindOf(r)
	}
	return counter(t.kinds, name)
}

// prefixOf is the first words of a routing key.
func prefixOf(key []byte, words int) []byte {
	at := 0
	for range words {
		i := bytes.IndexByte(key[at:], '.')
		if i < 0 {
			return key
		}
		at += i + 1
	}
	return key[:at-1]
}

// tableRow is a row of a table.
type tableRow struct {
	host, name string
	count
}

// buildRows fills the tables, largest rows first.
func (t *totals) buildRows(names *history.Topology) {
	t.rows = make(map[string][]tableRow)
	for name, n := range t.kinds {
		t.rows["kind"] = append(t.rows["kind"], tableRow{name: name, count: *n})
	}
	for id, n := range t.queues {
		l := tableRow{name: fmt.Sprintf("#%d", id), count: *n}
		if q := names.Queue(id); q != nil {
			l.host, l.name = q.Host, q.String()
		}
		t.rows["queue"] = append(t.rows["queue"], l)
	}
	for by, g := range map[string]*nameCounts{"exchange": &t.exchanges, "key": &t.keys} {
		for host, of := range g.hosts {
			for name, n := range of {
				t.rows[by] = append(t.rows[by], tableRow{host: host, name: name, count: *n})
			}
		}
		if g.others.Messages > 0 {
			t.rows[by] = append(t.rows[by], tableRow{name: "(others)", count: g.others})
		}
	}
	for _, lines := range t.rows {
		slices.SortFunc(lines, func(a, b tableRow) int {
			return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.host, b.host), cmp.Compare(a.name, b.name))
		})
	}
}
