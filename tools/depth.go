package tools

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// manyDepths is how often a queue is looked at in the time that is asked for.
const manyDepths = 60

// depths are how many messages a queue of a name held, at equal distances. Nil are those that nobody asks for.
type depths struct {
	name, host string
	every      time.Duration
	next, end  time.Time // the first moment that has not been reached, and the last
	found      []depth
}

// depth is a line of 'millrace log queue --json --depth 1h'.
type depth struct {
	Kind     string      `json:"kind"` // depth
	Time     render.Time `json:"time"`
	Messages uint64      `json:"messages"`
}

// newDepths looks at a queue over some time until a moment.
func newDepths(p *past, name, host string, at moment, over time.Duration) *depths {
	end := at.time
	if end.IsZero() {
		lsn := p.reader.Last()
		if at.lsn != 0 {
			lsn = min(lsn, at.lsn)
		}
		cursor := p.reader.Cursor(lsn)
		cursor.Next() // an empty log has no time, and is an error soon
		end = cursor.Time()
		cursor.Close()
	}
	return &depths{name: name, host: host, every: over / manyDepths, next: end.Add(-over), end: end}
}

// look notes what the queue held at the moments up to a time. It is called before the contents take notice of the next record, which came
// then, and of which the topology knows already.
func (d *depths) look(when time.Time, next segment.LSN, contents *history.Contents, t *history.Topology) {
	if d == nil || !when.After(d.next) {
		return
	}
	held := uint64(0)
	if q := d.queue(t, next); q != nil {
		held = contents.Queue(q.ID).Count()
	}
	for ; when.After(d.next) && !d.next.After(d.end); d.next = d.next.Add(d.every) {
		d.found = append(d.found, depth{"depth", render.Time{Time: d.next.UTC()}, held})
	}
}

// queue is the one of the name that existed before a record, nil if there was none.
func (d *depths) queue(t *history.Topology, next segment.LSN) *history.Queue {
	for _, host := range t.VHosts() {
		if d.host != "" && d.host != host {
			continue
		}
		if all := t.Find(host, d.name); len(all) > 0 {
			if q := all[len(all)-1]; q.Exists() || q.Deleted.LSN == next {
				return q
			}
		}
	}
	return nil
}

func (d *depths) print(out io.Writer, t terminal.Terminal, format render.Format) error {
	if format == render.JSON {
		return printJSON(out, d.found...)
	}
	if format == render.Raw {
		return nil
	}
	most := uint64(1)
	for _, one := range d.found {
		most = max(most, one.Messages)
	}
	var b strings.Builder
	for i := 0; i < len(d.found); i += 4 { // fewer lines than a chart has columns
		one := d.found[i]
		line := fmt.Sprintf("  %s  %*d  %s", one.Time.Format(render.TimeFormat), len(fmt.Sprint(most)), one.Messages, t.Paint(terminal.Cyan, bar(one.Messages, most, 40)))
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	b.WriteByte('\n')
	_, err := io.WriteString(out, b.String())
	return err
}
