package tools

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// plan is what a replay would send.
type plan struct {
	config  *republish.Config
	totals  archive.Totals
	groups  map[group]*planned
	letters uint64 // that are left out
}

// group is messages of one virtual host and exchange that go to the same queues, whose names have a NUL between.
type group struct{ host, exchange, queues string }

func (g *group) queueNames() []string {
	if g.queues == "" {
		return []string{}
	}
	return strings.Split(g.queues, "\x00")
}

type planned struct {
	group
	messages, bytes uint64
}

// manyGroups bounds the lines of a plan.
const manyGroups = 1000

func newPlan(c *republish.Config) *plan { return &plan{config: c, groups: map[group]*planned{}} }

// add counts a message under the given queues.
func (p *plan) add(m *archive.Message, queues []string) {
	if p.config.LeavesOut(m) {
		p.letters++
		return
	}
	p.totals.Add(m)
	name := group{m.VHost, m.Exchange, strings.Join(queues, "\x00")}
	g := p.groups[name]
	if g == nil {
		if len(p.groups) >= manyGroups {
			name.queues = "…"
			g = p.groups[name]
		}
		if g == nil {
			g = &planned{group: name}
			p.groups[name] = g
		}
	}
	g.messages++
	g.bytes += uint64(len(m.Body))
}

// sorted is the groups, the largest first.
func (p *plan) sorted() []*planned {
	return slices.SortedFunc(maps.Values(p.groups), func(a, b *planned) int {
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
	contained
	Seconds *float64 `json:"seconds,omitempty"` // that it would take; absent: that depends on the broker
}

func (p *plan) tell(out io.Writer, d *delivery) error {
	takes, known := p.takes(d.config.Pace)
	if d.asJSON {
		encoder := render.NewEncoder(out)
		for _, g := range p.sorted() {
			line := plannedGroup{Kind: "group", VHost: g.host, Exchange: g.exchange, Queues: g.queueNames(), Messages: g.messages, BodyBytes: g.bytes}
			if err := encoder.Encode(line); err != nil {
				return err
			}
		}
		total := plannedTotal{Kind: "total", Target: d.target(), Letters: p.letters, Moved: d.movedCopies, contained: summarised("", p.totals)}
		if seconds := takes.Seconds(); known {
			total.Seconds = &seconds
		}
		return encoder.Encode(total)
	}
	w := new(strings.Builder)
	fmt.Fprintln(w, "messages\tbytes\tvhost\texchange\tqueues")
	for _, g := range p.sorted() {
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\t%s\n", g.messages, g.bytes, shownName(g.host), shownName(named(g.exchange)), shownNames(g.queueNames()))
	}
	if err := printTable(out, w.String()); err != nil {
		return err
	}
	if err := showf(out, "%s\nto %s\n", totalled(p.totals), terminal.Safe(d.target())); err != nil {
		return err
	}
	if err := d.tellSkipped(out, p.letters); err != nil || !known {
		return err
	}
	return showf(out, "estimated time: %v; use --speed, --rate or --flat-out to change it\n", takes.Round(time.Millisecond))
}

// takes is how long a replay takes at a pace, if it does not depend on the broker.
func (p *plan) takes(pace republish.Pace) (time.Duration, bool) {
	n := p.totals.Messages
	switch {
	case pace.Rate > 0 && n > 0:
		return time.Duration(float64(n-1) / pace.Rate * float64(time.Second)), true
	case pace.Speed > 0 && !p.totals.From.IsZero():
		return time.Duration(float64(p.totals.To.Sub(p.totals.From)) / pace.Speed), true
	}
	return 0, false
}
