package broker

import (
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Session is one channel of a connection. The embedded queue.Session holds its consumers and unacked deliveries.
type Session struct {
	*queue.Session

	connection *Connection

	// Prefetch is the limit of consumers that are started from now on (QOS-02). Written by the connection's reader only.
	Prefetch atomic.Int32
	// ClosedByClient is set by the connection's reader before Close, if the client has asked for that.
	ClosedByClient bool
	// For operators.
	published struct{ messages, returned, dropped atomic.Uint64 } // written by publishCounts
	shown     struct {
		transactional atomic.Bool
		uncommitted   atomic.Int32 // publishes
	}

	// The parts: see the package comment.
	Confirms SessionConfirms
	Replies  Replies
	XA       XA

	// Owned by the connection's reader.
	tx                 *transaction // nil outside a transaction
	lender             *lender      // nil unless a consumer has asked for origins
	settling           sessionSettlements
	droppedAnnotations bool // Annotate has logged a warning

	// Skips, unless nil, keeps a publish out of the queues for which it returns true. The reader owns it, and calls it without a lock.
	Skips func(*queue.Queue) bool
	// AllOrNone keeps the next publishes out of all their queues if a full one refuses them. The reader owns it.
	AllOrNone bool
}

// OpenSession adds a channel to the connection. Errors are *refusal.Error.
func (c *Connection) OpenSession(number uint16) (*Session, error) {
	if err := c.vhost.broker.enterSession(c); err != nil {
		return nil, err
	}
	s := &Session{connection: c, Session: queue.NewSession(number, &c.Outlet)}
	s.Confirms.session, s.Replies.session, s.XA.session = s, s, s
	s.Session.User, s.Session.Protocol = &c.user.User, c.protocol
	if c.user.Relay != nil {
		s.Session.Interrupted = c.RelayInterrupted
	}
	c.vhost.LockQueues()
	c.sessions = append(c.sessions, s)
	if c.windsDown() { // it gets no job before the next review
		s.WindDown(queue.WindDown{}, c.vhost.broker.Now())
	}
	c.vhost.UnlockQuiet()
	s.emitOpened()
	return s, nil
}

// SelectConfirms switches the channel to confirm mode (CONF-01). Errors are *refusal.Error.
func (s *Session) SelectConfirms() error {
	if s.tx != nil {
		return refusal.Errorf(refusal.Precondition, "cannot switch from tx to confirm mode")
	}
	s.Confirms.setEnabled(true)
	return nil
}

// Close ends the channel (ERR-05). It cancels the consumers, requeues unacked deliveries and stops the confirms. Staged work must have
// been flushed.
func (s *Session) Close() {
	c := s.connection
	s.XA.leave()
	c.publishing.Load().leave(s)
	c.AwaitLastConfirms()
	s.Confirms.close()

	outcome := queue.Abandoned
	if s.ClosedByClient {
		outcome = queue.Closed
	}
	outcome = c.vhost.broker.unlessInterrupted(outcome, c.user.Relay)
	c.vhost.LockQueues()
	consumers := len(s.Consumers())
	c.vhost.emitCancelled(nil, s.Consumers())
	for s.Session.CloseSome(outcome, settlesAtOnce) {
		c.vhost.UnlockAndDispatch()
		c.vhost.LockQueues()
	}
	s.Replies.closeLocked()
	i := slices.Index(c.sessions, s)
	if i >= 0 {
		c.sessions = slices.Delete(c.sessions, i, i+1)
		c.Outlet.countUnackedLocked()
	}
	c.vhost.UnlockAndDispatch()
	if s.lender != nil { // only now: a publish that does not find the channel relies on its deliveries having returned
		c.vhost.broker.lenders.remove(s.lender)
	}
	if i >= 0 {
		c.vhost.broker.connected.leaveSession(c)
		s.emitClosed(consumers)
	}
	c.vhost.DeleteOrphans()
}

// unlessInterrupted returns o, or Interrupted if the broker is stopping or handing over, or the consumer's relay is interrupted.
// None of these is a failure of the consumer. relay may be nil.
func (b *Broker) unlessInterrupted(o queue.Outcome, relay Relay) queue.Outcome {
	if b.stopping.Load() || b.HandingOver() || relay != nil && relay.Interrupted() {
		return queue.Interrupted
	}
	return o
}

// SetLimit sets the prefetch limit that all consumers of the channel share (QOS-03).
func (s *Session) SetLimit(limit int) {
	s.connection.vhost.LockQueues()
	s.Session.SetLimit(limit)
	s.connection.vhost.UnlockAndDispatch()
}

// Recover returns all unsettled deliveries to their queues (ACK-06). done is called before they are
// delivered again.
func (s *Session) Recover(done func()) {
	vh := s.connection.vhost
	vh.LockQueues()
	for upTo := s.Session.Last(); s.Session.RecoverUpTo(upTo, settlesAtOnce); {
		vh.UnlockAndDispatch()
		vh.LockQueues()
	}
	done()
	vh.UnlockAndDispatch()
}
