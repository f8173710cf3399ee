package admin

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
)

// hostChart serves the chart of the virtual hosts that the user may see. With the parameter at, it lists their deepest queues at that time.
func hostChart(r *request) (any, error) {
	if at := r.URL.Query().Get("at"); at != "" {
		return r.deepestQueues(at)
	}
	return r.chart(true, func(age time.Duration) (*timeline.History, error) { return r.api.Monitor.History(r.seesVHost, age) })
}

func queueChart(r *request) (any, error) {
	q, err := r.queue()
	if err != nil {
		return nil, err
	}
	return r.chart(false, func(age time.Duration) (*timeline.History, error) { return r.api.Monitor.QueueHistory(&q, age) })
}

func (r *request) chart(ofHosts bool, read func(age time.Duration) (*timeline.History, error)) (any, error) {
	const longest = timeline.MaxAge / 1000
	seconds := 600
	if text := r.URL.Query().Get("age"); text != "" {
		var err error
		if seconds, err = parseSeconds(text); err != nil || seconds < 1 || seconds > longest {
			return nil, badRequest(fmt.Sprintf("age must be a number of seconds from 1 to %d", longest))
		}
	}
	age := int64(seconds) * 1000
	past, err := read(time.Duration(age+2*timeline.Resolution(age)) * time.Millisecond) // the first point has a rate, too
	if err != nil {
		return nil, err
	}
	return newChart(past, age, ofHosts), nil
}

// newChart has a point at each multiple of the step, and one for the present. A short history gets a finer step.
func newChart(past *timeline.History, age int64, ofHosts bool) *api.Chart {
	c := &api.Chart{From: past.Now - age, To: past.Now, Marks: []api.ChartMark{}}
	first := max(c.From, past.Begin-1)
	c.Step = timeline.Resolution(c.To - first)
	for t := first - first%c.Step; t < c.To; t += c.Step {
		addPoint(c, past, t)
	}
	addPoint(c, past, c.To)
	_, before := past.At(c.From)
	_, all := past.At(c.To)
	c.Reconstructed = all[timeline.Replayed]-before[timeline.Replayed] > 2
	for _, s := range past.Marks(c.From, c.Step) {
		addMarks(c, max(s.From, c.From), &s.Events, ofHosts)
	}
	return c
}

func addPoint(c *api.Chart, past *timeline.History, t int64) {
	depth, events := past.At(t)
	_, earlier := past.At(t - c.Step)
	events.Sub(&earlier)
	rate := func(n int64) float64 { return math.Round(float64(n)*1000/float64(c.Step)*1e4) / 1e4 }
	c.Times, c.Ready, c.Unacked = append(c.Times, t), append(c.Ready, depth.Ready), append(c.Unacked, depth.Unacked)
	c.Waiting, c.Consumers = append(c.Waiting, depth.Waiting), append(c.Consumers, depth.Consumers)
	c.In, c.Out = append(c.In, rate(events[timeline.Entered])), append(c.Out, rate(events.Consumed()))
}

func addMarks(c *api.Chart, at int64, e *timeline.Events, ofHosts bool) {
	add := func(kind, text string) { c.Marks = append(c.Marks, api.ChartMark{At: at, Kind: kind, Text: text}) }
	if e[timeline.Starts] > 0 {
		add("start", "Broker started")
	}
	var consumers []string
	if n := e[timeline.Joined]; n > 0 {
		consumers = append(consumers, units.Count(n, "consumer")+" started")
	}
	if n := e[timeline.Left]; n > 0 {
		consumers = append(consumers, units.Count(n, "consumer")+" stopped")
	}
	if consumers != nil {
		add("consumers", strings.Join(consumers, ", "))
	}
	if n := e[timeline.Policies]; n > 0 && ofHosts {
		add("policy", "Policy changed for "+units.Count(n, "queue"))
	} else if n > 0 {
		add("policy", "Policy changed")
	}
	if n := e[timeline.Purged]; n > 0 {
		add("purge", "Purged "+units.Count(n, "message"))
	}
}

// deepestListed is how many of the deepest queues are listed.
const deepestListed = 20

func (r *request) deepestQueues(at string) (any, error) {
	t, err := strconv.ParseInt(at, 10, 64)
	if err != nil || t < 0 {
		return nil, badRequest("at must be a time in milliseconds since 1970")
	}
	deepest, err := r.api.Monitor.DeepestAt(r.Context(), r.seesVHost, t, deepestListed)
	if err != nil {
		return nil, err
	}
	queues := make([]api.QueueDepth, len(deepest))
	for i, q := range deepest {
		queues[i] = api.QueueDepth{VHost: q.VHost, Name: q.Name, Ready: q.Ready, Unacked: q.Unacked, Waiting: q.Waiting}
	}
	return object{"at": t, "queues": queues}, nil
}
