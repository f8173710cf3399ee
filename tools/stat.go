package tools

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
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

func statCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stat",
		Short: "count messages and bytes by queue, exchange, routing key and time",
		Long: `Count records by kind, and messages by queue, exchange, routing key prefix and time. A message that was routed to two
queues counts for both. For messages, bytes are body sizes; for records, they are sizes in the log. The filters are
those of log cat.`,
		Example: `
  millrace log stat --data /var/lib/millrace
  millrace log stat --data /var/lib/millrace --since 1h --by key,time --words 2 --bucket 1m
  millrace log stat --data /var/lib/millrace --json | jq 'select(.kind == "queue") | [.name, .messages]'`,
	}
	data, asked, f := dataFlag(c), selectionFlags(c), statFlags{}
	c.Flags().StringSliceVar(&f.by, "by", groupings, "count by these `groups`")
	command.List(c, "by", groupings...)
	c.Flags().IntVar(&f.words, "words", 1, "group routing keys by this many words")
	c.Flags().IntVar(&f.top, "top", 10, "show at most this many rows per table, largest first; 0 shows all, as --json does")
	c.Flags().Var((*length)(&f.bucket), "bucket", "`time` covered by one line of the chart (default: about twenty lines in total)")
	c.Flags().BoolVar(&f.asJSON, "json", false, "print JSON, one object per line")
	c.RunE = func(c *cobra.Command, _ []string) error { return stat(c, *data, asked, f) }
	return c
}

// length is a duration flag that also accepts days.
type length time.Duration

// Set implements pflag.Value.
func (l *length) Set(text string) error {
	d, err := timeflag.Duration(text)
	*l = length(d)
	return err
}

// Type implements pflag.Value.
func (l *length) Type() string { return "duration" }

func (l *length) String() string {
	if *l == 0 {
		return ""
	}
	return time.Duration(*l).String()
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
	if f.bucket < 0 || f.bucket > 0 && f.bucket < time.Millisecond {
		return command.Usagef("--bucket %s must be at least 1ms", f.bucket)
	}
	return nil
}

// stat counts and prints the totals.
func stat(c *cobra.Command, data string, asked *selection.Selection, f statFlags) error {
	if err := f.check(); err != nil {
		return err
	}
	p, err := openPast(c, data)
	if err != nil {
		return err
	}
	defer p.close()
	filter, err := p.filter(asked, time.Now())
	if err != nil {
		return err
	}
	if err := p.checkNames(asked); err != nil {
		return err
	}
	from := filter.Start(p.reader.Find)
	p.begin(from)
	p.show("count", from)
	t := newTotals(f)
	for !filter.Done() && p.next() && !filter.Past(p.lsn(), p.when) {
		if filter.Match(p.record(), p.when, p.queues) {
			host, _ := p.VHostName(p.record().VHost()) // now, because older versions reused ids
			p.former.count(p.record(), host)
			t.add(p, host)
		}
	}
	p.hideProgress()
	if err := c.Context().Err(); err != nil {
		return err
	}
	if err := tellFailed(c, filter); err != nil {
		return err
	}
	t.name(p.topology)
	if err := t.print(c, f); err != nil {
		return err
	}
	return p.end()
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
	all       count
	records   count             // of all kinds; the bytes are those of the records
	kinds     map[string]*count // JSON has the log's names of kinds, people get theirs
	queues    map[segment.QueueID]*count
	exchanges groups
	keys      groups
	times     buckets

	first, last segment.LSN
	from, to    time.Time
	queue       segment.QueueID // that ofQueue counts
	ofQueue     *count
	named       map[string][]line // by grouping
}

// mostGroups limits the number of distinct key prefixes.
const mostGroups = 1 << 18

// groups counts by a virtual host and a name.
type groups struct {
	hosts  map[string]map[string]*count
	others count // beyond mostGroups
	n      int

	host    string
	name    []byte
	present *count // that of host and name; nil = none yet
}

func (g *groups) add(host string, name []byte, bytesOf int) {
	if g.present == nil || g.host != host || !bytes.Equal(g.name, name) {
		g.present = g.find(host, name)
		g.host, g.name = host, append(g.name[:0], name...)
	}
	g.present.add(bytesOf)
}

func (g *groups) find(host string, name []byte) *count {
	names := g.hosts[host]
	if names == nil {
		names = make(map[string]*count)
		g.hosts[host] = names
	}
	if found := names[string(name)]; found != nil {
		return found
	}
	if g.n == mostGroups {
		return &g.others
	}
	g.n++
	return counter(names, string(name))
}

func newTotals(f statFlags) *totals {
	return &totals{
		flags: f, kinds: make(map[string]*count), queues: make(map[segment.QueueID]*count),
		exchanges: groups{hosts: make(map[string]map[string]*count)}, keys: groups{hosts: make(map[string]map[string]*count)},
		times: newBuckets(f.bucket),
	}
}

// add counts the current record. MQTT session state and prepared transactions are stored as publishes, but do not count as messages.
func (t *totals) add(log *past, host string) {
	r, when, queues := log.record(), log.when, log.queues
	t.records.add(len(r))
	t.ofKind(r, log.IsBranchRecord(r, queues)).add(len(r))
	if t.first == 0 {
		t.first, t.from = r.LSN(), when
	}
	t.last, t.to = r.LSN(), when
	if r.Kind() != segment.KindPublish || log.isInternal() {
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

func (t *totals) ofKind(r segment.Record, isBranch bool) *count {
	name := r.Kind().String()
	if isBranch {
		name = history.TransactionKind
	} else if !t.flags.asJSON {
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

// line is a line of a table.
type line struct {
	host, name string
	count
}

// name finds the names, biggest first.
func (t *totals) name(names *history.Topology) {
	t.named = make(map[string][]line)
	for name, n := range t.kinds {
		t.named["kind"] = append(t.named["kind"], line{name: name, count: *n})
	}
	for id, n := range t.queues {
		l := line{name: fmt.Sprintf("#%d", id), count: *n}
		if q := names.Queue(id); q != nil {
			l.host, l.name = q.Host, q.String()
		}
		t.named["queue"] = append(t.named["queue"], l)
	}
	for by, g := range map[string]*groups{"exchange": &t.exchanges, "key": &t.keys} {
		for host, of := range g.hosts {
			for name, n := range of {
				t.named[by] = append(t.named[by], line{host: host, name: name, count: *n})
			}
		}
		if g.others.Messages > 0 {
			t.named[by] = append(t.named[by], line{name: "(others)", count: g.others})
		}
	}
	for _, lines := range t.named {
		slices.SortFunc(lines, func(a, b line) int {
			return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.host, b.host), cmp.Compare(a.name, b.name))
		})
	}
}
