package queue

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// Horizon is the part of a queue that keeps the redelivered flag correct across a crash (ACK-07). Logging each delivery would cost a record
// per message. Instead the log has one LSN for each durable queue, and recovery marks all entries up to it as redelivered. No entry is
// delivered before a logged horizon covers it. Near the tail the horizon is open, and in a backlog it runs horizonLead ahead. When the last
// consumer leaves, it falls back to the last delivered message.
//
// Only the broker's journal writer logs horizons, so the log has them in the order of these decisions. A fall takes effect before it is
// logged, and a rise only afterwards. The index learns of both at once, because recovery may start from a checkpoint that was taken between
// a rise's record and its taking effect.
//
// The log has one horizon for the queue, but each lane has its own in memory. A rise applies to all lanes. A fall goes to each lane's last
// delivery, because a low priority may not have been served at all.
type Horizon struct {
	q *Queue
	// logged is the horizon in the log. It is written under the append lock, so topology snapshots agree with the records before them.
	logged atomic.Uint64

	at        segment.LSN // in effect: logged, or lowered and about to be logged
	stored    segment.LSN // in the index: at, or the target of a pending rise
	needed    segment.LSN // the highest message that has waited for a rise
	wantsRise bool        // deliveries wait for a rise
	wantsFall bool        // the last consumer has left
	stopped   bool        // the remaining consumers get no more deliveries
}

// horizonLead is how many records the horizon runs ahead in a backlog. It bounds the false redelivered flags after a crash, and costs one
// record each time it is used up.
const horizonLead = 1 << 20

// openHorizon covers all future messages.
const openHorizon = ^segment.LSN(0)

// Horizon returns the queue's delivery horizon.
func (q *Queue) Horizon() *Horizon { return &q.horizon }

// init starts from the index's horizon. A queue that is not durable needs none, so its horizon is always open.
func (h *Horizon) init(q *Queue) {
	h.q = q
	h.addLoadedLane(&q.lanes.base)
	if !q.Durable {
		h.at, h.stored, q.lanes.base.horizon = openHorizon, openHorizon, openHorizon
	}
}

// addLoadedLane includes a lane that comes from the index with its own horizon.
func (h *Horizon) addLoadedLane(l *lane) {
	l.horizon = l.Horizon()
	h.at = max(h.at, l.horizon)
	h.stored = h.at
}

// addNewLane gives an empty lane the queue's horizon.
func (h *Horizon) addNewLane(l *lane) {
	l.horizon = h.at
	l.SetHorizon(h.stored)
}

// restarted marks the entries up to the horizon as redelivered, and caps the horizon at the start record lsn.
func (h *Horizon) restarted(lsn segment.LSN) {
	h.at, h.stored = min(h.at, lsn), min(h.stored, lsn)
	for l := range h.q.lanes.each {
		l.SetHorizon(min(l.Horizon(), lsn))
		l.Recover(false)
	}
}

// recovered adopts the replayed horizon. The entries are marked by now, so an open horizon is capped at each lane's last entry.
func (h *Horizon) recovered() {
	h.at = 0
	for l := range h.q.lanes.each {
		l.horizon = min(l.Horizon(), l.Last())
		l.reached = l.horizon
		l.SetHorizon(l.horizon)
		h.at = max(h.at, l.horizon)
	}
	h.stored = h.at
	h.logged.Store(uint64(h.at))
}

// At returns the highest LSN that may be delivered.
func (h *Horizon) At() segment.LSN { return h.at }

// Replay applies a horizon record.
func (h *Horizon) Replay(at segment.LSN) {
	h.at = at
	h.store(at)
}

// store sets the horizon in the index.
func (h *Horizon) store(at segment.LSN) {
	h.stored = at
	for l := range h.q.lanes.each {
		l.SetHorizon(at)
	}
}

// openIfEmpty opens the horizon when a consumer joins an empty queue. The first message then need not wait, which its TTL may forbid
// (TTL-04).
func (h *Horizon) openIfEmpty() {
	if h.q.Durable && h.at != openHorizon && h.q.lanes.first() == nil {
		h.wantsRise, h.q.agenda.urgent = true, true
		h.q.agenda.scheduleJournal(h.q)
	}
}

// coversNext calls covers for the next entry of a lane, if there is one.
func (h *Horizon) coversNext(l *lane) bool {
	if l.horizon >= l.Last() {
		return true
	}
	e, ok := l.Peek()
	return !ok || h.covers(l, e.LSN)
}

// covers reports whether an entry may be delivered. If not, it requests a rise, after which the queue is dispatched again.
func (h *Horizon) covers(l *lane, lsn segment.LSN) bool {
	if lsn <= l.horizon {
		return true
	}
	h.needed = max(h.needed, lsn)
	h.wantsRise, h.q.agenda.urgent = true, true
	h.q.agenda.scheduleJournal(h.q)
	return false
}

// Next returns the horizon to log now, if there is one. The caller must call Raise once the record is in the log.
func (h *Horizon) Next() (segment.LSN, bool) {
	switch {
	case h.q.deleted || !h.q.Durable:
		return 0, false
	case h.wantsRise:
		h.wantsRise, h.wantsFall = false, false
		to := h.rise()
		h.needed = 0
		h.store(to)
		return to, true
	case h.wantsFall && (h.q.consumers.len() == 0 || h.stopped):
		h.wantsFall = false
		h.at = h.q.lanes.reached()
		h.stored = h.at
		for l := range h.q.lanes.each {
			l.horizon = l.reached
			l.SetHorizon(l.horizon)
		}
		return h.at, true
	}
	return 0, false
}

// rise returns the horizon that the next delivery needs.
func (h *Horizon) rise() segment.LSN {
	if l := h.q.lanes.first(); l != nil {
		// Stay above the logged horizon, because other lanes may have been served up to it.
		e, ok := l.Peek()
		if next := max(e.LSN, h.needed); ok && h.q.lanes.lastPushed()-next >= horizonLead {
			return max(next+horizonLead, h.at+1)
		}
	}
	return openHorizon
}

// SetLogged notes that a horizon record was appended. The caller holds the append lock.
func (h *Horizon) SetLogged(at segment.LSN) { h.logged.Store(uint64(at)) }

// Logged returns the horizon in the log. The append lock suffices.
func (h *Horizon) Logged() segment.LSN { return segment.LSN(h.logged.Load()) }

// Rest lowers the horizon to the last delivery, because no consumer is left. For a stream it also has the end logged.
func (q *Queue) Rest() {
	if q.stream != nil && q.stream.endMoved() {
		q.agenda.scheduleJournal(q)
	}
	q.horizon.requestFall()
}

// HandOver journals the state that the next leader needs: the delivery horizon, the places of a stream's consumers, and pending deaths.
// Deliveries and the dead-letter worker have stopped permanently, but consumers may still be subscribed.
func (q *Queue) HandOver() {
	q.horizon.stop()
	q.Rest()
	q.SuspendDeaths()
	if q.stream != nil && q.stream.placesMoved() {
		q.agenda.scheduleJournal(q)
	}
}

// Raise allows deliveries up to a horizon that has been logged.
func (h *Horizon) Raise(to segment.LSN) {
	if h.q.deleted || to <= h.at { // it was a fall, which has taken effect
		return
	}
	h.at = to
	for l := range h.q.lanes.each {
		l.horizon = to
	}
	h.store(to)
	h.q.wake()
}

// requestFall asks the journal writer to lower the horizon to the last delivered message.
func (h *Horizon) requestFall() {
	if h.q.Durable && h.at > h.q.lanes.reached() {
		h.wantsFall = true
		h.q.agenda.scheduleJournal(h.q)
	}
}

// stop notes that deliveries have ended for good, so the horizon may fall although consumers remain.
func (h *Horizon) stop() { h.wantsRise, h.stopped = false, true }
