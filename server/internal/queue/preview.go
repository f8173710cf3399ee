package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Preview shows a dry run what the length limits and last values of a queue depend on. The state lock is held.
type Preview struct{ Of *Queue }

// Previewed is a message of a [Preview].
type Previewed struct {
	LSN    segment.LSN
	Key    Key // its last-value key; at most NoKey if it has none
	Size   uint32
	Level  byte
	Spared bool // the length limits ignore it
}

func (p Preview) describe(l *lane, e *index.Entry) Previewed {
	m := Previewed{LSN: e.LSN, Size: e.Size, Level: l.Level()}
	m.Spared = (e.Wait.Retried() || e.Wait.Kind() == segment.WaitParked) && p.Of.sparesRetried()
	if p.Of.keys.hasLastValues() {
		m.Key = p.Of.keys.of(l.entry(e))
	}
	return m
}

// Ready returns some ready messages from a record on, in log order.
func (p Preview) Ready(from segment.LSN) (found []Previewed, _ error) {
	for !p.Of.deleted && len(found) < scanBatch {
		l, e, _ := p.Of.lanes.seek(from, readyStates)
		if l == nil {
			break
		}
		found, from = append(found, p.describe(l, &e)), e.LSN+1
	}
	return found, p.Of.Err()
}

// Find returns a message in any state.
func (p Preview) Find(lsn segment.LSN) (Previewed, bool) {
	if !p.Of.deleted {
		if l, e, _ := p.Of.lanes.lookup(lsn); l != nil {
			return p.describe(l, &e), true
		}
	}
	return Previewed{}, false
}

// Level returns the priority level that a new message would get.
func (p Preview) Level(m *Message) byte {
	return levelOf(m, p.Of.rules.MinPriority, p.Of.rules.MaxPriority, p.Of.normalPriority())
}

// Deliver gives a message to a consumer, and reports whether one could take it.
func (r *Room) Deliver(a Arrival) bool {
	places := r.taker(a)
	if places != nil {
		*places--
	}
	return places != nil
}

// Grow changes the load that counts towards the length limits. It may be negative.
func (r *Room) Grow(by Load) { r.staying = r.staying.Plus(by) }

// Overflows reports whether the queue would drop a message.
func (r *Room) Overflows() bool {
	return !r.rules.Rejects && !r.rules.Allows(r.staying.Messages, r.staying.Bytes)
}
