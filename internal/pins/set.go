package pins

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Edge is the place in the log from which on something is kept. The zero value keeps nothing.
type Edge struct {
	Record segment.LSN
	Time   int64 // in ms
	Short  bool  // a size limit has moved the edge here before its time
}

// Covers reports whether a record is kept.
func (e Edge) Covers(lsn segment.LSN) bool { return e.Record != 0 && lsn >= e.Record }

// Set is the pins of one log. Its methods never overwrite an element of its slices, so a copy of the struct is a snapshot. Only the
// original may be passed to Add.
type Set struct {
	Audit Edge
	// Undo is the edge for the records of losses; their messages may be older. While it is zero, only holds keep those messages.
	Undo Edge
	// UndoCut is when a limit last took messages from a loss that could still be undone, in ms, or 0.
	UndoCut int64
	Queues  []Queue // ascending by ID
	Losses  []Loss  // ascending by Record
}

// Queue pins the records of a queue from an edge on, and the copies that were made of its messages.
type Queue struct {
	ID      segment.QueueID
	VHost   uint32
	Name    string
	Keep    int64 // its history-time in ms; in a Change, 0 removes the pin
	From    Edge
	Began   Edge // its declaration, or where the pin began if that is later
	Deleted Edge // a place at or after the deletion of the queue or of its history-time; otherwise zero
}

// Change is a leader's decision. Its edges replace those of the set, and its queues those with the same IDs. Its losses replace those up
// to the last of them: a node that was upgraded later than the leader may lack some.
type Change struct {
	Set
	Cuts []Cut
}

// Cut gives up the lost messages of a queue before a record. Queue 0 stands for all queues.
type Cut struct {
	Queue  segment.QueueID
	Record segment.LSN
}

// IsZero reports whether the set is empty.
func (s *Set) IsZero() bool {
	return s.Audit.Record == 0 && s.Undo.Record == 0 && len(s.Queues)+len(s.Losses) == 0
}

// Queue returns the pin of a queue. Without one, the result's From covers nothing.
func (s *Set) Queue(id segment.QueueID) (Queue, bool) {
	i, found := slices.BinarySearchFunc(s.Queues, id, func(q Queue, id segment.QueueID) int { return cmp.Compare(q.ID, id) })
	if !found {
		return Queue{}, false
	}
	return s.Queues[i], true
}

// Covers reports whether a queue's pin keeps its records from lsn on.
func (s *Set) Covers(id segment.QueueID, lsn segment.LSN) bool {
	q, _ := s.Queue(id)
	return q.From.Covers(lsn)
}

// Lineage returns the edge from which on the records of some queues are all pinned. ids are ascending, and each queue was deleted before
// the next was declared. The log has all records from complete on, so the result is at most that.
func (s *Set) Lineage(ids []segment.QueueID, complete Edge) Edge {
	edge, next := complete, complete // next is where the following queue began
	for _, id := range slices.Backward(ids) {
		q, ok := s.Queue(id)
		if edge = next; ok && q.From.Record < next.Record {
			edge = q.From
		}
		if edge.Record > segment.LSN(id) {
			break
		}
		if ok && q.Began.Record < next.Record {
			next = q.Began
		}
	}
	return edge
}

// OldestMessage returns a record before which no message is pinned.
func (s *Set) OldestMessage() segment.LSN {
	oldest := ^segment.LSN(0)
	for i := range s.Queues {
		oldest = min(oldest, s.Queues[i].From.Record)
	}
	for l := range s.Active {
		oldest = min(oldest, l.Kept().From, l.Record)
	}
	return oldest
}

// Apply applies a decision.
func (s *Set) Apply(c *Change) {
	s.Audit, s.Undo, s.UndoCut = c.Audit, c.Undo, max(s.UndoCut, c.UndoCut)
	if len(c.Queues) > 0 {
		all := slices.Concat(c.Queues, s.Queues)
		slices.SortStableFunc(all, func(a, b Queue) int { return cmp.Compare(a.ID, b.ID) })
		all = slices.CompactFunc(all, func(a, b Queue) bool { return a.ID == b.ID })
		s.Queues = slices.DeleteFunc(all, func(q Queue) bool { return q.Keep == 0 })
	}
	if n := len(c.Losses); n > 0 {
		s.Losses = slices.Concat(c.Losses, s.Losses[s.lossFrom(c.Losses[n-1].Record+1):])
	}
	if len(c.Cuts) == 0 {
		return
	}
	cuts := make(map[segment.QueueID]segment.LSN)
	for _, cut := range c.Cuts {
		cuts[cut.Queue] = cut.Record
	}
	s.Losses = slices.Clone(s.Losses)
	for i := range s.Losses {
		if l := &s.Losses[i]; l.HasMessages() {
			l.Cut = max(l.Cut, cuts[l.Queue], cuts[0])
		}
	}
}
