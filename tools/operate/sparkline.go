package operate

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
)

// historyRange is a value of 'queue show --history'.
type historyRange struct {
	name    string
	seconds int
}

var historyRanges = []historyRange{{"10m", 600}, {"1h", 3600}, {"1d", 86_400}, {"1w", 604_800}}

// chart is a queue's history over a range.
type chart struct {
	api.Chart
	over historyRange
}

// chartOf returns nil if the broker serves no charts.
func (a *client) chartOf(ctx context.Context, vhost, queue string, over historyRange) (*chart, error) {
	c := chart{over: over}
	err := a.do(ctx, http.MethodGet, fmt.Sprintf("%s?age=%d", path("charts", vhost, queue), over.seconds), nil, &c)
	if isMissing(err) {
		return nil, nil
	}
	return &c, err
}

// describe passes one line each for the depth and the rates in and out. The rates have the same scale.
func (c *chart) describe(line func(name, format string, args ...any)) {
	n := len(c.Times)
	if n == 0 || c.To <= c.From || len(c.Ready) != n || len(c.Unacked) != n || len(c.In) != n || len(c.Out) != n {
		return
	}
	depth := make([]float64, n)
	for i, unacked := range c.Unacked {
		depth[i] = float64(c.Ready[i] + unacked)
	}
	for i, waiting := range c.Waiting[:min(n, len(c.Waiting))] {
		depth[i] += float64(waiting)
	}
	deepest, in, out := slices.Max(depth), slices.Max(c.In), slices.Max(c.Out)
	line("depth, "+c.over.name, "%s  peak %.0f", c.sparkline(depth, deepest), deepest)
	line("in, "+c.over.name, "%s  peak %s/s", c.sparkline(c.In, max(in, out)), rateText(in))
	line("out, "+c.over.name, "%s  peak %s/s", c.sparkline(c.Out, max(in, out)), rateText(out))
	if c.Reconstructed {
		line("", "partly rebuilt from the log, without consumers and transient messages")
	}
	c.describeMarks(line)
}

// describeMarks passes the last few events. Restarts are left out, because they say nothing about the queue.
func (c *chart) describeMarks(line func(name, format string, args ...any)) {
	const listed = 5
	var events []string
	for _, m := range c.Marks {
		if m.Kind != "start" {
			events = append(events, fmt.Sprintf("%s ago: %s", duration(float64(c.To-m.At)/1000), m.Text))
		}
	}
	title := "events"
	for _, event := range events[max(0, len(events)-listed):] {
		line(title, "%s", event)
		title = ""
	}
}

const sparklineWidth = 40

// sparkline draws the highest value of each column. Only 0 gets the lowest bar, and the time before the history begins stays blank.
func (c *chart) sparkline(values []float64, top float64) string {
	bars := []rune("▁▂▃▄▅▆▇█")
	var b strings.Builder
	next := 0
	for column := range int64(sparklineWidth) {
		first := next
		for end := c.From + (c.To-c.From)*(column+1)/sparklineWidth; next < len(values) && c.Times[next] <= end; {
			next++
		}
		if next == 0 {
			b.WriteByte(' ')
		} else if value := slices.Max(values[min(first, next-1):next]); value > 0 {
			b.WriteRune(bars[int(math.Ceil(value/top*float64(len(bars)-1)))])
		} else {
			b.WriteRune(bars[0])
		}
	}
	return b.String()
}
