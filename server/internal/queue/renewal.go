package queue

import "github.com/millrace-mq/millrace/segment"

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
