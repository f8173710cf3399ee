package history

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Stay is the time that a message spends in one queue.
type Stay struct {
	Queue   segment.QueueID
	Message segment.LSN
	// Entered is the record that put the message into the queue: its own, or a restore.
	Entered   segment.LSN
	Transient bool
	// Compacted is set if Entered is older than the complete history.
	Compacted bool
	// Undelivered is set if the horizons show that a durable queue has not delivered the message.
	Undelivered bool
}

// KnowsEnd reports whether the log would have the settle record that ended a stay, if there was one. A settle record is always true, so ask
// only about a stay without one. If the result is true, the message is still in its queue, or it left with the queue's deletion or a
// restart. If it is false, the outcome is unknown:
//
//   - The message would not outlast a restart, and entered before all settlements were logged. Older releases left those out, and so does
//     a broker whose disk is completely full.
//   - The message did not outlast a crash, which may also have lost its ack.
//   - Compaction may have dropped the record. It keeps a settlement only while the queue exists and the message's record names it.
//
// Ask after the last record that you read, because a later record can withdraw the promise. The last settle records of a queue may follow
// its deletion, up to the next start.
func (t *Topology) KnowsEnd(s Stay) bool {
	q := t.queues[s.Queue]
	if s.Queue.IsFormer() || s.Compacted && (q == nil || !q.Exists()) {
		return false
	}
	if q != nil && q.Durable && (!s.Transient || t.KeepsTransient(s.Queue, s.Message)) {
		return true
	}
	if t.settled == 0 || s.Entered < t.settled {
		return false
	}
	next, _ := slices.BinarySearchFunc(t.starts, s.Entered, func(have start, lsn segment.LSN) int { return cmp.Compare(have.lsn, lsn) })
	if next == len(t.starts) || q != nil && !q.Exists() && q.Deleted.LSN < t.starts[next].lsn {
		return true
	}
	return t.starts[next].clean || s.Undelivered
}

// start is a start of the broker.
type start struct {
	lsn   segment.LSN
	clean bool // the log had been closed
}

// Unknown counts the messages that may have left the queue without a record: see [Topology.KnowsEnd].
func (h *Held) Unknown(t *Topology) (n uint64) {
	for lsn := range each(&h.lsns) {
		stay := Stay{Queue: h.ID, Message: lsn, Entered: lsn, Transient: h.IsTransient(lsn)}
		if h.lately.Contains(uint64(lsn)) {
			stay.Entered = h.latelyFrom
		}
		if !t.KnowsEnd(stay) {
			n++
		}
	}
	return n
}

// IsTransient reports whether a message need not survive a restart. A malformed one counts as transient.
func IsTransient(r segment.Record) bool {
	publish, err := r.Publish()
	if err != nil || r.Flags()&segment.FlagTransient != 0 {
		return true
	}
	header, err := amqp.ParseHeader(publish.Header)
	return err != nil || header.DeliveryMode != amqp.Persistent
}
