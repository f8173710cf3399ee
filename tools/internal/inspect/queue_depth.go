package inspect

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// depthSamples is the number of intervals in the time of --depth.
const depthSamples = 60

// depthChart samples the depth of a queue at equal intervals. A nil chart takes no samples.
type depthChart struct {
	name, host string
	every      time.Duration
	next, end  time.Time // of the next sample and of the last
	samples    []depth
}

// depth is a line of 'millrace log queue --json --depth 1h'.
type depth struct {
	Kind     string      `json:"kind"` // depth
	Time     render.Time `json:"time"`
	Messages uint64      `json:"messages"`
}

// newDepthChart returns a chart of the given duration that ends at a position.
func newDepthChart(reader *logscan.Reader, name, host string, at logscan.Position, over time.Duration) *depthChart {
	end := at.Time
	if end.IsZero() {
		lsn := reader.Log.Last()
		if at.LSN != 0 {
			lsn = min(lsn, at.LSN)
		}
		cursor := reader.Log.Cursor(lsn)
		cursor.Next() // an empty log is reported later
		end = cursor.Time()
		cursor.Close()
	}
	return &depthChart{name: name, host: host, every: over / depthSamples, next: end.Add(-over), end: end}
}

// sample records the depth for all sample times before when. The record next was written then, and has been applied to the topology but not
// yet to the contents.
func (d *depthChart) sample(when time.Time, next segment.LSN, contents *history.Contents, t *history.Topology) {
	if d == nil || !when.After(d.next) {
		return
	}
	held := uint64(0)
	if q := d.queue(t, next); q != nil {
		held = contents.Queue(q.ID).Count()
	}
	for ; when.After(d.next) && !d.next.After(d.end); d.next = d.next.Add(d.every) {
		d.samples = append(d.samples, depth{"depth", render.Time{Time: d.next.UTC()}, held})
	}
}

// queue returns the charted queue as it existed before a record, or nil.
func (d *depthChart) queue(t *history.Topology, next segment.LSN) *history.Queue {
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

func (d *depthChart) print(out io.Writer, t terminal.Terminal, format render.Format) error {
	if format == render.JSON {
		return display.JSON(out, d.samples...)
	}
	if format == render.Raw {
		return nil
	}
	most := uint64(1)
	for _, one := range d.samples {
		most = max(most, one.Messages)
	}
	var b strings.Builder
	for i := 0; i < len(d.samples); i += 4 { // fewer lines than a chart has columns
		one := d.samples[i]
		line := fmt.Sprintf("  %s  %*d  %s", one.Time.Format(render.TimeFormat), len(fmt.Sprint(most)), one.Messages, t.Paint(terminal.Cyan, bar(one.Messages, most, 40)))
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	b.WriteByte('\n')
	_, err := io.WriteString(out, b.String())
	return err
}
