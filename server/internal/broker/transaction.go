package broker

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// transaction holds a channel's uncommitted publishes. Its settlements are reserved in the queue.Session. A commit is one batch of the
// log, so it is atomic across queues and crashes. The connection's reader owns it.
type transaction struct {
	batch      state.Batch
	replies    []*message.Message // direct replies, which are never stored (REPLY-03)
	replyBytes int
	mandatory  []int              // the places in the batch of the mandatory messages that have queues
	stranded   []*message.Message // those of the last commit whose queues had all been deleted
	unroutable map[string]uint64  // how many messages reach no queue, by their keys
	written    written
	checksRoom bool // each publish gets an answer, so a full queue can refuse it before the commit
	logged     bool // the batch has the reserved settlements: a commit has been refused by a full disk
}

// stage keeps a message until the commit.
func (tx *transaction) stage(h *state.Host, p *message.Message, r *state.Route) {
	tx.batch.HeldSince(p, p.Time)
	tx.batch.Publish(h, p, r)
	if p.Mandatory && r.Reached() {
		tx.mandatory = append(tx.mandatory, tx.batch.Messages()-1)
	}
}

// noteUnroutable counts a message that reaches no queue. It remembers no more keys than [VHost.Unroutable] does.
func (tx *transaction) noteUnroutable(p *message.Message) {
	if tx.unroutable == nil {
		tx.unroutable = make(map[string]uint64)
	}
	if len(tx.unroutable) < unroutableKept || tx.unroutable[string(p.Keys)] > 0 {
		tx.unroutable[string(p.Keys)]++
	}
}

// noteStrandedLocked finds the mandatory messages that the commit has brought to no queue. The state lock has been held since the append.
func (tx *transaction) noteStrandedLocked() {
	for _, place := range tx.mandatory {
		if tx.batch.StrandedLocked(place) {
			m, _ := message.Stored(tx.batch.Record(place)) // this batch has built the record
			tx.stranded = append(tx.stranded, m.Clone())
		}
	}
}

// TakeStranded returns the mandatory messages of the last commit whose queues had all been deleted. The caller returns them to the
// publisher (PUB-04).
func (s *Session) TakeStranded() (stranded []*message.Message) {
	stranded, s.tx.stranded = s.tx.stranded, nil
	return stranded
}

// reply keeps a direct reply until the commit.
func (tx *transaction) reply(p *message.Message) {
	tx.replies = append(tx.replies, p.Clone())
	tx.replyBytes += len(p.Keys) + len(p.Header.Raw) + int(p.Header.BodySize)
}

func (tx *transaction) reset() {
	const keepBytes = 8 << 10 // a connection may have thousands of idle channels
	tx.batch.Reset()
	if tx.batch.Memory() > keepBytes {
		tx.batch = state.Batch{}
	}
	tx.replies, tx.replyBytes, tx.mandatory, tx.unroutable, tx.logged = nil, 0, nil, nil, false
	tx.written.reset()
}

// Uncommitted estimates the memory of the open transaction's publishes, in bytes.
func (s *Session) Uncommitted() int {
	if s.tx == nil {
		return 0
	}
	return s.tx.memory()
}

func (tx *transaction) memory() int {
	const each = 128 // of a message, besides its record
	size := each * (tx.batch.Messages() + len(tx.replies))
	if tx.batch.Messages() > 0 {
		size += tx.batch.Len() + tx.batch.IndexBytes()
	}
	const perKey = 640 // the longest keys, and their entry
	return size + tx.written.size() + tx.replyBytes + perKey*len(tx.unroutable)
}

func (s *Session) resetTx() {
	s.tx.reset()
	s.shown.uncommitted.Store(0)
}

// SelectTx switches the channel to transactions (TX-01). Errors are *refusal.Error.
func (s *Session) SelectTx() error {
	if s.Confirms.isEnabled() {
		return refusal.Errorf(refusal.Precondition, "cannot switch from confirm to tx mode")
	}
	if s.tx == nil {
		s.tx = &transaction{}
		s.shown.transactional.Store(true)
	}
	return nil
}

// Transactional reports whether SelectTx was called.
func (s *Session) Transactional() bool { return s.tx != nil }

// ErrTransactionOverflows refuses a commit for which a queue has no room. Its text is RabbitMQ's. It must not be modified.
var ErrTransactionOverflows = &refusal.Error{Cause: refusal.Precondition, Text: "partial tx completion"}

// Commit applies the channel's publishes and settlements since the last commit atomically, and returns once they are safe. The
// connection must have been flushed. After [wal.ErrFull] nothing has taken effect, and Commit may be called again.
func (s *Session) Commit() error {
	c, tx := s.connection, s.tx
	if err := tx.written.recheck(c); err != nil {
		s.Rollback()
		return err
	}
	if !tx.logged && tx.batch.Messages() > 0 {
		tx.batch.Redirect(c.host)
		s.freeReservedKeys(&tx.batch)
	}
	if !tx.logged && tx.batch.Refused(c.host) { // TX-04: nothing of it is applied
		s.Rollback()
		return ErrTransactionOverflows
	}
	before := c.vhost.broker.log.Last()
	if err := s.commit(); err != nil {
		if tx.logged = errors.Is(err, wal.ErrFull); !tx.logged {
			s.resetTx()
		}
		return err
	}
	for keys, messages := range tx.unroutable {
		c.vhost.unroutables.note(amqp.Keys(keys), messages, c.vhost.broker.Now(), before)
	}
	for _, p := range tx.replies {
		c.replies.send(c.vhost, p)
	}
	c.replies.flush()
	s.resetTx()
	return nil
}

// commit appends the transaction to the log and applies it to the queues.
func (s *Session) commit() error {
	c, tx := s.connection, s.tx
	if !tx.logged {
		tx.batch.Vital = tx.batch.Count() == 0 // settlements alone make room
		s.logReserved(&tx.batch)
	}
	if tx.batch.Count() == 0 {
		c.vhost.LockQueues()
		s.Session.CommitTransaction()
		c.vhost.UnlockAndDispatch()
		return nil
	}
	now := c.vhost.broker.Now()
	tx.batch.Stamp(now)
	stored, err := tx.batch.Commit(c.vhost.broker.publishLog, c.host)
	if err != nil {
		return err
	}
	tx.noteStrandedLocked()
	c.endRationsLocked() // as Flush does
	s.Session.CommitTransaction()
	c.vhost.UnlockAndDispatchAt(now) // at the batch's time, none of its messages has expired (TTL-04)
	if tx.batch.Messages() > 0 {
		c.Throttle.countBatch(tx.batch.Len(), true, c.vhost.broker.Now())
	}
	// commit-ok is a promise like a confirm, for settlements too: it relies on the sync of the batch.
	return c.vhost.broker.term.AwaitSafe(stored.Last)
}

// logReserved puts the reserved settlements into a batch. They cannot change before it is in the log: only this channel can settle
// them.
func (s *Session) logReserved(batch *state.Batch) {
	type left struct {
		queue *queue.Queue
		by    *queue.ConsumerRef
		what  queue.Settlement
	}
	ranges := make(map[left][]segment.Range)
	var order []left
	vh := s.connection.vhost
	now, nameless := vh.broker.Now(), batch.Vital && vh.broker.log.NearReserve() // a consumer's name serves only the history
	vh.LockQueues()
	defer vh.UnlockQuiet()
	s.Session.Reserved(func(q *queue.Queue, by *queue.ConsumerRef, what queue.Settlement, lsn segment.LSN) {
		l := left{q, by, what}
		if nameless {
			l.by = nil
		}
		if ranges[l] == nil {
			order = append(order, l)
		}
		ranges[l] = append(ranges[l], segment.Range{From: lsn, To: lsn})
	})
	for _, l := range order {
		head := segment.SettleHead{Time: now, Queue: l.queue.ID, Reason: l.what.Reason, Mark: l.what.Mark, Wait: l.what.Wait}
		batch.Settled(s.connection.host, head, l.by, ranges[l])
	}
}

// Rollback discards the publishes and settlements since the last commit. Deliveries stay with the client (TX-02).
func (s *Session) Rollback() {
	s.resetTx()
	s.Unreserve()
}

// freeReservedKeys is [settlements.freeKeys] for the session's reserved settlements.
func (s *Session) freeReservedKeys(batch *state.Batch) {
	if batch.WantsFreedKeys() {
		s.connection.vhost.LockQueues()
		defer s.connection.vhost.UnlockQuiet()
		s.KeysFreedByCommit(batch.FreeKey)
	}
}

// Unreserve makes the deliveries with reserved settlements outstanding again. Call it to give up after CommitTransaction has failed.
func (s *Session) Unreserve() {
	s.connection.vhost.LockQueues()
	defer s.connection.vhost.UnlockQuiet()
	s.Session.Rollback()
}

// batch returns the batch that takes the session's publishes.
func (s *Session) batch() *state.Batch {
	if s.tx != nil {
		return &s.tx.batch
	}
	return &s.connection.batch
}
