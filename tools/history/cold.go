package history

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// applyCold applies a note about a stream's cold part.
func (t *Topology) applyCold(f *schema.Fields) {
	change, err := cold.DecodePart(f.Text(cold.Field))
	f.Require(err == nil, cold.Field)
	if q := t.queues[segment.QueueID(f.Int("id"))]; q != nil && f.Err == nil {
		q.Cold = q.Cold.With(change)
	}
}

// AddDeletedColdParts learns the cold parts of the wanted deleted streams from their pinned deletions. Call it after AddPinnedQueues.
// payloadOf returns a record's payload, or nil.
func (t *Topology) AddDeletedColdParts(wanted func(*Queue) bool, payloadOf func(segment.LSN) []byte) {
	for _, l := range t.pins.Losses {
		if q := t.queues[l.Queue]; l.Cold && l.Kind == pins.Removed && q != nil && q.Cold == nil && wanted(q) {
			q.Cold = schema.LostColdPart(payloadOf(l.Record))
		}
	}
}

// noteLimit lists the loss in a removal note that describes a cold part, as the broker does.
func (t *Topology) noteLimit(f *schema.Fields, lsn segment.LSN) {
	if f.Has(schema.Definition) {
		span := segment.Range{From: lsn, To: lsn}
		t.pins.Add(pins.Loss{Kind: pins.Limited, Record: lsn, Queue: segment.QueueID(f.Int("id")), Span: span, Cold: true}, 0)
	}
}

// WithLimited adds to some streams, newest first, the cold messages that stricter policies have removed and an undo can bring back. It
// appends the wanted streams that have only such messages. The topology's own queues do not change.
func (t *Topology) WithLimited(streams []*Queue, wanted func(*Queue) bool, payloadOf func(segment.LSN) []byte) []*Queue {
	for _, l := range slices.Backward(t.pins.Losses) {
		q := t.queues[l.Queue]
		if !l.Cold || q == nil || !wanted(q) {
			continue
		}
		earlier := schema.LostColdPart(payloadOf(l.Record))
		if earlier == nil || q.Cold == nil && earlier.Last() == nil {
			continue
		}
		wasRun := func(r cold.Run) bool {
			return slices.ContainsFunc(earlier.Runs, func(other cold.Run) bool { return other.Folder == r.Folder })
		}
		// The undo of a deletion passes the runs on to a new queue.
		i := slices.IndexFunc(streams, func(s *Queue) bool { return s.ID == q.ID || s.Cold != nil && slices.ContainsFunc(s.Cold.Runs, wasRun) })
		if i < 0 {
			i, streams = len(streams), append(streams, q)
		}
		whole := *streams[i]
		if whole.Cold == nil { // its deletion has found no run
			whole.Cold = &cold.Part{First: earlier.Last().End, Local: earlier.Last().End}
		}
		whole.Cold = whole.Cold.Since(earlier)
		streams[i] = &whole
	}
	return streams
}

// AddStream adds a deleted stream that an earlier topology has, unless this one knows it.
func (t *Topology) AddStream(q *Queue) {
	if t.queues[q.ID] == nil {
		t.addQueue(*q).Deleted = t.at
		t.hostNames[q.VHost] = q.Host
	}
}

// SpansCold reports whether a record lies between the first and the last message that only the stream's cold part has.
func (q *Queue) SpansCold(lsn segment.LSN) bool {
	messages, _ := q.Cold.Size()
	return messages > 0 && q.Cold.Start().Record < lsn && lsn <= q.Cold.Local.Record
}

// EndInCold is called after the last record, and before End, with the streams whose cold parts span the message then.
func (s *Story) EndInCold(streams []*Queue, by Moment) {
	for _, id := range slices.Clone(s.holding) {
		e := Event{LSN: by.LSN, Time: by.Time}
		switch has := slices.ContainsFunc(streams, func(q *Queue) bool { return q.ID == id }); {
		case has && !s.wentCold(id): // compaction has dropped the record
			s.addEvent(e, ToCold, id)
		case !has && s.wentCold(id): // retention removes cold messages without a settle
			s.leave(e, Left, id)
		}
	}
}

// ReturnToCold is called before EndInCold, for each of its streams that exists. An undo lists only the messages that return to the disks,
// so this adds the return of a message that the story has seen leave the stream or its predecessor.
// by stands in for the undo if t has not read that.
func (s *Story) ReturnToCold(q *Queue, t *Topology, by Moment) {
	wasIn := func(e Event) bool { return e.Queue == q.ID || slices.Contains(q.Predecessors, e.Queue) }
	hasIt := func(r cold.Run) bool { return r.From.Record < s.lsn && s.lsn <= r.End.Record }
	if s.holds(q.ID) || !slices.ContainsFunc(s.events, wasIn) || !slices.ContainsFunc(q.Cold.Runs, hasIt) {
		return
	}
	t.AddStream(q) // for its name
	e := Event{LSN: by.LSN, Time: by.Time}
	if r := t.queues[q.ID].restore; r != nil && r.LSN > s.events[len(s.events)-1].LSN {
		e = Event{LSN: r.LSN, Time: r.time, Restore: r}
	}
	s.holding = append(s.holding, q.ID)
	s.addEvent(e, Restored, q.ID)
	e.Restore = nil
	s.addEvent(e, ToCold, q.ID)
}

func (s *Story) wentCold(id segment.QueueID) bool {
	return slices.ContainsFunc(s.events, func(e Event) bool { return e.What == ToCold && e.Queue == id })
}
