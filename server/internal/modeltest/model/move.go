package model

import (
	"slices"
	"strings"
)

// Destination says where a move sends messages: to a queue, to an exchange with their own keys, or to the queue in which each died.
type Destination struct {
	Queue, Exchange string
	Origin          bool
}

// Move moves up to count ready messages. It returns how many have moved, and how many stay untouched because they reach no other queue, or a full one.
// heldBack more stay behind another message of their group.
func (q *Queue) Move(to Destination, count int) (moved, left, heldBack int) {
	h, ready, staying := q.host, q.Ready(), q.busyGroups()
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
		m := *e.Message
		m.Exchange, m.Topic, m.original, m.moved, m.uncertain = to.Exchange, "", e.Message, true, m.CC != ""
		name := to.Queue
		if to.Origin && len(m.Deaths) > 0 {
			name, m.Key = m.Deaths[0].Queue, m.Deaths[0].Keys[0]
		}
		var queues []*Queue
		if to.Exchange != "" {
			h.unspecifiedIf(strings.Contains(e.Topic, "."), "a moved message may be routed by more keys")
			queues = h.route(&m)
		} else if h.Queues[name] != nil && (!to.Origin || h.Queues[name].inherits(e.Message)) {
			queues = append(queues, h.Queues[name])
		}
		h.unspecifiedIf(len(queues) > 1 && slices.Contains(queues, q), "the source is one of several destinations")
		for _, other := range queues {
			h.unspecifiedIf(moved > 0 && other.noticesBatches(), "a move may take several batches")
		}
		if len(queues) == 0 || queues[0] == q || slices.ContainsFunc(queues, func(other *Queue) bool { return !other.admits(1) }) {
			left++
			staying[e.Group] = e.Group != ""
			continue
		}
		series := q.noteRemoval(Move, e)
		if stored := h.store(m, queues); series != nil {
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
		return q.prioritized() || q.exceeds(1)
	}
	return q.exceeds(1) && !q.rejects() && (q.prioritized() || q.DeadLetters())
}
