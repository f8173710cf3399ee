package history

import (
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Wait is what a settle record with the reason wait says about its messages.
type Wait struct {
	What    Happening // Scheduled, Retrying, Parked or Released
	Until   time.Time // with Scheduled and Retrying
	Retries int       // the steps of x-retry-delays that are used up, this one included; 0 after a requeue
}

// WaitOf interprets a settle record with the reason wait. An operator's release is logged as a wait that has already ended.
func WaitOf(r segment.Record, s *segment.Settle) Wait {
	w := Wait{What: Retrying, Retries: int(s.Wait.Attempts())}
	if s.Mark != 0 { // the new delivery counts of a requeued message
		w.Retries = 0
	}
	switch {
	case s.Wait.Kind() == segment.WaitParked:
		w.What = Parked
		return w
	case s.Mark != 0:
	case s.Consumer == 0 && s.Wait.Until() <= r.Time():
		return Wait{What: Released}
	case s.Wait.Kind() == segment.WaitScheduled:
		w.What = Scheduled
	}
	w.Until = time.UnixMilli(s.Wait.Until()).UTC()
	return w
}

// schedule notes that the message has entered a queue before it is due, in ms. Only queues for consumers hold it back.
func (s *Story) schedule(e Event, due int64, id segment.QueueID, t *Topology) {
	if q := t.Queue(id); due <= e.Time.UnixMilli() || q != nil && (q.Stream || q.Keeps != "") {
		return
	}
	e.Until = time.UnixMilli(due).UTC()
	s.addEvent(e, Scheduled, id)
}

// isScheduled reports whether the message is not yet due in a queue at the given time.
func (s *Story) isScheduled(id segment.QueueID, at time.Time) bool {
	for i := len(s.events) - 1; i >= 0; i-- {
		if e := &s.events[i]; e.Queue == id {
			return e.What == Scheduled && at.Before(e.Until)
		}
	}
	return false
}
