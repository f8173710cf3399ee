package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/spelling"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/outcome"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	// maxFields is how many fields one query can group by. The numbers of their values fill a [wal.Verdict.Label].
	maxFields = 4
	// maxGroups limits the groups of all fields together. Each may have a histogram of 30 KiB.
	maxGroups = 5000
	// maxValueBytes is how much of a value names its group.
	maxValueBytes = 256
	// maxDuration is the longest time that a histogram tells apart.
	maxDuration = 365 * 24 * time.Hour
)

// parseFields returns the fields among the values of --by.
func parseFields(by []string) (fields []selection.Field, err error) {
	for _, name := range by {
		if slices.Contains(logquery.Groupings(), name) || slices.ContainsFunc(fields, func(f selection.Field) bool { return f.Name == name }) {
			continue
		}
		f, err := selection.ParseField(name)
		if err != nil {
			return nil, command.Usagef("--by %.100q: %s", name, err)
		}
		if isBareHeader(f) && slices.ContainsFunc(groupingNames(), func(known string) bool { return spelling.Distance(name, known) <= 1 }) {
			return nil, unknownGrouping(name)
		}
		fields = append(fields, f)
	}
	if len(fields) > maxFields {
		return nil, command.Usagef("--by has %d fields; the limit is %d", len(fields), maxFields)
	}
	return fields, nil
}

// isBareHeader reports whether a field names a header without saying so. Any typing error does that.
func isBareHeader(f selection.Field) bool {
	return f.IsHeader() && !strings.HasPrefix(f.Name, "headers.")
}

// groupingNames returns the values of --by that do not depend on the messages.
func groupingNames() []string {
	names := logquery.Groupings()
	for _, f := range outcome.Fields {
		names = append(names, outcome.Prefix+"."+f.Name)
	}
	return names
}

func unknownGrouping(name string) error {
	hint := command.Suggestion(name, slices.Concat(groupingNames(), selector.PropertyNames()))
	return command.Usagef("unknown --by %.100q; choose from %s, or a field such as outcome.result, body.tenant or headers.NAME%s",
		name, strings.Join(logquery.Groupings(), ", "), hint)
}

// fieldTables counts messages by the values of fields, with a table for each field.
type fieldTables struct {
	tables  []fieldTable
	filter  *selection.Filter
	reader  *selection.FieldReader
	labels  labels
	groups  int
	unknown uint64 // outcomes
	key     []byte // scratch
}

type fieldTable struct {
	selection.Field
	groups  map[string]*group // by key
	byLabel []*group          // a cache
}

// group counts the messages that have one value.
type group struct {
	key string
	count
	durations *hdrhistogram.Histogram // in ms; nil until a message has ended
	longest   int64
}

func newFieldTables(fields []selection.Field, filter *selection.Filter) *fieldTables {
	t := &fieldTables{filter: filter, reader: filter.FieldReader(), labels: labels{numbers: make(map[string]uint16), keys: []string{""}}}
	for _, f := range fields {
		t.tables = append(t.tables, fieldTable{Field: f, groups: make(map[string]*group)})
		if f.Outcome != nil && f.Outcome.OfPublisher {
			filter.WantPublishers()
		}
	}
	return t
}

// appendKey appends the key of a value's group: nothing for NULL, and otherwise a mark and its text.
func appendKey(dst []byte, v selector.Value) []byte {
	if v.IsNull() {
		return dst
	}
	if dst = v.AppendText(append(dst, '=')); len(dst) > 1+maxValueBytes {
		dst = append(dst[:1+maxValueBytes], "…"...)
	}
	return dst
}

// add counts a message that has matched. label is what a worker has found out about it, or 0.
func (t *fieldTables) add(r segment.Record, p *segment.Publish, label uint64) error {
	if len(t.tables) == 0 {
		return nil
	}
	outcomes := t.filter.Outcomes()
	for i := range outcomes {
		if outcomes[i].Result == outcome.Unknown {
			t.unknown++
		}
	}
	if label == 0 {
		t.reader.Begin(p, r.Flags())
	}
	for i := range t.tables {
		switch table := &t.tables[i]; {
		case table.Outcome != nil:
			for j := range outcomes {
				t.groupOf(table, table.Outcome.Value(&outcomes[j])).add(len(p.Body), outcomes[j:j+1])
			}
		case label != 0:
			t.labelled(table, uint16(label>>(16*i))).add(len(p.Body), outcomes)
		default:
			t.groupOf(table, t.reader.Value(&table.Field)).add(len(p.Body), outcomes)
		}
		if t.groups > maxGroups {
			return command.Usagef("--by %s makes more than %d groups; narrow the selection, or group by a field with fewer values",
				slices.MaxFunc(t.tables, func(a, b fieldTable) int { return len(a.groups) - len(b.groups) }).Name, maxGroups)
		}
	}
	if label == 0 && t.reader.Unread() != "" {
		t.filter.CountUndecoded(r.LSN(), t.reader.Unread())
	}
	return nil
}

func (t *fieldTables) groupOf(table *fieldTable, v selector.Value) *group {
	t.key = appendKey(t.key[:0], v)
	if g := table.groups[string(t.key)]; g != nil {
		return g
	}
	return t.newGroup(table, string(t.key))
}

func (t *fieldTables) labelled(table *fieldTable, n uint16) *group {
	for len(table.byLabel) <= int(n) {
		table.byLabel = append(table.byLabel, nil)
	}
	if table.byLabel[n] == nil {
		key := t.labels.key(n)
		if table.byLabel[n] = table.groups[key]; table.byLabel[n] == nil {
			table.byLabel[n] = t.newGroup(table, key)
		}
	}
	return table.byLabel[n]
}

func (t *fieldTables) newGroup(table *fieldTable, key string) *group {
	g := &group{key: key}
	table.groups[key], t.groups = g, t.groups+1
	return g
}

// add counts a message, with its times in some queues.
func (g *group) add(size int, outcomes []outcome.Outcome) {
	g.count.add(size)
	for i := range outcomes {
		d, ended := outcomes[i].Duration()
		if !ended {
			continue
		}
		if g.durations == nil {
			g.durations = hdrhistogram.New(1, maxDuration.Milliseconds(), 2)
		}
		ms := min(d, maxDuration).Milliseconds()
		g.longest = max(g.longest, ms)
		_ = g.durations.RecordValue(ms) // it is within the range
	}
}

// checkNames refuses a bare name that no message has as a header.
func (t *fieldTables) checkNames() error {
	for _, table := range t.tables {
		if len(table.groups) == 1 && table.groups[""] != nil && isBareHeader(table.Field) {
			return unknownGrouping(table.Name)
		}
	}
	return nil
}

// newLabeller returns what one worker of the scan needs to read the fields of messages, or nil if all are of the outcome.
func (t *fieldTables) newLabeller() logscan.Labeller {
	if !slices.ContainsFunc(t.tables, func(table fieldTable) bool { return table.Outcome == nil }) {
		return nil
	}
	reader, known := t.filter.FieldReader(), make(map[string]uint16)
	var key []byte
	return func(p *segment.Publish, flags segment.Flags) (label uint64) {
		reader.Begin(p, flags)
		for i := range t.tables {
			if t.tables[i].Outcome != nil {
				continue
			}
			key = appendKey(key[:0], reader.Value(&t.tables[i].Field))
			n := known[string(key)]
			if n == 0 {
				if n = t.labels.number(string(key)); n == 0 {
					return 0
				}
				known[t.labels.key(n)] = n
			}
			label |= uint64(n) << (16 * i)
		}
		if reader.Unread() != "" { // add counts it
			return 0
		}
		return label
	}
}

// labels numbers the keys that workers have met. Some may be of messages that the filter rejects later.
type labels struct {
	sync.Mutex
	numbers map[string]uint16
	keys    []string // the first is unused
}

// number returns the number of a key, or 0 if there are too many.
func (l *labels) number(key string) uint16 {
	l.Lock()
	defer l.Unlock()
	if l.numbers[key] == 0 && len(l.keys) <= maxGroups {
		l.numbers[key], l.keys = uint16(len(l.keys)), append(l.keys, key)
	}
	return l.numbers[key]
}

func (l *labels) key(n uint16) string {
	l.Lock()
	defer l.Unlock()
	return l.keys[n]
}

// statGroup is a line of 'millrace log stat --json' for one value of a field.
type statGroup struct {
	Kind  string  `json:"kind"` // field
	By    string  `json:"by"`
	Value *string `json:"value"` // nil for the messages without the field
	count
	Ended int64  `json:"ended"` // the outcomes that have a duration
	P50   *int64 `json:"p50_ms"`
	P99   *int64 `json:"p99_ms"`
}

// rows returns the groups of a field, largest first.
func (t *fieldTables) rows(by string) (rows []statGroup) {
	i := slices.IndexFunc(t.tables, func(table fieldTable) bool { return table.Name == by })
	if i < 0 {
		return nil
	}
	for _, g := range slices.SortedFunc(maps.Values(t.tables[i].groups), func(a, b *group) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.key, b.key))
	}) {
		row := statGroup{Kind: "field", By: by, count: g.count}
		if g.key != "" {
			row.Value = new(g.key[1:])
		}
		if h := g.durations; h != nil {
			row.Ended, row.P50, row.P99 = h.TotalCount(), new(min(h.ValueAtQuantile(50), g.longest)), new(min(h.ValueAtQuantile(99), g.longest))
		}
		rows = append(rows, row)
	}
	return rows
}

// printGroups prints the first rows of a field, or all if top is 0.
func printGroups(b *strings.Builder, out terminal.Terminal, rows []statGroup, top int) {
	if len(rows) == 0 {
		return
	}
	duration := func(ms *int64) string {
		if ms == nil {
			return "-"
		}
		return (time.Duration(*ms) * time.Millisecond).String()
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "messages\tbytes\tended\tp50\tp99\t  %s\n", terminal.Safe(rows[0].By))
	shown := rows
	if top > 0 {
		shown = rows[:min(top, len(rows))]
	}
	for _, row := range shown {
		name := "(none)"
		if row.Value != nil {
			name = display.Name(*row.Value)
		}
		fmt.Fprintf(w, "%d\t%d\t%d\t%s\t%s\t  %s\n", row.Messages, row.Bytes, row.Ended, duration(row.P50), duration(row.P99), name)
	}
	w.Flush()
	b.WriteByte('\n')
	writeTable(b, out, table.String())
	if left := len(rows) - len(shown); left > 0 {
		fmt.Fprintf(b, "  … %d more\n", left)
	}
}
