package queue

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// Horizon is the part of a queue that keeps the redelivered flag correct across a crash (ACK-07). Logging each delivery would cost a record
// per message. Instead the log has one LSN for each durable queue, and recovery marks all entries up to it as redelivered. No entry is
// delivered before a logged horizon covers it. The horizon is open while consumers keep up. In a backlog it runs only as far ahead as they
// are about to get, and falls back to the last delivered message when they pause or leave: see horizon_lead.go.
//
// Only the broker's journal writer logs horizons, so the log has them in the order of these decisions. A fall takes effect before it is
// logged, and a rise only afterwards. The index learns of both at once, because recovery may start from a checkpoint that was taken between
// a rise's record and its taking effect.
//
// The log has one horizon for the queue, but each lane has its own in memory. A rise applies to all lanes. A fall goes to each lane's last
// delivery, because a low priority may not have been served at all. Messages that were passed over are exempt: see horizon_gaps.go.
type Horizon struct {
	q *Queue
	// logged is the horizon in the log. It is written under the append lock, so topology snapshots agree with the records before them.
	logged     atomic.Uint64
	loggedGaps atomic.Pointer[segment.Gaps] // nil for none

	at        segment.LSN // in effect: logged, or lowered and about to be logged
	stored    segment.LSN // in the index: at, or the target of a pending rise
	needed    segment.LSN // the highest message that waits for a rise, or 0
	reviewAt  int64       // the end of the current interval, in ms; 0 if none runs
	sent      uint32      // deliveries in that interval: see count
	pace      uint32      // deliveries in the interval before
	requested bool        // the journal writer should see whether the horizon must move
	mayFall   bool        // an interval has ended, or the last consumer has left
	stopped   bool        // the remaining consumers get no more deliveries
	blocked   bool        // a delivery waits for a gap to shrink
	slack     bool        // the gaps may grow when the consumers pause
}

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
	l.setGaps(l.Gaps())
	h.at = max(h.at, l.horizon)
	h.stored = h.at
}

// addNewLane gives an empty lane the queue's horizon.
func (h *Horizon) addNewLane(l *lane) {
	l.horizon = h.at
	l.SetHorizon(h.stored)
	l.setGaps(h.LoggedGaps().Of(l.Level())) // a replay may have read a snapshot before the messages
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
	h.SetLogged(h.at, h.Gaps())
}

// At returns the highest LSN that may be delivered.
func (h *Horizon) At() segment.LSN { return h.at }

// Replay applies a horizon record.
func (h *Horizon) Replay(at segment.LSN, gaps segment.Gaps) {
	h.at = at
	h.store(at)
	h.setLoggedGaps(gaps)
	for l := range h.q.lanes.each {
		l.setGaps(gaps.Of(l.Level()))
	}
}

// store sets the horizon in the index.
func (h *Horizon) store(at segment.LSN) {
	h.stored = at
	for l := range h.q.lanes.each {
		l.SetHorizon(at)
	}
}

// openIfEmpty opens the horizon when a consumer waits at an empty queue, so that the first message need not wait for a sync.
func (h *Horizon) openIfEmpty() {
	if h.at != openHorizon && h.awaitsFirst() {
		h.q.agenda.urgent = true
		h.request()
	}
}

// awaitsFirst reports whether the next message to arrive is likely to be delivered at once.
func (h *Horizon) awaitsFirst() bool {
	q := h.q
	return q.lanes.first() == nil && q.consumers.len() > 0 && !q.stalled && !q.paused.Load() && !h.stopped && q.stream == nil
}

// covers reports whether an entry may be delivered. If not, it requests a rise, after which the queue is dispatched again. So the caller
// must have a consumer with room for the entry.
func (h *Horizon) covers(l *lane, lsn segment.LSN) bool {
	switch p := l.passing; {
	case lsn > l.horizon:
		h.needed = max(h.needed, lsn)
	case p != nil && (inRanges(l.Gaps(), lsn) || inRanges(p.former, lsn)):
		h.blocked, p.blocked = true, true
	default:
		return true
	}
	if p := h.passingOf(l); p != nil {
		p.want(lsn)
	}
	h.q.agenda.urgent = true
	h.request()
	return false
}

// holdsBack reports whether a delivery waits for a record.
func (h *Horizon) holdsBack() bool { return h.needed != 0 || h.blocked }

// AwaitsHorizon reports whether the consumer's acks have made room for a delivery that may be waiting for a record.
func (c *Consumer) AwaitsHorizon() bool {
	q := c.queue
	if q == nil || c.NoAck || !c.progress.finished || c.places() == 0 || q.Ready() == 0 {
		return false
	}
	return q.horizon.holdsBack() || q.horizon.stored > q.horizon.at
}

func (h *Horizon) request() {
	h.requested = true
	h.q.agenda.scheduleJournal(h.q)
}

// Next returns the horizon to log now, if there is one. The caller logs it with its Gaps, after the queue's journal, and then calls Raise.
func (h *Horizon) Next() (segment.LSN, bool) {
	if !take(&h.requested) || h.q.deleted || !h.q.Durable {
		return 0, false
	}
	moved, mayFall := true, take(&h.mayFall)
	// The horizon stays while it is between half and twice the lead ahead, so steady consumers cause few records.
	switch lead := h.lead(); {
	case h.needed != 0: // stay above the logged horizon, because other lanes may have been served up to it
		h.store(max(h.ahead(max(lead, h.room(), 1)), h.at+1))
	case h.at < h.ahead((lead+1)/2):
		h.store(h.ahead(lead))
	case mayFall && (h.at > h.ahead(2*lead) || lead == 0 && h.at != openHorizon && h.isLoose()):
		h.fall(h.ahead(lead), lead == 0)
	default:
		moved = false
	}
	if changed := h.moveGaps(moved, mayFall); !changed && !moved {
		return 0, false
	}
	h.needed = 0
	return h.stored, true
}

// isLoose reports whether the horizon is beyond the last delivery of the queue, or covers an undelivered message of a lower priority.
func (h *Horizon) isLoose() bool {
	for l := range h.q.lanes.each {
		if min(l.horizon, l.Last()) > l.reached {
			return true
		}
	}
	return h.at > h.q.lanes.reached()
}

// fall lowers the horizon. With exactly, each lane's goes to its own last delivery.
func (h *Horizon) fall(to segment.LSN, exactly bool) {
	h.at, h.stored = to, to
	for l := range h.q.lanes.each {
		if l.horizon = min(l.horizon, to); exactly {
			l.horizon = l.reached
		}
		l.SetHorizon(l.horizon)
	}
}

// SetLogged notes that a horizon record was appended. The caller holds the append lock.
func (h *Horizon) SetLogged(at segment.LSN, gaps segment.Gaps) {
	h.logged.Store(uint64(at))
	h.setLoggedGaps(gaps)
}

func (h *Horizon) setLoggedGaps(gaps segment.Gaps) {
	if gaps == "" {
		h.loggedGaps.Store(nil)
	} else {
		h.loggedGaps.Store(new(gaps))
	}
}

// LoggedGaps returns the gaps of the horizon in the log. The append lock suffices.
func (h *Horizon) LoggedGaps() segment.Gaps {
	if gaps := h.loggedGaps.Load(); gaps != nil {
		return *gaps
	}
	return ""
}

// Logged returns the horizon in the log. The append lock suffices.
func (h *Horizon) Logged() segment.LSN { return segment.LSN(h.logged.Load()) }

// Rest lowers the horizon to the last delivery, because no consumer is left. For a stream it also has the end and the offsets logged.
func (q *Queue) Rest() {
	if q.stream != nil && (q.stream.endMoved() || q.stream.placesMoved()) {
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
}

// Raise allows deliveries up to a horizon that has been logged.
func (h *Horizon) Raise(to segment.LSN) {
	if !h.q.deleted && h.dropFormerGaps() {
		h.q.wake()
		h.q.agenda.schedule(h.q)
	}
	if h.q.deleted || to <= h.at { // it was a fall, which has taken effect
		return
	}
	if h.at = to; h.needed <= to {
		h.needed = 0
	}
	for l := range h.q.lanes.each {
		l.horizon = to
	}
	h.store(to)
	h.q.wake()
	h.q.agenda.schedule(h.q) // without consumers too: the dispatch begins an interval
}

// requestFall asks the journal writer to lower the horizon to the last delivered message.
func (h *Horizon) requestFall() {
	h.sent, h.pace = 0, 0
	if h.q.Durable && (h.slack || h.isLoose()) {
		h.mayFall = true
		h.request()
	}
}

// stop notes that deliveries have ended for good, so the horizon may fall although consumers remain.
func (h *Horizon) stop() { h.needed, h.blocked, h.stopped = 0, false, true }
