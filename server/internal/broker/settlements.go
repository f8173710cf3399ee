package broker

import (
	"cmp"
	"slices"
	"unsafe"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// settlements holds the acks and other outcomes that a connection has read, until a flush applies them under one lock. The connection's
// reader owns it.
type settlements struct {
	conn      *Connection
	staged    []stagedSettle
	safe      []stagedSettle // staged by SettleSafely
	reserving []*Session     // sessions whose safe settlements are in the batch, and take effect with it
}

// sessionSettlements records whether a session is in its connection's settlements.
type sessionSettlements struct{ staged, reserved bool }

type stagedSettle struct {
	session   *Session
	tag       queue.Tag
	multiple  bool
	lenient   bool // an unknown tag is ignored
	keysFreed bool // see settlements.freeKeys
	outcome   queue.Outcome
	request   uint32
}

// Settle stages the outcome of a delivery for the next Flush or FlushSettles. request identifies it in a [SettleError].
func (s *Session) Settle(request uint32, tag queue.Tag, multiple bool, o queue.Outcome) {
	s.settling.staged = true
	st := &s.connection.settlements
	st.staged = append(st.staged, stagedSettle{session: s, tag: tag, multiple: multiple, outcome: o, request: request})
}

// SettleIfPending is [Session.Settle] for one delivery, which is ignored if the session does not hold it.
func (s *Session) SettleIfPending(tag queue.Tag, o queue.Outcome) {
	st := &s.connection.settlements
	st.staged = append(st.staged, stagedSettle{session: s, tag: tag, outcome: o, lenient: true})
}

// SettleSafely is Settle for an outcome that the broker confirms as final. Unlike other settlements, it is in the log by the time it is
// confirmed. It ignores a delivery that the session does not hold.
func (s *Session) SettleSafely(tag queue.Tag, o queue.Outcome) {
	s.Confirms.number()
	st := &s.connection.settlements
	st.safe = append(st.safe, stagedSettle{session: s, tag: tag, outcome: o})
}

// HasSettles reports whether the channel has staged settlements. The caller must flush them before it publishes: one may fail and close
// the channel, and then no later command may take effect (ERR-04).
func (s *Session) HasSettles() bool { return s.settling.staged }

func (st *settlements) pending() bool { return len(st.staged)+len(st.safe)+len(st.reserving) > 0 }

func (st *settlements) hasStaged() bool { return len(st.staged) > 0 }

// FlushSettles applies the staged settlements.
func (c *Connection) FlushSettles() error {
	if len(c.settlements.staged) == 0 && len(c.settlements.reserving) == 0 {
		return nil
	}
	c.vhost.LockQueues()
	if c.batch.Count() == 0 { // else they wait for the log
		c.settlements.commitSafeLocked()
	}
	err := c.settlements.applyLocked(0)
	c.vhost.unlockAndSend(c.vhost.broker.Now(), true)
	return err
}

// SettleError is a settlement of a delivery that the channel does not hold (ACK-02).
type SettleError struct {
	Channel uint16
	Request uint32 // as given to Settle
	Err     *refusal.Error
}

// SettleErrors are the settlements that failed in one flush, at most one a channel.
type SettleErrors []SettleError

// Error implements error.
func (e SettleErrors) Error() string { return e[0].Err.Error() }

func (e SettleErrors) has(channel uint16) bool {
	return slices.ContainsFunc(e, func(s SettleError) bool { return s.Channel == channel })
}

// settlesAtOnce is how many deliveries are settled before others get the state lock: one method can name millions.
const settlesAtOnce = 16 << 10

// applyLocked applies the staged settlements in order. If one fails, its channel is about to close, so its later ones are dropped. now is
// the time of the batch just stored, at which its messages have not expired, or 0.
func (st *settlements) applyLocked(now int64) error {
	var failed SettleErrors
	for _, s := range st.staged {
		s.session.settling.staged = false
		if failed.has(s.session.Number) {
			continue
		}
		if err := s.session.settleLocked(&s, now); err != nil && !s.lenient {
			failed = append(failed, SettleError{
				s.session.Number, s.request, refusal.Errorf(refusal.Precondition, "unknown delivery tag %d", s.tag),
			})
		}
	}
	clear(st.staged)
	st.staged = st.staged[:0]
	st.conn.Outlet.releaseAckedLocked()
	if failed != nil {
		return failed
	}
	return nil
}

func (s *Session) settleLocked(staged *stagedSettle, now int64) error {
	if s.tx != nil {
		return s.Session.Reserve(staged.tag, staged.multiple, staged.outcome)
	}
	if !staged.multiple {
		return s.Session.Settle(staged.tag, false, staged.outcome)
	}
	upTo, err := s.Session.UpTo(staged.tag)
	for err == nil && s.Session.SettleUpTo(upTo, staged.outcome, settlesAtOnce) {
		vh := s.connection.vhost
		vh.UnlockAndDispatchAt(cmp.Or(now, vh.broker.Now()))
		vh.LockQueues()
	}
	return err
}

// logSafe reserves the safe settlements and adds them to the batch, after all messages.
func (st *settlements) logSafe() {
	c := st.conn
	if len(st.safe) == 0 {
		return
	}
	c.vhost.LockQueues()
	for _, one := range st.safe {
		if one.session.Session.Reserve(one.tag, false, one.outcome) == nil && !one.session.settling.reserved {
			one.session.settling.reserved = true
			st.reserving = append(st.reserving, one.session)
		}
	}
	c.vhost.UnlockAndDispatch()
	clear(st.safe)
	st.safe = st.safe[:0]
	for _, s := range st.reserving {
		s.freeReservedKeys(&c.batch)
		s.logReserved(&c.batch)
		if c.batch.Count() > 0 {
			s.Confirms.awaitSync(c.batch.Count())
		}
	}
}

// commitSafeLocked applies the safe settlements once the log has them. The state lock is held.
func (st *settlements) commitSafeLocked() {
	for i, s := range st.reserving {
		s.Session.Commit()
		s.settling.reserved, st.reserving[i] = false, nil
	}
	st.reserving = st.reserving[:0]
}

// rollBackSafe makes the deliveries of safe settlements outstanding again, because the log has refused their batch.
func (st *settlements) rollBackSafe() {
	for _, s := range st.reserving {
		s.Unreserve()
		s.settling.reserved = false
	}
	st.reserving = nil
}

// freeKeys tells the batch which deduplication keys the newly staged settlements free, because they take effect only after the batch.
// Otherwise a job's next run would be dropped as a duplicate of the run that has just been acked.
func (st *settlements) freeKeys() {
	c := st.conn
	if !c.batch.WantsFreedKeys() {
		return
	}
	c.vhost.LockQueues()
	defer c.vhost.UnlockQuiet()
	for i := len(st.staged) - 1; i >= 0 && !st.staged[i].keysFreed; i-- {
		s := &st.staged[i]
		if s.keysFreed = true; s.session.tx == nil {
			s.session.KeysFreedBy(s.tag, s.multiple, s.outcome, c.batch.FreeKey)
		}
	}
}

// BatchMemory returns the bytes that the reader keeps for staging publishes and settlements.
func (c *Connection) BatchMemory() int {
	return c.batch.Memory() + cap(c.settlements.staged)*int(unsafe.Sizeof(stagedSettle{}))
}

// FreeBatch frees the memory that [Connection.BatchMemory] counts, unless something is staged.
func (c *Connection) FreeBatch() {
	if c.batch.Count() == 0 && len(c.settlements.staged) == 0 {
		c.batch, c.settlements.staged = state.Batch{}, nil
		c.batch.Begin(c.host)
	}
}

// SettleNow settles deliveries immediately. Unlike Settle, any goroutine may call it: the writer is the first to know that a delivery needs
// no acknowledgement.
func (c *Connection) SettleNow(s *Session, tags []queue.Tag, o queue.Outcome) {
	c.vhost.LockQueues()
	defer c.vhost.UnlockAndDispatch()
	for _, tag := range tags {
		_ = s.Session.Settle(tag, false, o) // it may have been requeued
	}
}
