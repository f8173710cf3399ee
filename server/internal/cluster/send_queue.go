package cluster

import "sync/atomic"

// span is one MsgApp, or several that continue each other.
type span struct {
	appendHead
	count uint64
}

// sendQueue holds the entries that raft wants a follower to get next. The replica's mutex guards it.
//
// One span is enough: when raft continues at another index, it asks again for all that follows. The queue must drop nothing else. A gap
// makes the follower reject all later entries, and each late rejection makes raft send the follower's whole backlog again.
type sendQueue struct {
	pending span
	filled  bool
	end     uint64 // the last index of the span that was added last

	// superseded tells the sender to abandon the span that it has taken. It is read without the mutex.
	superseded atomic.Bool
}

func (q *sendQueue) continuesWith(s span) bool { return s.prevIndex == q.end }

func (q *sendQueue) add(s span) {
	if !q.continuesWith(s) {
		q.clear()
	}
	if q.end = s.prevIndex + s.count; q.filled {
		q.pending.count, q.pending.commit = q.pending.count+s.count, s.commit
	} else {
		q.pending, q.filled = s, true
	}
}

func (q *sendQueue) clear() {
	q.filled, q.end = false, 0
	q.superseded.Store(true)
}

func (q *sendQueue) take() (s span, ok bool) {
	ok, q.filled = q.filled, false
	q.superseded.Store(false)
	return q.pending, ok
}
