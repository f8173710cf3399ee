package amqp1

import (
	"slices"
	"sync/atomic"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// link is one link of a session. Once the attach is answered, exactly one of publisher and consumer is set, unless it was refused.
type link struct {
	// Immutable.
	session        *session
	handle         uint32
	name           string
	address        string
	settleMode     wire.SenderSettleMode
	maxMessageSize uint64
	publisher      *publisher // the client sends
	consumer       *consumer  // the client receives

	// count is the delivery-count, and limit the one at which the credit is used up. The reader writes both, except that the writer counts
	// for a consumer.
	count, limit atomic.Uint32
	// stopped is set when the link begins to end. Frames for it are ignored until the client's detach (A1-LINK-13).
	stopped atomic.Bool

	closed   bool // its node has been released
	reserved frontend.Reservation
}

// credit returns how many more messages the link's sender may send.
func (l *link) credit() uint32 { return uint32(max(0, int32(l.limit.Load()-l.count.Load()))) }

// attach handles an attach whose frame has the given size. invalid is the error of a field that could not be decoded.
func (s *session) attach(a *wire.Attach, size int, invalid error) error {
	c := s.conn
	switch {
	case a.Handle > s.handleMax: // A1-SESS-11
		return s.fail(wire.Errorf(wire.FramingError, "handle %d is higher than the handle-max of %d", a.Handle, s.handleMax))
	case s.links[a.Handle] != nil:
		return s.fail(wire.Errorf(wire.HandleInUse, "handle %d is in use", a.Handle))
	}
	answer := &wire.Attach{ // a refusal must not repeat a mode that is invalid
		Name: a.Name, Handle: a.Handle, Role: !a.Role,
		SenderSettleMode: min(a.SenderSettleMode, wire.Mixed), ReceiverSettleMode: min(a.ReceiverSettleMode, wire.Second),
	}
	if a.Role == wire.Receiver {
		answer.InitialDeliveryCount = wire.Some[uint32](0)
	}
	refusal := *answer
	if !c.fits(&refusal) {
		return s.fail(errAttachTooLarge)
	}
	l := &link{session: s, handle: a.Handle, name: a.Name}
	if err := c.Reserve(&l.reserved, linkBytes+len(a.Name)); err != nil { // a refused link stays until the client detaches it
		return s.fail(node.Condition(err))
	}
	err := invalid
	if err == nil {
		err = l.open(a, answer, size)
	}
	if err != nil {
		l.stop()
		_ = l.close(false) // the first error is the one to report
	}
	c.mu.Lock()
	s.links[l.handle] = l
	c.mu.Unlock()
	why := node.Condition(err)
	if why == nil {
		return err
	}
	c.Logger().Warn("link refused", "channel", s.channel, "link", l.name, "error", why)
	c.send(s.channel, &refusal) // A1-LINK-04
	c.send(s.channel, &wire.Detach{Handle: l.handle, Closed: true, Error: c.shorten(why)})
	return nil
}

var (
	errAttachTooLarge = wire.Errorf(wire.FrameSizeTooSmall, "the answer to the attach does not fit the client's max-frame-size")
	errNoRecovery     = wire.Errorf(wire.NotImplemented, "link recovery is not supported")
)

// open connects the link to its node, and sends the answer unless it returns an error.
func (l *link) open(a, answer *wire.Attach, size int) error {
	if len(a.Unsettled) > 0 || a.IncompleteUnsettled { // A1-LINK-15
		return errNoRecovery
	}
	if err := l.session.conn.Reserve(&l.reserved, decodedFactor*size); err != nil {
		return err
	}
	if a.Role == wire.Sender {
		return l.openPublisher(a, answer)
	}
	return l.openConsumer(a, answer)
}

// offer returns the capabilities among those that the client desires.
func offer(a *wire.Attach, capabilities ...wire.Symbol) []wire.Symbol {
	return slices.DeleteFunc(capabilities, func(c wire.Symbol) bool { return !slices.Contains(a.DesiredCapabilities, c) })
}

func (s *session) dropLink(l *link) {
	s.conn.Client.Memory.Release(int(l.reserved))
	s.conn.mu.Lock()
	delete(s.links, l.handle)
	s.conn.mu.Unlock()
	s.recent = nil
}

// detach handles the client's detach.
func (s *session) detach(d *wire.Detach) error {
	l, err := s.link(d.Handle)
	if l == nil {
		return err
	}
	if d.Error != nil {
		s.conn.Logger().Warn("client detached a link with an error", "channel", s.channel, "link", l.name, "error", d.Error)
	}
	if !l.stopped.Load() {
		err = l.end(d.Closed, d.Closed, nil)
	}
	s.dropLink(l)
	return err
}

// fail detaches the link with an error.
func (l *link) fail(why *wire.Error) error {
	c := l.session.conn
	if l.stopped.Load() {
		return nil
	}
	c.Logger().Warn("detaching link", "channel", l.session.channel, "link", l.name, "error", why)
	return l.end(true, false, why)
}

// end ends the link and sends a detach. unsubscribe says that a durable subscription ends with it.
func (l *link) end(closed, unsubscribe bool, why *wire.Error) error {
	s, flush := l.session, l.session.conn.tryFlush
	if l.publisher != nil && l.publisher.target != nil { // the detach follows the outcomes of its publishes
		flush = s.conn.flush
	}
	if err := flush(); err != nil {
		return err
	}
	l.stop()
	if p := l.publisher; p != nil && p.unconfirmed.Load() > 0 {
		if err := s.awaitConfirms(); err != nil {
			return err
		}
	}
	s.rollBack(func(t *transaction) bool { return t.coordinator == l })
	if l.consumer != nil && l.consumer.Consumer != nil { // A1-LINK-11
		s.settleAll(func(held queue.Pending) (queue.Outcome, bool) {
			o := queue.Untouched // the consumer is not at fault if the broker detaches it
			if why == nil {
				o = s.outcomeAtEnd(held, endedByClient)
			}
			return o, held.Consumer == l.consumer.Consumer
		})
	}
	if err := l.close(unsubscribe); why == nil {
		if why = node.Condition(err); why == nil && err != nil {
			return err
		}
	}
	s.conn.send(s.channel, &wire.Detach{Handle: l.handle, Closed: closed, Error: s.conn.shorten(why)})
	return nil
}

// stop makes the link take and get no more messages.
func (l *link) stop() {
	switch {
	case l.stopped.Swap(true):
	case l.publisher != nil:
		l.stopPublisher()
	case l.consumer != nil:
		l.stopConsumer()
	}
}

// close releases the node of a link that has been stopped.
func (l *link) close(unsubscribe bool) (err error) {
	l.cancel()
	switch {
	case l.closed:
	case l.publisher != nil && l.publisher.target != nil:
		l.publisher.target.Close()
	case l.consumer != nil && l.consumer.source != nil:
		err = l.consumer.source.Close(unsubscribe)
	}
	l.closed = true
	return err
}
