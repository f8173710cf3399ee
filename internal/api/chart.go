package api

import (
	"math"
	"slices"
	"sort"
)

// Chart is the answer to GET /api/charts: the history of a queue or of virtual hosts, as points in order of time. Times are in ms.
type Chart struct {
	From      int64       `json:"from"`
	To        int64       `json:"to"`
	Step      int64       `json:"step"`
	Times     []int64     `json:"times"`
	Ready     []int64     `json:"ready"`
	Unacked   []int64     `json:"unacked"`
	Waiting   []int64     `json:"waiting"`
	Consumers []int64     `json:"consumers"`
	In        []float64   `json:"in"` // messages per second in the step that ends at the point
	Out       []float64   `json:"out"`
	Marks     []ChartMark `json:"marks"`
	// Reconstructed says that a part of the chart was rebuilt from the log after a crash, and so lacks deliveries.
	Reconstructed bool `json:"reconstructed"`
}

// ChartMark is an event in a chart, such as a purge.
type ChartMark struct {
	At   int64  `json:"at"`
	Kind string `json:"kind"`
	Text string `json:"text"`
}

// Complete reports whether each series has a value for each time.
func (c *Chart) Complete() bool {
	lengths := []int{len(c.Times), len(c.Ready), len(c.Unacked), len(c.Waiting), len(c.Consumers), len(c.In), len(c.Out)}
	return slices.Min(lengths) == slices.Max(lengths)
}

// Add adds a complete chart whose step is not longer. Its rates are averaged over each of c's steps.
func (c *Chart) Add(o *Chart) {
	upTo := func(t int64) int { return sort.Search(len(o.Times), func(i int) bool { return o.Times[i] > t }) }
	for i, t := range c.Times {
		from, to := upTo(t-c.Step), upTo(t)
		steps := float64(max(1, c.Step/max(1, o.Step)))
		if i == len(c.Times)-1 { // the present, whatever the other node's clock says
			from, to, steps = len(o.Times)-1, len(o.Times), 1
		}
		if to == 0 {
			continue
		}
		c.Ready[i] += o.Ready[to-1]
		c.Unacked[i] += o.Unacked[to-1]
		c.Waiting[i] += o.Waiting[to-1]
		c.Consumers[i] += o.Consumers[to-1]
		for j := max(from, to-int(steps)); j < to; j++ {
			c.In[i] += o.In[j] / steps
			c.Out[i] += o.Out[j] / steps
		}
		c.In[i], c.Out[i] = math.Round(c.In[i]*1e4)/1e4, math.Round(c.Out[i]*1e4)/1e4
	}
	for _, m := range o.Marks {
		if m.Kind != "start" || !slices.Contains(c.Marks, m) {
			c.Marks = append(c.Marks, m)
		}
	}
	c.Reconstructed = c.Reconstructed || o.Reconstructed
}

// QueueDepth is a queue's depth at the time that the parameter at of GET /api/charts names.
type QueueDepth struct {
	Name    string `json:"name"`
	Ready   int64  `json:"ready"`
	Unacked int64  `json:"unacked"`
	VHost   string `json:"vhost"`
	Waiting int64  `json:"waiting"`
}
