package model

import (
	"slices"
)

// Destination says where a move sends messages: to a queue, to an exchange, or to the queue in which each died.
type Destination struct {
	Queue, Exchange string
	Key             string // with Exchange; empty keeps their own
	Origin          bool
}

// Move moves up to count ready messages. It returns how many have moved, and how many stay untouched because they reach no other queue, or a full one.
// heldBack more stay behind another message of their group.
func (q *Queue) Move(to Destination, count int) (moved, left, heldBack int) {
	h, ready, staying := q.host, q.Ready(), busyGroups(q.Visible()) // an erased message does not return, so it holds none back
	values := h.lastValues()
	delete(q.series, Move) // each move is a loss of its own
	for len(ready) > 0 && moved+left < count {
		e := q.firstOfRank(ready, ready[0])
		if q.Grouped() {
			e = q.first(ready)
		}
		ready = slices.DeleteFunc(ready, func(other Entry) bool { return other.Seq == e.Seq })
		if q.Grouped() && staying[e.Group] {
			heldBack++
			continue
		}
		m := e.copyByOperator(to.Exchange, to.Key)
		name := to.Queue
		if to.Origin && len(m.Deaths) > 0 {
			name, m.Key = m.Deaths[0].Queue, m.Deaths[0].Keys[0]
		}
		var queues []*Queue
		if to.Exchange != "" {
			queues = h.route(&m)
		} else if h.Queues[name] != nil && (!to.Origin || h.Queues[name].inherits(e.Message) && !values[lastValue{name, e.Color}]) {
			queues = append(queues, h.Queues[name])
		}
		h.unspecifiedIf(len(queues) > 1 && slices.Contains(queues, q), "the source is one of several destinations")
		for _, other := range queues {
			h.unspecifiedIf(moved > 0 && other.noticesBatches(), "a move may take several batches")
		}
		if len(queues) == 0 || !acceptsCopy(&m, queues, q) {
			left++
			staying[e.Group] = e.Group != ""
			continue
		}
		series := q.noteRemoval(Move, e)
		if stored := h.storeCopy(m, queues); series != nil {
			series.letters = append(series.letters, stored)
		}
		q.Entries = slices.DeleteFunc(q.Entries, func(other Entry) bool { return other.Seq == e.Seq }) // synced with the copy
		q.touch()
		moved++
	}
	return moved, left, heldBack
}

// noticesBatches reports whether it matters if the next message comes together with the previous ones, or after the queue has dispatched them.
func (q *Queue) noticesBatches() bool {
	if q.receiver() != nil {
		return q.prioritized() || q.exceeds(1) && q.choosy()
	}
	return q.exceeds(1) && !q.rejects() && (q.prioritized() || q.DeadLetters())
}
