package history

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// End is called after the last record. It withdraws what the story has only inferred from the lack of a settle record, unless
// [Topology.KnowsEnd] confirms it. former are the queues of the message's route that it had left when its file was compacted, and complete
// is the first record of the uncompacted log.
func (s *Story) End(t *Topology, former []segment.QueueID, complete segment.LSN, last Moment) {
	knows := func(id segment.QueueID, events int) bool {
		entered, q := s.entered(id, events), t.Queue(id)
		handedOut := slices.ContainsFunc(s.events[:events], func(e Event) bool { return e.What == HandedOut && e.Queue == id })
		return t.KnowsEnd(Stay{
			Queue: id, Message: s.lsn, Entered: entered, Transient: s.transient, Compacted: entered < complete,
			Undelivered: q != nil && q.Durable && !handedOut,
		})
	}
	for i, e := range s.events {
		inferred := e.What == Restarted || e.What == QueueDeleted && e.LSN != s.lsn && !e.listed
		if inferred && !knows(e.Queue, i) {
			s.events[i] = Event{What: Left, LSN: e.LSN, Time: e.Time, Queue: e.Queue}
		}
	}
	end := Event{LSN: last.LSN, Time: last.Time}
	for _, id := range slices.Clone(s.holding) {
		switch {
		case s.wentCold(id):
		case slices.Contains(former, id) && s.entered(id, len(s.events)) == s.lsn:
			s.leave(end, Left, id)
		case !knows(id, len(s.events)):
			s.leave(end, Unknown, id)
		}
	}
}

// entered returns the record that last put the message into a queue, among the story's first events.
func (s *Story) entered(id segment.QueueID, events int) segment.LSN {
	for _, e := range slices.Backward(s.events[:events]) {
		if e.What == Restored && e.Queue == id {
			return e.LSN
		}
	}
	return s.lsn
}

// listsRemoved reports whether the record of a queue's deletion lists one of the queue's messages. docs/spec/format.md has the layout.
func listsRemoved(r segment.Record, message segment.LSN) bool {
	field, _, _ := amqp.RawTable(r.Payload()).Lookup("removed") // a malformed record lists nothing
	list, _ := field.Longstr()
	d := uvarint.Reader{Rest: list}
	next := func() segment.LSN { return segment.LSN(d.Number(math.MaxInt64)) }
	skip := func(numbers int) {
		for range numbers {
			next()
		}
	}
	for skip(5); len(d.Rest) > 0; {
		skip(2)
		for last, gap := segment.LSN(0), next(); gap > 0; gap = next() {
			from := last + gap
			if last = from + next(); from <= message && message <= last {
				return !d.Failed()
			}
		}
	}
	return false
}
