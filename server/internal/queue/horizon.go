package queue

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
)

// A client that sees redelivered=0 trusts that nobody has seen the message before (ACK-07), also after
// a crash of the broker. Deliveries are not logged one by one, that would cost a record a message.
// Instead the log holds a horizon for each durable queue: entries up to it may have been handed out,
// and recovery marks them so. The rule: no entry is handed out before a horizon at or above it is in
// the log. Near the tail the horizon is opened for all that may come, deep in a backlog it runs ahead
// by horizonLead; when the last consumer leaves, it falls back to what has really been handed out.
//
// Only the broker's journal writer writes horizons, so their order in the log is the order of the
// decisions here. A fall takes effect here before it is written, a rise only after. The index is told of
// both when they are decided: a checkpoint that falls between a rise's record and its taking effect may be
// all that a recovery looks at.
//
// A queue with several lanes has one horizon in the log and one for each lane here. A rise holds for all of
// them, but falls are to what each has handed out: a lane of a low priority may not have been reached at
// all where another is at its end.
type Horizon struct {
	q *Queue
	// logged is what the log holds. Written under its append lock, so that the topology snapshot of a new segment,
	// made under the same lock, agrees with the records before it.
	logged atomic.Uint64

	at     segment.LSN // in the log, or lowered and about to be
	stored segment.LSN // what the index has been told: at, or what it is about to rise to
	needed segment.LSN // the highest message that has waited for a rise
	wanted bool        // deliveries wait for a rise
	falls  bool        // nobody is left to deliver to
	final  bool        // consumers that are still there get nothing more
}

// horizonLead is how far, in records of the log, the horizon runs ahead of a backlog's consumer: that
// many messages may come back falsely marked as redelivered after a crash, and one record is written
// for that many deliveries.
const horizonLead = 1 << 20

// openHorizon covers all that may ever come.
const openHorizon = ^segment.LSN(0)

// Horizon returns the queue's delivery horizon.
func (q *Queue) Horizon() *Horizon { return &q.horizon }

// init starts from the index's horizon. A queue that is not durable needs none, so its horizon is always open.
func (h *Horizon) init(q *Queue) {
	h.q = q
	h.addLoadedLane(&q.lanes.base)
	if !q.Durable {
		h.at, h.stored, q.lanes.base.at = openHorizon, openHorizon, openHorizon
	}
}

// addLoadedLane includes a lane that comes from the index with its own horizon.
func (h *Horizon) addLoadedLane(l *lane) {
	l.at = l.Horizon()
	h.at = max(h.at, l.at)
	h.stored = h.at
}

// addNewLane gives an empty lane the queue's horizon.
func (h *Horizon) addNewLane(l *lane) {
	l.at = h.at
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

// recovered takes the horizon that the log had. An open one has done its work by now (the entries are
// marked), so what counts from here on is the entries that there are.
func (h *Horizon) recovered() {
	h.at = 0
	for l := range h.q.lanes.each {
		l.at = min(l.Horizon(), l.Last())
		l.reached = l.at
		l.SetHorizon(l.at)
		h.at = max(h.at, l.at)
	}
	h.stored = h.at
	h.logged.Store(uint64(h.at))
}

// At is up to where messages may be handed out, as far as this start knows.
func (h *Horizon) At() segment.LSN { return h.at }

// Replay takes over a horizon from the log.
func (h *Horizon) Replay(at segment.LSN) {
	h.at = at
	h.store(at)
}

// store tells the index.
func (h *Horizon) store(at segment.LSN) {
	h.stored = at
	for l := range h.q.lanes.each {
		l.SetHorizon(at)
	}
}

// openIfEmpty opens the horizon for a consumer that finds nothing: the first message that comes should not have to
// wait for that, and may not be allowed to (TTL-04).
func (h *Horizon) openIfEmpty() {
	if h.q.Durable && h.at != openHorizon && h.q.lanes.first() == nil {
		h.wanted, h.q.agenda.urgent = true, true
		h.q.agenda.note(h.q)
	}
}

// coversNext reports whether the next entry of a lane may be handed out; if not, it asks the journal writer for
// a rise, after which the queue is dispatched again.
func (h *Horizon) coversNext(l *lane) bool {
	if l.at >= l.Last() {
		return true
	}
	e, ok := l.Peek()
	return !ok || h.covers(l, e.LSN)
}

// covers is coversNext for any entry of a lane.
func (h *Horizon) covers(l *lane, lsn segment.LSN) bool {
	if lsn <= l.at {
		return true
	}
	h.needed = max(h.needed, lsn)
	h.wanted, h.q.agenda.urgent = true, true
	h.q.agenda.note(h.q)
	return false
}

// Next returns the horizon that should be written to the log now, if one should. After the
// record is in the log, Raise makes it count.
func (h *Horizon) Next() (segment.LSN, bool) {
	switch {
	case h.q.deleted || !h.q.Durable:
		return 0, false
	case h.wanted:
		h.wanted, h.falls = false, false
		to := h.rise()
		h.needed = 0
		h.store(to)
		return to, true
	case h.falls && (h.q.consumers.len() == 0 || h.final):
		h.falls = false
		h.at = h.q.lanes.reached()
		h.stored = h.at
		for l := range h.q.lanes.each {
			l.at = l.reached
			l.SetHorizon(l.at)
		}
		return h.at, true
	}
	return 0, false
}

// rise is how far the horizon has to rise for the next delivery.
func (h *Horizon) rise() segment.LSN {
	if l := h.q.lanes.first(); l != nil {
		// Never below what the log has: other lanes may have been served up to there.
		e, ok := l.Peek()
		if next := max(e.LSN, h.needed); ok && h.q.lanes.lastPushed()-next >= horizonLead {
			return max(next+horizonLead, h.at+1)
		}
	}
	return openHorizon
}

// SetLogged says, under the append lock, that the log holds the horizon.
func (h *Horizon) SetLogged(at segment.LSN) { h.logged.Store(uint64(at)) }

// Logged is the horizon that the log holds. It may be asked under the append lock alone.
func (h *Horizon) Logged() segment.LSN { return segment.LSN(h.logged.Load()) }

// Rest lets the horizon fall to what has been handed out: nobody is left to deliver to. A stream has its end logged.
func (q *Queue) Rest() {
	if q.stream != nil && q.stream.endMoved() {
		q.agenda.note(q)
	}
	q.horizon.requestFall()
}

// HandOver puts into the journal what the next leader needs: how far deliveries have come, the places of a stream's consumers, and the
// deaths that still wait. Deliveries and the dead-letter worker have stopped for good, but consumers may still be subscribed.
func (q *Queue) HandOver() {
	q.horizon.stop()
	q.Rest()
	q.SuspendDeaths()
	if q.stream != nil && q.stream.placesMoved() {
		q.agenda.note(q)
	}
}

// Raise says that the log holds the horizon; deliveries up to it may go out.
func (h *Horizon) Raise(to segment.LSN) {
	if h.q.deleted || to <= h.at { // it was a fall, which has taken effect
		return
	}
	h.at = to
	for l := range h.q.lanes.each {
		l.at = to
	}
	h.store(to)
	h.q.wake()
}

// requestFall asks the journal writer to lower the horizon to the last delivered message.
func (h *Horizon) requestFall() {
	if h.q.Durable && h.at > h.q.lanes.reached() {
		h.falls = true
		h.q.agenda.note(h.q)
	}
}

// stop notes that deliveries have ended for good, so the horizon may fall although consumers remain.
func (h *Horizon) stop() { h.wanted, h.final = false, true }
