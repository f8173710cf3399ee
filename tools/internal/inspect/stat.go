package inspect

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// StatCommand is 'millrace log stat'.
func StatCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stat",
		Short: "count messages and bytes by queue, exchange, routing key, time or any field",
		Long: `Count records by kind, and messages by queue, exchange, routing key prefix and time. A message that was routed to two
queues counts for both. For messages, bytes are body sizes; for records, they are sizes in the log. The filters are
those of log cat.

--by also takes the names of a selector: a header, a property, or a field of the JSON body or of the outcome. Those tables
show how long the messages took from their publish to their end.`,
		Example: `
  millrace log stat --data /var/lib/millrace
  millrace log stat --url http://ann:secret@broker:15672 --since 1h --by key,time --words 2 --bucket 1m
  millrace log stat --data /var/lib/millrace --queue billing --by outcome.consumer_connection,body.tenant
  millrace log stat --data /var/lib/millrace --json | jq 'select(.kind == "queue") | [.name, .messages]'`,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Stat)
	command.List(c, "by", groupingNames()...)
	return c
}

func checkStat(q *logquery.Query) error {
	if q.Words < 1 {
		return command.Usagef("--words %d must be at least 1", q.Words)
	}
	if q.Bucket > 0 && q.Bucket < time.Millisecond {
		return command.Usagef("--bucket %s must be at least 1ms", q.Bucket)
	}
	return nil
}

// stat counts and prints the totals.
func stat(j *logscan.Job) error {
	j.Bucket = j.Bucket.Abs() // as in --since, a minus sign means nothing
	fields, err := parseFields(j.By)
	if err = cmp.Or(err, checkStat(j.Query)); err != nil {
		return err
	}
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	scan, err := reader.Select(&j.Selection)
	if err != nil {
		return err
	}
	filter, from := scan.Filter, scan.Start()
	t := newTotals(j.Query, newFieldTables(fields, filter))
	scan.NewLabeller = t.fields.newLabeller
	scan.Begin(from)
	reader.ShowProgress("count", from)
	for err == nil && scan.Next() {
		reader.Topology.ForgetConsumers()
		if scan.Match() {
			err = t.add(scan)
		}
	}
	reader.HideProgress()
	if err := cmp.Or(j.Ctx.Err(), err, t.fields.checkNames()); err != nil {
		return err
	}
	warnUnknown(j, t.fields.unknown)
	if err := j.ReportFilter(filter); err != nil {
		return err
	}
	t.buildRows(reader.Topology)
	t.gap, t.undecoded = reader.Gap(filter, &j.Selection), filter.Undecoded()
	j.WarnGap(t.gap)
	if err := t.print(j.Out, j.Query); err != nil {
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
	query     *logquery.Query
	gap       *api.HistoryGap
	undecoded api.Undecoded
	all       count
	records   count             // of all kinds; the bytes are those of the records
	kinds     map[string]*count // JSON has the log's names of kinds, people get theirs
	queues    map[segment.QueueID]*count
	exchanges nameCounts
	keys      nameCounts
	times     buckets
	fields    *fieldTables
	// These say which tables the query wants.
	byKind, byQueue, byExchange, byKey, byTime bool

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

func newTotals(q *logquery.Query, fields *fieldTables) *totals {
	by := func(name string) bool { return slices.Contains(q.By, name) }
	return &totals{
		query: q, kinds: make(map[string]*count), queues: make(map[segment.QueueID]*count),
		exchanges: nameCounts{hosts: make(map[string]map[string]*count)}, keys: nameCounts{hosts: make(map[string]map[string]*count)},
		times: newBuckets(q.Bucket), fields: fields,
		byKind: by("kind"), byQueue: by("queue"), byExchange: by("exchange"), byKey: by("key"), byTime: by("time"),
	}
}

// add counts the current record. Bookkeeping and prepared transactions are stored as publishes, but do not count as messages.
func (t *totals) add(scan *logscan.Scan) error {
	log := scan.Reader
	r, when := log.Record(), log.Time
	host, _ := log.VHostName(r.VHost()) // now, because older versions reused ids
	log.Former.Count(r, host)
	t.records.add(log.StoredBytes())
	if t.byKind {
		t.ofKind(log).add(log.StoredBytes())
	}
	if t.first == 0 {
		t.first, t.from = r.LSN(), when
	}
	t.last, t.to = r.LSN(), when
	if r.Kind() != segment.KindPublish || log.IsInternal() {
		return nil
	}
	p, err := r.Publish()
	if err != nil {
		return nil // it is counted with its kind
	}
	size := len(p.Body)
	t.all.add(size)
	if t.byTime {
		t.times.add(when.UnixMilli(), size)
	}
	if t.byQueue {
		t.addToQueues(log.Queues, size)
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	if t.byExchange {
		t.exchanges.add(host, exchange, size)
	}
	if t.byKey {
		t.keys.add(host, prefixOf(key, t.query.Words), size)
	}
	return t.fields.add(r, &p, scan.Label())
}

func (t *totals) addToQueues(queues []segment.QueueID, size int) {
	for _, id := range queues {
		if t.queue != id || t.ofQueue == nil {
			t.queue, t.ofQueue = id, counter(t.queues, id)
		}
		t.ofQueue.add(size)
	}
}

func (t *totals) ofKind(log *logscan.Reader) *count {
	r := log.Record()
	name := r.Kind().String()
	switch {
	case log.IsBranchRecord(r, log.Queues):
		name = history.TransactionKind
	case log.Bookkeeping(r, log.Queues) != "":
		name = history.InternalKind
	case !t.query.Output.JSON:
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
