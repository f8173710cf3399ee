package transfer

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// plan counts the messages that a replay would send.
type plan struct {
	config  *republish.Config
	totals  archive.Totals
	groups  map[planKey]*planRow
	letters uint64 // that are left out
}

// planKey identifies the messages with the same virtual host, exchange and queues. NUL separates the queues' names.
type planKey struct{ host, exchange, queues string }

func (g *planKey) queueNames() []string {
	if g.queues == "" {
		return []string{}
	}
	return strings.Split(g.queues, "\x00")
}

type planRow struct {
	planKey
	messages, bytes uint64
}

// maxPlanRows bounds the lines of a plan.
const maxPlanRows = 1000

func newPlan(c *republish.Config) *plan { return &plan{config: c, groups: map[planKey]*planRow{}} }

// add counts a message under the given queues.
func (p *plan) add(m *archive.Message, queues []string) {
	if p.config.LeavesOut(m) {
		p.letters++
		return
	}
	p.totals.Add(m)
	name := planKey{m.VHost, m.Exchange, strings.Join(queues, "\x00")}
	g := p.groups[name]
	if g == nil {
		if len(p.groups) >= maxPlanRows {
			name.queues = "…"
			g = p.groups[name]
		}
		if g == nil {
			g = &planRow{planKey: name}
			p.groups[name] = g
		}
	}
	g.messages++
	g.bytes += uint64(len(m.Body))
}

// sorted is the groups, the largest first.
func (p *plan) sorted() []*planRow {
	return slices.SortedFunc(maps.Values(p.groups), func(a, b *planRow) int {
		return cmp.Or(cmp.Compare(b.messages, a.messages), strings.Compare(a.host, b.host),
			strings.Compare(a.exchange, b.exchange), strings.Compare(a.queues, b.queues))
	})
}

// plannedGroup is a line of --dry-run --json; the last is a plannedTotal.
type plannedGroup struct {
	Kind      string   `json:"kind"` // group
	VHost     string   `json:"vhost"`
	Exchange  string   `json:"exchange"`
	Queues    []string `json:"queues"`
	Messages  uint64   `json:"messages"`
	BodyBytes uint64   `json:"body_bytes"`
}

type plannedTotal struct {
	Kind    string `json:"kind"` // total
	Target  string `json:"target"`
	Letters uint64 `json:"dead_letters_left_out,omitempty"`
	Moved   uint64 `json:"moved_copies_left_out,omitempty"`
	archiveTotals
	Seconds *float64 `json:"seconds,omitempty"` // the duration; absent if it depends on the broker
}

func (p *plan) print(out io.Writer, d *delivery) error {
	takes, known := p.duration(d.config.Pace)
	letters := p.letters + d.skipped.letters
	if d.asJSON {
		encoder := render.NewEncoder(out)
		for _, g := range p.sorted() {
			line := plannedGroup{Kind: "group", VHost: g.host, Exchange: g.exchange, Queues: g.queueNames(), Messages: g.messages, BodyBytes: g.bytes}
			if err := encoder.Encode(line); err != nil {
				return err
			}
		}
		total := plannedTotal{Kind: "total", Target: d.target(), Letters: letters, Moved: d.skipped.moved, archiveTotals: newArchiveTotals("", p.totals)}
		total.Gap, total.Undecoded = gapOf(d.source), undecodedOf(d.source)
		if seconds := takes.Seconds(); known {
			total.Seconds = &seconds
		}
		return encoder.Encode(total)
	}
	w := new(strings.Builder)
	fmt.Fprintln(w, "messages\tbytes\tvhost\texchange\tqueues")
	for _, g := range p.sorted() {
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\t%s\n", g.messages, g.bytes, display.Name(g.host), display.Name(display.Exchange(g.exchange)), display.Names(g.queueNames()))
	}
	if err := display.Table(out, w.String()); err != nil {
		return err
	}
	if err := display.Printf(out, "%s\nto %s\n", totalsText(p.totals), terminal.Safe(d.target())); err != nil {
		return err
	}
	if err := d.printSkipped(out, letters); err != nil || !known {
		return err
	}
	return display.Printf(out, "estimated time: %v; use --speed, --rate or --flat-out to change it\n", units.RoundDuration(takes))
}

// duration returns how long a replay takes at a pace, unless that depends on the broker.
func (p *plan) duration(pace republish.Pace) (time.Duration, bool) {
	n := p.totals.Messages
	switch {
	case pace.Rate > 0 && n > 0:
		return time.Duration(float64(n-1) / pace.Rate * float64(time.Second)), true
	case pace.Speed > 0 && !p.totals.From.IsZero():
		return time.Duration(float64(p.totals.To.Sub(p.totals.From)) / pace.Speed), true
	}
	return 0, false
}
