package history

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// These methods serve a caller that skips the records which cannot concern one message.

// Skipped notes that the caller has skipped records on purpose. The next snapshot is applied, as after [Topology.Missed], but deletes no
// queue: the caller reads the deletions that matter to it, and only those records say when and by whom.
func (t *Topology) Skipped() {
	if !t.missed {
		t.missed, t.skipped = true, true
	}
}

// AwaitsSnapshot reports whether records are missing, so that only the next snapshot can tell which queues were deleted.
func (t *Topology) AwaitsSnapshot() bool { return t.missed && !t.skipped }

// AddConsumer applies a consumer record out of order. It ignores other records, and malformed ones.
func (t *Topology) AddConsumer(r segment.Record, when time.Time) {
	if r.Kind() != segment.KindConsumer {
		return
	}
	if table, err := amqp.RawTable(r.Payload()).Decode(); err == nil {
		t.consumers[r.LSN()] = readConsumer(&schema.Fields{Table: table}, Moment{r.LSN(), when})
	}
}

// ForgetConsumers frees the memory of all consumers so far, for a caller that does not ask for them.
func (t *Topology) ForgetConsumers() { clear(t.consumers) }

// Delivery reports whether a queue may have delivered the message, and from when on it can. due is zero unless the message is scheduled.
func (s *Story) Delivery(id segment.QueueID) (handedOut bool, due time.Time) {
	entered := s.entered(id, len(s.events))
	for i := range s.events {
		e := &s.events[i]
		if e.Queue != id || e.LSN < entered {
			continue
		}
		handedOut, due = handedOut || e.What == HandedOut, time.Time{}
		if e.What == Scheduled {
			due = e.Until
		}
	}
	return handedOut, due
}

// Undecided returns the prepared transactions that have acknowledged the message and have no outcome yet.
func (s *Story) Undecided() (ids []schema.BranchID) {
	for _, a := range s.accepted {
		if a.by != (schema.BranchID{}) && s.holds(a.queue) && !slices.Contains(ids, a.by) {
			ids = append(ids, a.by)
		}
	}
	return ids
}
