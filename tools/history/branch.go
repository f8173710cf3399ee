package history

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// TransactionKind is what users call the records of prepared transactions. The log stores them as publishes to a hidden queue, so
// [KindOf] cannot recognize them: see [Topology.IsBranchRecord].
const TransactionKind = "transaction"

// HoldsBranches reports whether the queue is the hidden one for prepared transactions. Its records are not published messages.
func (q *Queue) HoldsBranches() bool { return q.Keeps == schema.BranchPurpose }

// IsBranchRecord reports whether a publish to the given queues is a record of a prepared transaction. The queue decides, because a
// client can publish the same bytes. The bytes decide only if the log no longer knows the queue.
func (t *Topology) IsBranchRecord(r segment.Record, queues []segment.QueueID) bool {
	if len(queues) != 1 || r.Kind() != segment.KindPublish {
		return false
	}
	if q := t.Queue(queues[0]); q != nil {
		return q.HoldsBranches()
	}
	p, err := r.Publish()
	if err != nil {
		return false
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	if len(exchange) > 0 {
		return false
	}
	b, err := ReadBranchRecord(r)
	return err == nil && string(key) == b.Kind.String()
}

// BranchRecord is a step of a prepared transaction. Its Kind is 0 in a void record, which means nothing.
type BranchRecord struct{ schema.BranchRecord }

// ReadBranchRecord decodes a record for which [Topology.IsBranchRecord] is true. The result borrows from it.
func ReadBranchRecord(r segment.Record) (b BranchRecord, err error) {
	p, err := r.Publish()
	if err != nil || len(p.Body) == 0 {
		return b, err
	}
	err = b.Decode(p.Body, uint64(r.LSN()))
	return b, err
}

// IsHeld reports whether the record wraps a message.
func (b *BranchRecord) IsHeld() bool { return b.Kind == schema.BranchHeld }

// IsOutcome reports whether the record is a commit or a rollback.
func (b *BranchRecord) IsOutcome() bool {
	return b.Kind == schema.BranchCommitted || b.Kind == schema.BranchRolledBack
}

// Message returns the held message, with the flags and queues that its copy gets at the commit.
func (b *BranchRecord) Message() (p segment.Publish, flags segment.Flags, queues []segment.QueueID) {
	for _, id := range b.Queues {
		queues = append(queues, segment.QueueID(id))
	}
	return segment.Publish{Keys: b.Keys, Header: b.Header, Body: b.Body}, segment.Flags(b.Flags), queues
}

// ExplainHeld is [Topology.Explain] for the message that record r holds.
func (t *Topology) ExplainHeld(r segment.Record, b *BranchRecord) (router.Explanation[*Queue], error) {
	p, flags, _ := b.Message()
	return t.routeStored(r.VHost(), amqp.Keys(p.Keys).Exchange(), &p, flags, r.Time())
}

// branch follows the transactions that acknowledge the story's message. A commit needs no event, because its batch has the ack.
func (s *Story) branch(e Event, r segment.Record) error {
	b, err := ReadBranchRecord(r)
	if err != nil {
		return err
	}
	for _, a := range b.Accepted {
		if id := segment.QueueID(a.Queue); segment.LSN(a.Record) == s.lsn && s.holds(id) {
			s.accepted = append(s.accepted, acceptance{b.ID, id})
			e.Transaction = b.ID.Text()
			s.addEvent(e, PreparedAck, id)
		}
	}
	for i := range s.accepted {
		if a := &s.accepted[i]; b.IsOutcome() && a.by == b.ID && s.holds(a.queue) {
			if a.by, e.Transaction = (schema.BranchID{}), b.ID.Text(); b.Kind == schema.BranchRolledBack {
				s.addEvent(e, AckRolledBack, a.queue)
			}
		}
	}
	return nil
}

// acceptance is a prepared acknowledgement. by is zero once the transaction has ended.
type acceptance struct {
	by    schema.BranchID
	queue segment.QueueID
}
