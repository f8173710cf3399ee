package timeline

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Lately returns the sum of what has happened in virtual hosts during the last interval. If they were idle before, the span is shorter,
// but at least one second long.
func (r *Recorder) Lately(hosts []*state.Host) Span {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.sampleLocked(hosts)
	past := History{Now: now, Begin: now - second}
	for _, h := range hosts {
		known := r.hostLocked(h)
		spans := append(slices.Clone(known.lately), known.present())
		past.parts, past.Begin = append(past.parts, newSeries(spans, nil)), min(past.Begin, spans[0].From)
	}
	s := Span{From: max(past.Begin, now-Interval), To: now}
	var earlier Events
	s.Before, earlier = past.At(s.From - 1)
	s.After, s.Events = past.At(now)
	s.Events.Sub(&earlier)
	return s
}

// present returns the empty span with which the history of a virtual host ends.
func (h *host) present() Span {
	return Span{From: h.sampled, To: h.sampled, Before: h.depth, After: h.depth}
}

// Hosts returns the history of the sum of virtual hosts, for the last age milliseconds.
func (r *Recorder) Hosts(hosts []*state.Host, age int64) (*History, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.sampleLocked(hosts)
	past := &History{Now: now, Begin: now}
	for _, h := range hosts {
		if err := r.addSeriesLocked(past, h, hostOwner(h.ID), age, r.hostLocked(h).present()); err != nil {
			return nil, err
		}
	}
	return past, nil
}

// Queue returns the history of a queue for the last age milliseconds. It begins with that of its virtual host: the queue was empty before
// it was declared.
func (r *Recorder) Queue(h *state.Host, q *queue.Queue, age int64) (*History, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	h.LockQueues()
	change := q.Stats().Unsampled()
	h.UnlockQuiet()
	now := r.cfg.Now()
	past := &History{Now: now, Begin: now}
	return past, r.addSeriesLocked(past, h, queueOwner(q.ID), age, spanOf(&change, now, now))
}

// addSeriesLocked adds the spans of an owner in virtual host h, and a last one, to a history.
func (r *Recorder) addSeriesLocked(past *History, h *state.Host, o owner, age int64, last Span) error {
	outline, err := r.outlineLocked(h)
	if err != nil {
		return err
	}
	spans, err := r.spans(o, past.Now-age)
	if err != nil {
		return err
	}
	s := newSeries(append(spans, last), outline.starts)
	past.parts, past.Begin = append(past.parts, s), min(past.Begin, s.spans[0].From, cmp.Or(outline.begin, past.Now))
	return nil
}

// outline is what the histories of all queues need from that of their virtual host.
type outline struct {
	begin  int64 // 0 if there is no span yet
	starts []start
}

func (r *Recorder) outlineLocked(h *state.Host) (*outline, error) {
	known := r.hostLocked(h)
	if known.outline != nil {
		return known.outline, nil
	}
	spans, err := r.spans(hostOwner(h.ID), 0)
	if err != nil {
		return nil, err
	}
	o := &outline{}
	for i, s := range order(spans) {
		if i == 0 {
			o.begin = s.From
		}
		if s.Events[Starts] > 0 {
			o.starts = append(o.starts, start{s.From, s.To})
		}
	}
	known.outline = o
	return o, nil
}
