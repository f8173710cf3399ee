package inspect

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// statTotal, statLine and statPeriod are the lines of 'millrace log stat --json'.
type statTotal struct {
	Kind        string      `json:"kind"` // total
	By          string      `json:"by"`   // the older name of Kind
	Records     uint64      `json:"records"`
	RecordBytes uint64      `json:"record_bytes"`
	Messages    uint64      `json:"messages"`
	Bytes       uint64      `json:"bytes"`
	First       segment.LSN `json:"first"`
	Last        segment.LSN `json:"last"`
	From        render.Time `json:"from"`
	To          render.Time `json:"to"`

	Gap       *api.HistoryGap `json:"history_gap,omitempty"`
	Undecoded api.Undecoded   `json:"undecoded,omitzero"`
	Unknown   uint64          `json:"unknown_outcomes,omitempty"` // those that were counted, and the messages that the filter left out
}

type statLine struct {
	Kind  string `json:"kind"` // queue, exchange or key
	By    string `json:"by"`   // the older name of Kind
	VHost string `json:"vhost,omitempty"`
	Name  string `json:"name"`
	count
}

type statKind struct {
	Kind    string `json:"kind"` // kind
	By      string `json:"by"`   // the older name of Kind
	Name    string `json:"name"`
	Records uint64 `json:"records"`
	Bytes   uint64 `json:"bytes"`
}

type statPeriod struct {
	Kind      string      `json:"kind"` // time
	By        string      `json:"by"`   // the older name of Kind
	From      render.Time `json:"from"`
	Seconds   float64     `json:"seconds"`
	PerSecond float64     `json:"per_second"`
	count
}

func (t *totals) print(w io.Writer, q *logquery.Query) error {
	if q.Output.JSON {
		return t.printJSON(w, q)
	}
	out := terminal.Of(w)
	var b strings.Builder
	if t.records.Messages == 0 {
		b.WriteString("no records\n")
	} else {
		fmt.Fprintf(&b, "records %d to %d, %s to %s\n", t.first, t.last, display.Time(t.from), display.Time(t.to))
		fmt.Fprintf(&b, "%s, %d bytes; %s, %d bytes\n", units.Count(t.records.Messages, "record"), t.records.Bytes, units.Count(t.all.Messages, "message"), t.all.Bytes)
	}
	for _, by := range q.By {
		if by == "time" {
			t.printChart(&b, out)
		} else if len(t.rows[by]) > 0 {
			t.printTable(&b, out, by, q)
		}
		printGroups(&b, out, t.fields.rows(by), q.Top)
	}
	return display.Print(out, b.String())
}

func (t *totals) printTable(b *strings.Builder, out terminal.Terminal, by string, q *logquery.Query) {
	lines := t.rows[by]
	head, counted := by, "messages"
	switch {
	case by == "kind":
		counted = "records"
	case by == "key" && q.Words == 1:
		head = "first word of the routing key"
	case by == "key":
		head = fmt.Sprintf("first %d words of the routing key", q.Words)
	}
	severalHosts := slices.ContainsFunc(lines, func(l tableRow) bool { return l.host != lines[0].host })
	left := 0
	if q.Top > 0 && len(lines) > q.Top {
		left, lines = len(lines)-q.Top, lines[:q.Top]
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "%s\tbytes\t  %s\n", counted, head)
	for _, l := range lines {
		name := display.Name(l.name)
		if severalHosts && l.host != "" {
			name += " in " + display.Name(l.host)
		}
		fmt.Fprintf(w, "%d\t%d\t  %s\n", l.Messages, l.Bytes, name)
	}
	w.Flush()
	b.WriteByte('\n')
	writeTable(b, out, table.String())
	if left > 0 {
		fmt.Fprintf(b, "  … %d more\n", left)
	}
}

// printChart prints a line for each bucket, with its count, its rate and a bar.
func (t *totals) printChart(b *strings.Builder, out terminal.Terminal) {
	periods := t.times.chart()
	if len(periods) == 0 {
		return
	}
	most := uint64(0)
	for _, p := range periods {
		most = max(most, p.Messages)
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "messages\tper second\t  in %s from\n", units.Duration(periods[0].width))
	for _, p := range periods {
		fmt.Fprintf(w, "%d\t%s\t  %s\n", p.Messages, perSecond(p), p.from.Format(render.TimeFormat))
	}
	w.Flush()
	lines, widest := strings.Split(strings.TrimSuffix(table.String(), "\n"), "\n"), widest(table.String())
	room := 40
	if width := out.Width(); width > 0 {
		room = max(10, width-widest-3)
	}
	b.WriteByte('\n')
	for i, l := range lines {
		if i == 0 {
			fmt.Fprintf(b, "%s\n", out.Paint(terminal.Dim, l))
			continue
		}
		bar := bar(periods[i-1].Messages, most, room)
		if bar != "" {
			l += strings.Repeat(" ", widest-len(l)+2) + out.Paint(terminal.Cyan, bar)
		}
		b.WriteString(l + "\n")
	}
}

// bar draws n out of most in the given width, to an eighth of a column. Any n above 0 is visible.
func bar(n, most uint64, columns int) string {
	if n == 0 {
		return ""
	}
	eighths := max(1, int(float64(n)/float64(most)*float64(columns)*8+0.5))
	b := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		b += string([]rune("▏▎▍▌▋▊▉")[rest-1])
	}
	return b
}

func perSecond(p period) string {
	rate := float64(p.Messages) / p.width.Seconds()
	if rate > 0 && rate < 10 {
		return fmt.Sprintf("%.2f", rate)
	}
	return fmt.Sprintf("%.0f", rate)
}

// writeTable writes a table and dims its heading.
func writeTable(b *strings.Builder, out terminal.Terminal, table string) {
	head, rest, _ := strings.Cut(table, "\n")
	fmt.Fprintf(b, "%s\n%s", out.Paint(terminal.Dim, head), rest)
}

func (t *totals) printJSON(out io.Writer, q *logquery.Query) error {
	lines := []any{statTotal{
		Kind: "total", By: "total", Records: t.records.Messages, RecordBytes: t.records.Bytes, Messages: t.all.Messages, Bytes: t.all.Bytes,
		First: t.first, Last: t.last, From: render.Time{Time: t.from}, To: render.Time{Time: t.to}, Gap: t.gap, Undecoded: t.undecoded,
		Unknown: t.fields.unknown + t.fields.filter.Untold().Messages,
	}}
	for _, by := range q.By {
		for _, l := range t.rows[by] {
			if by == "kind" {
				lines = append(lines, statKind{by, by, l.name, l.Messages, l.Bytes})
			} else {
				lines = append(lines, statLine{by, by, l.host, l.name, l.count})
			}
		}
		for _, row := range t.fields.rows(by) {
			lines = append(lines, row)
		}
		if by != "time" {
			continue
		}
		for _, p := range t.times.chart() {
			lines = append(lines, statPeriod{by, by, render.Time{Time: p.from}, p.width.Seconds(), float64(p.Messages) / p.width.Seconds(), p.count})
		}
	}
	return display.JSON(out, lines...)
}
