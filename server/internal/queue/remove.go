package queue

import (
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Every message leaves its queue through this file, and countRemoved sees each with its cause. A part of the queue that remembers
// messages must be notified in both removed and removedRange, and checked in checkInvariants.

// EveryRecord ends a range that has all records.
const EveryRecord = ^segment.LSN(0) - 1

// removalOf returns the settlement that logs a removal.
func removalOf(cause segment.RemovalCause) Settlement {
	return Settlement{Reason: cause.Reason(), Mark: cause.Mark()}
}

// loses reports whether a settlement removes messages that no consumer has processed.
func (s Settlement) loses() bool {
	switch s.Reason {
	case segment.SettleAck, segment.SettleNoAck, segment.SettleErase, segment.SettlePurge: // a purge lists its messages itself
		return false
	}
	return s.Reason.Removes() && s != removalOf(segment.RemovedOther)
}

// Undoable reports whether the messages that leave the queue unprocessed can be restored.
func (q *Queue) Undoable() bool { return q.Durable || !q.Exclusive && q.rules.Holds == ForConsumers }

// remove removes an entry and notes that for the log. by is the consumer that had it, or nil.
func (q *Queue) remove(e entry, cause segment.RemovalCause, by *ConsumerRef) {
	if q.removeLogged(e, cause) {
		q.log(e, removalOf(cause), by)
	}
}

// removeLogged removes an entry whose removal the caller logs. It reports whether the queue still had the entry.
func (q *Queue) removeLogged(e entry, cause segment.RemovalCause) bool {
	if q.deleted {
		return false
	}
	q.removed(e) // first, because the index has the entry's key
	if !q.lanes.of(e.level).Settle(e.position) {
		return false
	}
	q.stats.countRemoved(1, cause)
	return true
}

// Discard removes one of the broker's own records from a holding queue.
func (q *Queue) Discard(lsn segment.LSN) {
	for l := range q.lanes.each {
		if p, ok := l.Find(lsn); ok {
			q.remove(entry{position: p, lsn: lsn, level: l.Level()}, segment.RemovedOther, nil)
			return
		}
	}
}

// RemoveRange removes the messages within [from, to], after the caller has logged that.
func (q *Queue) RemoveRange(from, to segment.LSN, cause segment.RemovalCause) {
	before := q.lanes.live() + q.stream.bundled()
	q.Settled(from, to)
	q.stats.countRemoved(before-q.lanes.live()-q.stream.bundled(), cause)
}

// Settled replays the removal of the messages within [from, to]. The broker that logged it has counted them.
func (q *Queue) Settled(from, to segment.LSN) {
	if q.stream != nil {
		q.stream.keepOffsets(to)
	}
	for lane := range q.lanes.each {
		lane.SettleRange(from, to)
	}
	q.removedRange(from, to)
}

// removeReady removes the ready messages up to a record for a purge, and notes that for the log.
func (q *Queue) removeReady(upTo segment.LSN) {
	held, ok := q.inFlightLSNs()
	for l := range q.lanes.each {
		if !ok || q.restores.isRunning() {
			for e, state := l.Seek(0, index.StateReady); state != 0 && e.LSN <= upTo; e, state = l.Seek(e.LSN+1, index.StateReady) {
				l.Take(e.Position)
				q.remove(l.entry(&e), segment.RemovedPurged, nil)
			}
			continue
		}
		before := l.Ready()
		l.Purge(upTo, func(from, to segment.LSN) { q.notePurged(from, to, held) })
		q.stats.countRemoved(before-l.Ready(), segment.RemovedPurged)
	}
	q.removedRange(1, upTo)
}

// removeAll forgets the messages of a queue that has been deleted.
func (q *Queue) removeAll() {
	if q.agenda.dispatched != 0 { // a replay never dispatches
		q.stats.countRemoved(q.lanes.live()+q.stream.bundled()+q.stream.ColdMessages(), segment.RemovedWithQueue)
	}
	q.removedRange(1, EveryRecord)
	if !q.allowsScheduling() { // the last settlements of other queues follow the deletion in the log
		q.journal = journal{}
	}
	q.postponed, q.letters, q.declines, q.annotated = nil, nil, nil, annotated{}
}

// removed notifies the parts of the queue that an entry is leaving.
func (q *Queue) removed(e entry) {
	q.stats.changing()
	if q.declines != nil {
		q.declines.forget(e.lsn)
	}
	if q.ackedLate.inUse() {
		q.ackedLate.forget(e.lsn)
	}
	if q.erased.inUse() {
		q.erased.forget(e.lsn)
	}
	if q.annotated.inUse() {
		q.annotated.forget(q.agenda, e.lsn)
	}
	q.letters.forget(e.lsn)
	if q.keys != nil {
		q.keys.leave(e)
	}
}

// removedRange notifies the parts of the queue that some or all of the entries within [from, to] have left.
func (q *Queue) removedRange(from, to segment.LSN) {
	q.stats.changing()
	q.letters.forgetRange(from, to)
	if q.declines != nil {
		q.declines.forgetRange(from, to)
	}
	if q.ackedLate.inUse() {
		q.ackedLate.forgetRange(q, from, to)
	}
	if q.erased.inUse() {
		q.erased.forgetRange(q, from, to)
	}
	if q.annotated.inUse() {
		q.annotated.forgetRange(q, from, to)
	}
	if q.keys != nil && (q.keys.started() || q.deleted) {
		q.rescan()
	}
	if q.waits.inUse() {
		q.agenda.schedule(q) // the next due message may have its turn
	}
	q.demand.mayChange()
}

// eachRemoved calls forget for the keys of a map that are within [from, to] and no longer in the queue.
func eachRemoved[V any](q *Queue, of map[segment.LSN]V, from, to segment.LSN, forget func(segment.LSN)) {
	eachKey(of, from, to, func(lsn segment.LSN) {
		if q.deleted || !q.Has(lsn) {
			forget(lsn)
		}
	})
}

// eachKey calls visit for all keys of a map within [from, to]. It walks the range if that is shorter, and then visits absent keys too.
func eachKey[V any](of map[segment.LSN]V, from, to segment.LSN, visit func(segment.LSN)) {
	if to-from < segment.LSN(len(of)) {
		for i := range to - from + 1 {
			visit(from + i)
		}
		return
	}
	for lsn := range of {
		if from <= lsn && lsn <= to {
			visit(lsn)
		}
	}
}

// Purgeable counts the messages up to a record that a purge would remove.
func (q *Queue) Purgeable(upTo segment.LSN) int {
	all := q.Ready() + q.Waiting().Total()
	for l := range q.lanes.each {
		const free = index.StateReady | index.StateDue | index.StatesWaiting
		all -= l.CountUpTo(EveryRecord, free) - l.CountUpTo(upTo, free)
	}
	return all
}

// Purge removes the messages up to a record that are ready or wait, and returns how many there were (QUEUE-14).
func (q *Queue) Purge(upTo segment.LSN) int {
	q.PreparePurge(upTo)
	before := q.lanes.ready()
	q.removeReady(upTo)
	n := before - q.lanes.ready()
	q.stats.changing().Purged += uint64(n)
	return n
}

// inFlightLSNs returns the sorted LSNs in flight if the queue has several lanes, because one lane's purged ranges may span another's
// unsettled messages. It returns false if the index cannot be read.
func (q *Queue) inFlightLSNs() (held []segment.LSN, ok bool) {
	if !q.HasPriorities() || q.lanes.inFlight() == 0 {
		return nil, true
	}
	for lane := range q.lanes.each {
		if held, ok = lane.Held(held); !ok {
			return nil, false
		}
	}
	slices.Sort(held)
	return held, true
}

// notePurged adds a purged range to the journal, leaving out the messages in held.
func (q *Queue) notePurged(from, to segment.LSN, held []segment.LSN) {
	q.agenda.scheduleJournal(q)
	i, _ := slices.BinarySearch(held, from)
	for ; i < len(held) && held[i] <= to; i++ {
		if from < held[i] {
			q.journal.addRange(from, held[i]-1, segment.SettlePurge, q.Durable)
		}
		from = held[i] + 1
	}
	if from <= to {
		q.journal.addRange(from, to, segment.SettlePurge, q.Durable)
	}
}
