package queue

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Older messages of the log can be restored to a queue, where they stand among the others in the order of the log.
//
// The log tells of entries that leave in ranges, which may span records that the queue never had. Such a range must not follow a
// restore of one of these records. So from Begin on, and afterwards for all that is older than the restore, a range has no
// record but those that left.

// Restores is the part of a queue that remembers its restores. The atomic fields are written under the append lock.
type Restores struct {
	running      bool // between Begin and End; guarded by the state lock
	last         atomic.Uint64
	predecessors atomic.Pointer[[]segment.QueueID]
	renewal      atomic.Pointer[Renewal]
}

// Restores returns the record of the queue's restores. It needs no lock.
func (q *Queue) Restores() *Restores { return &q.restores }

func (rs *Restores) isRunning() bool { return rs.running }

// Last is the record of the last restore, 0 if there was none. It may be asked without the state lock.
func (rs *Restores) Last() segment.LSN { return segment.LSN(rs.last.Load()) }

// SetLogged says, under the append lock, that the log has a restore.
func (rs *Restores) SetLogged(at segment.LSN) { rs.last.Store(uint64(max(at, rs.Last()))) }

// Predecessors returns the deleted queues that this one continues because their deletion was undone, oldest first. The slice is
// immutable. It may be asked without the state lock.
func (rs *Restores) Predecessors() []segment.QueueID {
	if ids := rs.predecessors.Load(); ids != nil {
		return *ids
	}
	return nil
}

// SetPredecessors replaces the predecessors, under the append lock.
func (rs *Restores) SetPredecessors(predecessors []segment.QueueID) {
	rs.predecessors.Store(&predecessors)
}

// Begin announces a restore. The journal must be written between this call and the restore's record. End must follow.
func (rs *Restores) Begin() { rs.running = true }

// End says that the restore is made, or given up.
func (rs *Restores) End() { rs.running = false }

// exactTo is up to which record only neighbours in the log make a range. A range concerns all lanes, so with several that is always so.
func (q *Queue) exactTo() segment.LSN {
	if q.HasPriorities() || q.restores.isRunning() {
		return ^segment.LSN(0)
	}
	return q.restores.Last()
}

// PrepareRestore reads what Restore needs of the index: see [index.Queue.Prepare].
func (q *Queue) PrepareRestore(messages *segment.RestoreList) error {
	q.byLane(messages, func(l *lane, entries []index.Entry) { l.Prepare(entries) })
	return q.Err()
}

// Restore adds older messages. Their time to live counts from the time that the list gives them.
func (q *Queue) Restore(messages *segment.RestoreList) {
	q.byLane(messages, func(l *lane, entries []index.Entry) {
		l.Insert(entries)
		for i := range entries {
			if entries[i].Wait != 0 {
				q.waits.noteWaiter(entries[i].LSN)
			}
		}
	})
	q.rescan()
	q.stats.changing()
	q.agenda.schedule(q)
	q.wake()
}

// byLane calls do with the entries that the messages make in each lane.
func (q *Queue) byLane(messages *segment.RestoreList, do func(*lane, []index.Entry)) {
	if q.deleted {
		return
	}
	byLevel := [256][]index.Entry{0: make([]index.Entry, 0, messages.Len())}
	for r := range messages.All {
		m := messageOf(&r)
		level := q.lane(&m).Level()
		byLevel[level] = append(byLevel[level], index.Entry{
			LSN: r.LSN, Size: r.Size, Deadline: q.deadline(&m), Wait: q.waits.schedule(&m),
			Transient: r.Transient && !q.replicated, Redelivered: r.Redelivered,
		})
	}
	for l := range q.lanes.each {
		do(l, byLevel[l.Level()])
	}
}

// Limits reports whether a restored message counts towards the length limits at a time in ms.
func (r *Rules) Limits(m *segment.Restored, now int64) bool { return r.Rejects || m.Due <= now }

// Allows reports whether a length is within the limits.
func (r *Rules) Allows(messages int, bytes int64) bool {
	return (r.MaxLength < 0 || int64(messages) <= r.MaxLength) && (r.MaxBytes < 0 || bytes <= r.MaxBytes)
}

func messageOf(r *segment.Restored) Message {
	return Message{LSN: r.LSN, Priority: r.Priority, Prioritized: r.Prioritized, Time: r.Time, Expiration: r.Expiration, Due: r.Due}
}

// Renewal says that an undo has started the TTL of expired messages again. Their restore record has the new time, but a changed TTL
// goes by their publish records, and would expire them again. So the queue remembers one span for all its renewals. Other messages
// within it may then expire late, but none expires early.
type Renewal struct {
	segment.Range
	Time int64 // in ms; 0 if there was no renewal
}

// Renewal returns the queue's renewal. It may be asked without the state lock.
func (rs *Restores) Renewal() Renewal {
	if r := rs.renewal.Load(); r != nil {
		return *r
	}
	return Renewal{}
}

// Renew adds a renewal, under the append lock.
func (rs *Restores) Renew(r Renewal) {
	if before := rs.renewal.Load(); before != nil {
		r.From, r.To, r.Time = min(r.From, before.From), max(r.To, before.To), max(r.Time, before.Time)
	}
	rs.renewal.Store(&r)
}

// start returns the time from which a message's TTL counts, unless it is scheduled for later.
func (r Renewal) start(e *Entered) int64 {
	if r.From <= e.LSN && e.LSN <= r.To {
		return max(e.Time, r.Time)
	}
	return e.Time
}
