package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// deliver hands ready messages to the consumers with room, and then applies the TTL and the length limits.
func (q *Queue) deliver(now int64) {
	if q.deleted {
		return
	}
	if q.stream != nil {
		q.stream.deliver(now)
		q.finishDrains(false)
		return
	}
	q.usage.dispatched(now)
	q.busy = false
	if q.waits.inUse() {
		q.waits.endDue(now)
	}
	if q.seeking == Frozen || q.keys != nil && !q.keys.prepare() {
		q.agenda.setTimer(q)
		return
	}
	waits := true
	if q.limits.catchUp() {
		waits = q.handOut(now)
		q.syncing = q.syncing && waits
		if !waits && q.grace == nil {
			q.limits.noteAllOffered()
		}
		if !waits || !q.scheduled { // otherwise the hand-out goes on in this dispatch
			q.expire(now)
		}
		// The limits apply after the hand-out, so a message that a consumer takes at once is not dropped (LEN-05).
		if q.rules.limited() && !waits {
			q.limits.apply()
		}
	}
	if q.waits.inUse() {
		q.waits.admitDue()
	}
	if len(q.observers) > 0 {
		q.observers.serve(q, now)
	}
	q.finishDrains(waits)
	if q.demand != nil {
		q.demand.setServed(!waits)
	}
	q.horizon.watch(now)
	q.agenda.setTimer(q)
}

// handOut delivers messages. It reports whether it stopped early to wait for the horizon, a sync or its next turn.
func (q *Queue) handOut(now int64) (waits bool) {
	expiry, held := q.grace.earliestDeadline(now), q.gated || q.syncing
	if q.gated {
		expiry, q.gated = 0, false // messages that waited for a gate do not expire before its consumer has had its turn
	}
	reserved, backsOff := EveryRecord, q.backOff != nil && q.backOff.pauses(q, now)
	switch {
	case backsOff || q.paused.Load() || q.seeking != NotSeeking:
	case q.line != nil && !q.rules.Groups:
		reserved, waits = q.line.handOut(now, expiry)
	case !q.rules.Groups:
		if waits = q.handOutAny(now, expiry); waits && q.unsynced && !q.scheduled && !q.syncing {
			reserved = q.firstAwaitingSync()
		}
	default:
		if waits = q.handOutAny(now, expiry); q.stalled || q.consumers.len() == 0 {
			break
		}
		if waits {
			reserved = 0
		} else if q.unsynced {
			reserved = q.agenda.syncing.synced + 1
		}
	}
	if waits && q.horizon.holdsBack() {
		reserved = 0
	}
	if q.measuring {
		reserved = min(reserved, q.oldestUnmeasured())
	}
	if q.grace != nil && waits && q.scheduled { // the hand-out goes on in this dispatch
		reserved = min(reserved, q.grace.oldest())
	}
	if q.backOff != nil && !backsOff {
		q.backOff.noteHandOut(q, !waits && reserved == EveryRecord)
	}
	if reserved != EveryRecord || q.grace != nil {
		q.setGrace(reserved, now)
	}
	if held && q.measuring { // the consumer's wait began before the measuring
		q.grace.backdate(now)
	}
	return waits
}

// firstAwaitingSync returns the message for whose sync a consumer waits, or EveryRecord if no deadline makes that wait matter.
func (q *Queue) firstAwaitingSync() segment.LSN {
	if _, expires := q.lanes.nextDeadline(); expires && q.consumers.anyCanTake(q.rules) {
		if l := q.lanes.first(); l != nil {
			e, _ := l.Peek()
			return e.LSN
		}
	}
	return EveryRecord
}

// handOutAny is handOut for consumers without selectors.
func (q *Queue) handOutAny(now, expiry int64) (waits bool) {
	messages, bytes := 0, 0
	for q.consumers.len() > 0 {
		if q.agenda.othersWait && (messages >= burstMessages || bytes >= burstBytes) {
			q.agenda.schedule(q)
			return true
		}
		var c *Consumer
		var l *lane
		var e index.Entry
		var err error
		if q.rules.Groups {
			// Some message nearly always waits for a sync. That must not suspend the limits for those that no consumer can take.
			if c, l, e, err = q.keys.grouped().next(expiry); err == ErrNotSynced {
				return false
			}
		} else if l, err = q.front(); l != nil { // first, so that no consumer loses its turn
			if c = q.consumers.pick(q.rules); c == nil {
				q.stalled = true
				return false
			}
			if l, e, err = q.next(l, expiry); err == ErrBehindHorizon {
				q.consumers.setTurn(c)
			}
		}
		if l == nil {
			return err == ErrBusy || q.waitsForLog(err)
		}
		if c.Gate != nil || q.declines != nil {
			var unwanted bool
			if c, unwanted = q.admit(c, l.entry(&e), now); unwanted {
				continue
			} else if c == nil {
				return q.gated
			}
		}
		if !c.fits(e.LSN, e.Size) {
			q.makeReady(l.entry(&e), false)
			continue
		}
		q.send(c, l, &e, now)
		if messages == 0 {
			q.agenda.served++
			q.served = q.agenda.served
		}
		messages++
		bytes += int(e.Size)
	}
	return false
}

// next takes the next deliverable message, starting in the lane that front returned. Expired messages die on the way (TTL-03). The returned
// lane is nil if there is no message.
func (q *Queue) next(l *lane, now int64) (*lane, index.Entry, error) {
	for {
		var e index.Entry
		var ok bool
		if q.line == nil {
			e, ok = l.Next()
		} else if e, ok = q.peekInTurn(l); ok {
			l.Take(e.Position)
		}
		if !ok {
			return nil, e, l.Err()
		}
		if e.Returns == 0 && e.Deadline == 0 || !q.diesAtItsTurn(l, &e, now) {
			if !q.horizon.covers(l, e.LSN) {
				q.makeReady(l.entry(&e), false)
				return nil, index.Entry{}, ErrBehindHorizon
			}
			return l, e, nil
		}
		if !q.spendBudget() {
			return nil, index.Entry{}, ErrBusy
		}
		var err error
		if l, err = q.front(); l == nil { // the next message needs its own checks
			return nil, index.Entry{}, err
		}
	}
}

// diesAtItsTurn reports whether a taken message is dead, expired or over its delivery limit, and if so lets it die.
func (q *Queue) diesAtItsTurn(l *lane, e *index.Entry, now int64) bool {
	cause, dead := Returns(e.Returns).death()
	switch {
	case dead:
	case e.Deadline != 0 && e.Deadline < now && !q.expiryPausedFor(e):
		cause = CauseExpired
	case q.rules.DeliveryLimit >= 0 && failures(e.Returns) > q.rules.DeliveryLimit && !e.Wait.Released():
		cause = CauseDeliveryLimit
	default:
		return false
	}
	q.die(l.entry(e), cause, nil)
	return true
}

// front returns the lane of the next message, or nil if there is none or it waits for its sync. The horizon may not cover it yet.
func (q *Queue) front() (*lane, error) {
	if q.waits.inUse() {
		q.waits.admitDue()
	}
	if q.rules.AfterSync {
		return q.frontSynced()
	}
	return q.lanes.first(), nil
}

// mayHandOut checks the sync and the horizon for a message that need not be the first of its lane.
func (q *Queue) mayHandOut(l *lane, lsn segment.LSN) error {
	if q.rules.AfterSync && lsn > q.agenda.syncing.synced {
		q.awaitSync(lsn)
		return ErrNotSynced
	}
	if !q.horizon.covers(l, lsn) {
		return ErrBehindHorizon
	}
	return nil
}

// send delivers a message that has been taken to a consumer.
func (q *Queue) send(c *Consumer, l *lane, e *index.Entry, now int64) {
	d := Delivery{Session: c.Session, Consumer: c}
	q.beginDelivery(&d, l, e, c.NoAck, now)
	if c.NoAck {
		q.autoAck(&d, l.entry(e))
	}
	c.Session.outlet.Deliver(d)
	c.spend(e.LSN, e.Size)
	if q.limits.noteDelivery() {
		q.stalled = false // a pressed queue finds consumers without being woken
	}
	if c.OwnsGroups && q.rules.Groups && !c.NoAck {
		q.keys.grouped().keep(c, l.entry(e))
	}
}

// beginDelivery assigns a delivery tag to an entry, and records it as unsettled. With noAck, the caller settles it instead.
// It completes d, which has the session and the consumer, in place: returning a new struct would stall the processor.
func (q *Queue) beginDelivery(d *Delivery, l *lane, e *index.Entry, noAck bool, now int64) {
	s, c := d.Session, d.Consumer
	if c != nil && c.Transfers && !noAck {
		e.Returns, e.Wait = 0, 0 // the counts would become headers of the moved message
	} else {
		l.reached = max(l.reached, e.LSN)
	}
	q.horizon.count(c)
	if l.passing != nil {
		l.passing.delivered(e.LSN)
	}
	d.Tag, d.Annotations, d.LSN, d.Size = s.NextTag(), q.annotated.get(e.LSN), e.LSN, e.Size
	d.Returns, d.Retries, d.Redelivered = Returns(e.Returns), e.Wait.Attempts(), e.Redelivered
	if e.Returns != 0 && !q.rules.CountsReturns && failures(e.Returns) == 0 {
		d.Returns = 0 // a classic queue adds no header for the returns that only the back-off counts
	}
	d.InDoubt = e.Redelivered && (e.Returns == 0 || q.doubts.covers(e.LSN))
	q.stats.countDelivery(s, c == nil, noAck, e.Redelivered)
	if c == nil {
		s.beginGetting(q)
	}
	if !noAck {
		s.addUnacked(unsettled{tag: d.Tag, queue: q, consumer: c, entry: l.entry(e), since: now})
	}
}

// peekInTurn returns the next message of the lane that front has returned, for a consumer without a selector. The caller checks the
// horizon.
func (q *Queue) peekInTurn(l *lane) (index.Entry, bool) {
	if l.due != nil {
		if e, state := l.firstInTurn(false); state == index.StateReady && q.mayHandOut(l, e.LSN) != ErrNotSynced {
			return e, true
		}
	}
	return l.Peek()
}

// Take delivers the next ready message for a basic.get, with the remaining count (CONS-11). It returns false if the queue is empty.
func (q *Queue) Take(s *Session, noAck bool, now int64) (bool, error) {
	if q.Quorum && q.rules.SingleActive {
		return false, ErrSingleActive
	}
	if err := q.beginGet(now); err != nil {
		return false, err
	}
	l, e, err := q.nextForGet(now)
	if l == nil {
		if err == ErrBusy {
			q.agenda.schedule(q)
		} else {
			q.stats.countEmptyGet(s)
		}
		return false, err
	}
	d := Delivery{Session: s}
	q.beginDelivery(&d, l, &e, noAck, now)
	if noAck {
		q.autoAck(&d, l.entry(&e))
	}
	if d.Remaining, s.gotFrom = uint32(q.Ready()), nil; d.Remaining > 0 {
		s.gotFrom = q
	}
	s.outlet.Deliver(d)
	return true, nil
}

// beginGet starts the turn of a get.
func (q *Queue) beginGet(now int64) error {
	if q.seeking == Frozen {
		return ErrFrozen
	}
	q.usage.Touch(now)
	q.demand.mayChange()
	q.agenda.budget = turnBudget
	if q.backOff != nil { // the get may take the failing message
		q.agenda.schedule(q)
	}
	if q.waits.inUse() {
		q.waits.endDue(now)
		q.agenda.schedule(q)
	}
	return nil
}

// dropBeforeGet drops the messages that were replaced or exceed a limit, so that a get does not take them.
func (q *Queue) dropBeforeGet() error {
	if q.keys.hasLastValues() {
		if err := q.keys.dropReplaced(); err != nil {
			return err
		}
	}
	if !q.limits.catchUpForGet() {
		return ErrBusy
	}
	return nil
}

// nextForGet takes the next deliverable message for a basic.get.
func (q *Queue) nextForGet(now int64) (l *lane, e index.Entry, err error) {
	if err := q.dropBeforeGet(); err != nil {
		return nil, e, err
	}
	if q.rules.Groups {
		head, err := q.keys.grouped().takeHead(now, q.keys.grouped().isFreeForGet)
		return head.lane, head.entry, err
	}
	if l, err = q.front(); l == nil {
		return nil, e, err
	}
	return q.next(l, now)
}
