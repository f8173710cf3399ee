package offsite

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Span is a range of times that can be restored. It includes both ends.
type Span struct {
	From, To time.Time
	// Open says that the backup knows of no later record. The group may have been idle since, so it can be restored to later times too.
	Open bool
}

// Spans returns the times that the group can be restored to, oldest first, given its [Group.Bases]. It reads one chunk for each base, so it
// finds the gaps that the broker has left, but not every object that was lost or damaged later. [Group.Verify] finds those.
func (g *Group) Spans(ctx context.Context, bases []Base) ([]Span, error) {
	chunks, gaps, err := g.listLog(ctx)
	if err != nil {
		return nil, err
	}
	var t timeline
	for i, base := range bases {
		t.addBase(base)
		limit := segment.LSN(math.MaxInt64)
		if i+1 < len(bases) {
			limit, t.open = bases[i+1].Last, false
		}
		if ahead := gaps[countUpTo(gaps, base.Last+1):]; len(ahead) > 0 {
			limit, t.open = min(limit, ahead[0]-1), false
		}
		from, to := countUpTo(chunks, base.Last+1), countUpTo(chunks, limit)
		if from == 0 { // no chunk continues the base
			t.open = t.open && to == 0
			continue
		}
		for _, first := range slices.Backward(chunks[from-1 : to]) {
			c, err := g.Chunk(ctx, first)
			if err == nil {
				t.extend(c)
				break
			} else if !Unreadable(err) {
				return nil, err
			}
			t.open = false
		}
	}
	return t.result(), nil
}

// timeline collects spans from bases and chunks in log order.
type timeline struct {
	spans []Span
	last  segment.LSN // of the last span
	open  bool        // of the last span
}

func (t *timeline) addBase(b Base) {
	if t.open = true; len(t.spans) == 0 || b.Last > t.last {
		t.spans, t.last = append(t.spans, Span{From: b.Time, To: b.Time}), b.Last
	}
}

// extend moves the end of the last span to that of a chunk.
func (t *timeline) extend(c *Chunk) {
	if c.Last > t.last {
		t.spans[len(t.spans)-1].To, t.last = c.LastTime.UTC(), c.Last
	}
}

func (t *timeline) result() []Span {
	if len(t.spans) > 0 {
		t.spans[len(t.spans)-1].Open = t.open
	}
	return t.spans
}

// Common returns the times to which all of the groups can be restored, given the spans of each. An idle group does not limit the others:
// an open span reaches to the newest record of any group.
func Common(groups ...[]Span) []Span {
	var newest time.Time
	for _, s := range slices.Concat(groups...) {
		newest = later(newest, s.To)
	}
	var common []Span
	if len(groups) > 0 {
		common = []Span{{To: newest, Open: true}}
	}
	for _, spans := range groups {
		var both []Span
		for _, a := range common {
			for _, b := range spans {
				s := Span{later(a.From, b.From), a.To, a.Open && b.Open}
				if !b.Open && b.To.Before(s.To) {
					s.To = b.To
				}
				if !s.From.After(s.To) {
					both = append(both, s)
				}
			}
		}
		common = both
	}
	return common
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
