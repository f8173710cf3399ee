package queue

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A restore inserts older messages of the log into a queue, in log order.
//
// Removals are logged as ranges, which may span records that the queue never had. Such a range would also remove a restored record. So
// during a restore, and afterwards for all older records, a range covers only the entries that left.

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

// Last returns the LSN of the last restore record, or 0. It needs no lock.
func (rs *Restores) Last() segment.LSN { return segment.LSN(rs.last.Load()) }

// SetLogged notes that a restore record was appended. The caller holds the append lock.
func (rs *Restores) SetLogged(at segment.LSN) { rs.last.Store(uint64(max(at, rs.Last()))) }

// Predecessors returns the deleted queues that this one continues because their deletion was undone, oldest first. The slice is
// immutable. It needs no lock.
func (rs *Restores) Predecessors() []segment.QueueID {
	if ids := rs.predecessors.Load(); ids != nil {
		return *ids
	}
	return nil
}

// Lineage returns the ids of the queue's predecessors, followed by its own. It needs no lock.
func (q *Queue) Lineage() []segment.QueueID {
	return append(slices.Clone(q.Restores().Predecessors()), q.ID)
}

// SetPredecessors replaces the predecessors, under the append lock.
func (rs *Restores) SetPredecessors(predecessors []segment.QueueID) {
	rs.predecessors.Store(&predecessors)
}

// Begin announces a restore. The journal must be written between this call and the restore's record. End must follow.
func (rs *Restores) Begin() { rs.running = true }

// End is called when the restore has finished or failed.
func (rs *Restores) End() { rs.running = false }

// exactTo returns the LSN up to which a journal range must not span other records. With several lanes none may, since it applies to all.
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
			if wasScheduled(&entries[i]) {
				q.waits.noteWaiter(entries[i].LSN)
			}
		}
	})
	if q.stream != nil {
		q.stream.restoreBundles(messages)
	}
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
	var latestDue int64
	for r := range messages.All {
		m := messageOf(&r)
		l := q.lane(&m)
		level := l.Level()
		byLevel[level] = append(byLevel[level], index.Entry{
			LSN: r.LSN, Size: r.Size, Deadline: q.deadline(&m), Wait: q.waits.restoredWait(l, &m, latestDue),
			Transient: r.Transient && !q.keepsTransient(r.LSN), Redelivered: r.Redelivered,
		})
		latestDue = max(latestDue, m.Due)
	}
	for l := range q.lanes.each {
		do(l, byLevel[l.Level()])
	}
}

// Limits reports whether a restored message counts towards the length limits at a time in ms.
func (r *Rules) Limits(m *segment.Restored, now int64) bool { return r.Rejects || m.Due <= now }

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

// Renewal returns the queue's renewal. It needs no lock.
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
