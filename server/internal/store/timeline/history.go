package timeline

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// History is the past of a queue, or of some virtual hosts together, up to the moment when it was read.
type History struct {
	Now   int64 // ms
	Begin int64 // nothing is known of the time before
	parts []series
}

// series is the past of one queue or virtual host.
type series struct {
	spans  []Span   // in order; the last one ends now
	totals []Events // of the spans before each
	starts []start
}

// start is a time within which the broker started.
type start struct{ from, to int64 }

func newSeries(spans []Span, starts []start) series {
	s := series{spans: order(spans), totals: make([]Events, len(spans)), starts: starts}
	for i := 1; i < len(spans); i++ {
		s.totals[i] = s.totals[i-1]
		s.totals[i].Add(&spans[i-1].Events)
	}
	return s
}

// At returns the depth at time t, and running totals of the events up to t. Only differences between totals have a meaning.
func (h *History) At(t int64) (depth Depth, events Events) {
	for i := range h.parts {
		d, e := h.parts[i].at(t)
		depth = depth.plus(d)
		events.Add(&e)
	}
	return depth, events
}

func (s *series) at(t int64) (Depth, Events) {
	i := min(sort.Search(len(s.spans), func(i int) bool { return s.spans[i].To > t }), len(s.spans)-1)
	span, events := &s.spans[i], s.totals[i]
	switch {
	case t >= span.To:
		events.Add(&span.Events)
		return span.After, events
	case t <= span.From && i > 0 && t < s.firstStart(s.spans[i-1].To, span.From): // a start ends consumers and transient messages without a span
		return s.spans[i-1].After, events
	case t <= span.From:
		return span.Before, events
	}
	share := float64(t-span.From) / float64(span.To-span.From)
	part := func(n int64) int64 { return int64(math.Round(float64(n) * share)) }
	for kind, n := range span.Events {
		events[kind] += part(n)
	}
	d := span.After.minus(span.Before)
	return span.Before.plus(Depth{part(d.Ready), part(d.Unacked), part(d.Consumers), part(d.Waiting)}), events
}

// firstStart returns the time of the first start between from and to, or 0.
func (s *series) firstStart(from, to int64) int64 {
	for _, at := range s.starts {
		if from <= at.from && at.from <= to {
			return at.from
		}
	}
	return 0
}

// Marks returns the purges, changes of consumers, policy changes and starts after time from, in order. Those within the same step are merged.
// Only the times and those events of the spans have a meaning.
func (h *History) Marks(from, step int64) []Span {
	var marks []Span
	for _, s := range h.parts {
		for _, span := range s.spans {
			if span.Events[Starts] = 0; span.To > from && span.Events.hasMark() {
				marks = append(marks, span)
			}
		}
		for _, at := range s.starts {
			if at.to > from {
				marks = append(marks, Span{From: at.from, To: at.to, Events: Events{Starts: 1}})
			}
		}
	}
	slices.SortStableFunc(marks, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	return merge(marks, func(a, b *Span) bool { return a.From/step == b.From/step })
}
