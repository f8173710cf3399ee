package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Due times are in the broker's time. If that turns out to be ahead of the time of day, a stored delivery time ends too soon, while a stored
// delay is still right. Only the message's header tells them apart, so it is read when the wait ends. The further wait is not logged: like
// the end of any wait, it follows from the time, and a restart finds it again.

const (
	// earlyChecks limits the records that a lane reads in one turn, because the state lock is held meanwhile.
	earlyChecks = 64
	// maxEarlyWait is the longest further wait, in ms. The clock that seems corrected may be the wrong one, and may be set again.
	maxEarlyWait = 10 * 60 * 1000
)

// DeliveryTimes compares the delivery times of stored messages with the time of day.
type DeliveryTimes interface {
	// MayBeEarly reports whether the broker's time is ahead of the time of day.
	MayBeEarly() bool
	// TimeLeft returns the ms until the delivery time of a message whose wait has ended at a broker's time. It is at most 0 if the message
	// has none, was released, or cannot be read.
	TimeLeft(lsn segment.LSN, endedAt int64) int64
}

// holdEarly makes woken messages wait again if their delivery time has not come, and returns the others.
func (ws *Waits) holdEarly(l *lane, woken []index.Woken, now int64) []index.Woken {
	times := ws.q.agenda.DeliveryTimes
	if len(woken) == 0 || times == nil || !times.MayBeEarly() {
		return woken
	}
	due := woken[:0]
	for i, w := range woken {
		if i >= earlyChecks { // the next turn wakes it again
			l.Hold(w.Position)
			continue
		}
		var left int64
		if w.Wait.Kind() == segment.WaitScheduled && !ws.released[w.LSN] {
			left = times.TimeLeft(w.LSN, w.Wait.Until())
		}
		if left > 0 {
			l.Postpone(w, now+min(left, maxEarlyWait))
		} else {
			due = append(due, w)
		}
	}
	return due
}

// noteReleased keeps holdEarly from overruling an operator.
func (ws *Waits) noteReleased(lsn segment.LSN) {
	if times := ws.q.agenda.DeliveryTimes; times == nil || !times.MayBeEarly() {
		return
	}
	if ws.released == nil {
		ws.released = make(map[segment.LSN]bool)
	}
	ws.released[lsn] = true
}
