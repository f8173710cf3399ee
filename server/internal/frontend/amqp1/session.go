package amqp1

import (
	"errors"
	"math"
	"sync/atomic"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// session is one session of a connection.
type session struct {
	*broker.Session // nil if the session was refused

	conn      *conn  // immutable
	channel   uint16 // immutable
	handleMax uint32 // immutable

	links   map[uint32]*link // guarded by conn.mu
	replies map[string]*link // the links for direct replies, by tag; guarded by conn.mu
	recent  *link            // the link used last, nil or in links
	ended   bool             // end was sent; everything but the client's end is discarded (A1-SESS-10)

	// The reader writes these.
	nextIncomingID atomic.Uint32
	granted        atomic.Uint64 // the next incoming id and the window as last granted, in the high and the low half
	remoteOutgoing atomic.Uint32 // the client's outgoing window

	window     uint32 // transfers that the client may still send
	publishers int    // links to queues and exchanges
	controls   int    // links to a coordinator or the management node

	confirms     confirms
	transactions transactions
	sending      sending
}

// ending says who ends a link or a session.
type ending uint8

const (
	endedByClient ending = iota
	endedByServer
	endedByLoss // of the connection
)

// session returns the session on a channel.
func (c *conn) session(channel uint16) (*session, error) {
	if c.recent == nil || c.recent.channel != channel {
		c.recent = c.mu.sessions[channel]
	}
	if c.recent != nil {
		return c.recent, nil
	}
	if err := c.checkChannel(channel); err != nil {
		return nil, err
	}
	return nil, wire.Errorf(wire.IllegalState, "channel %d has no session", channel) // A1-SESS-03
}

func (c *conn) checkChannel(channel uint16) error {
	if channel > c.channelMax {
		return wire.Errorf(wire.FramingError, "channel %d is higher than the channel-max of %d", channel, c.channelMax)
	}
	return nil
}

// sessionOn is session for other goroutines. It returns nil if there is none.
func (c *conn) sessionOn(channel uint16) *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.sessions[channel]
}

func (c *conn) begin(channel uint16, begin *wire.Begin) error {
	switch err := c.checkChannel(channel); {
	case err != nil:
		return err
	case c.mu.sessions[channel] != nil:
		return wire.Errorf(wire.IllegalState, "channel %d already has a session", channel)
	case begin.RemoteChannel.Set:
		return wire.Errorf(wire.IllegalState, "begin has a remote-channel, but the server has begun no session")
	}
	if err := c.Client.Memory.Reserve(sessionBytes); err != nil {
		return err
	}
	opened, err := c.Client.OpenSession(channel)
	refused := node.Condition(err)
	s := &session{
		Session: opened, conn: c, channel: channel, links: make(map[uint32]*link),
		handleMax: min(begin.HandleMax.Or(math.MaxUint32), uint32(c.cfg.LinkMax-1)), ended: err != nil,
	}
	s.nextIncomingID.Store(begin.NextOutgoingID)
	s.remoteOutgoing.Store(begin.OutgoingWindow)
	s.sending.limit.Store(uint64(begin.IncomingWindow))
	s.grantWindow()
	c.mu.Lock()
	c.mu.sessions[channel] = s
	c.mu.Unlock()
	if err == nil {
		s.Window.FrameSize = c.peerFrameMax
		s.extendWindow(int64(begin.IncomingWindow))
	} else if refused == nil {
		return err
	}
	c.send(channel, &wire.Begin{
		RemoteChannel: wire.Some(channel), IncomingWindow: s.window, OutgoingWindow: math.MaxUint32, HandleMax: wire.Some(s.handleMax),
	})
	if refused != nil {
		c.Logger().Warn("session refused", "channel", channel, "error", refused)
		c.send(channel, &wire.End{Error: c.shorten(refused)})
	}
	return nil
}

// dropSession frees a channel.
func (c *conn) dropSession(s *session) {
	c.Client.Memory.Release(sessionBytes)
	c.mu.Lock()
	delete(c.mu.sessions, s.channel)
	c.mu.Unlock()
	c.recent = nil
}

// frame handles a frame of the session, whose body has the given size.
func (s *session) frame(body *wire.Body, size int) error {
	c := s.conn
	switch {
	case s.ended && body.Code == wire.CodeEnd:
		c.dropSession(s)
		return nil
	case s.ended:
		return nil
	case body.Code == wire.CodeTransfer: // the frames of each message are staged, and do not allocate
		if err := body.Transfer(&c.transfer); err != nil {
			return s.failFrame(err)
		}
		return s.transfer(&c.transfer, body.Payload)
	case body.Code == wire.CodeDisposition:
		if err := body.Disposition(&c.disposition); err != nil {
			return s.failFrame(err)
		}
		return s.disposition(&c.disposition)
	}
	p, invalid := body.Performative()
	flush := c.tryFlush
	if body.Code == wire.CodeEnd { // its answer follows the outcomes of all publishes
		flush = c.flush
	}
	if err := flush(); err != nil { // the other frames see the effects of staged work
		return err
	}
	if attach, ok := p.(*wire.Attach); ok && (invalid == nil || isInvalidField(invalid) && attach.Identified) {
		c.ExpectsReply = true
		return s.attach(attach, size, invalid)
	}
	if invalid != nil {
		return s.failFrame(invalid)
	}
	switch p := p.(type) {
	case *wire.Flow:
		return s.flow(p)
	case *wire.Detach:
		return s.detach(p)
	case *wire.End:
		if p.Error != nil {
			c.Logger().Warn("client ended a session with an error", "channel", s.channel, "error", p.Error)
		}
		err := s.end(endedByClient, nil)
		c.dropSession(s)
		return err
	}
	return nil
}

func isInvalidField(err error) bool {
	e, ok := errors.AsType[*wire.Error](err)
	return ok && e.Condition == wire.InvalidField
}

// failFrame handles a frame that could not be decoded. An invalid field leaves only the session's state in doubt.
func (s *session) failFrame(err error) error {
	if isInvalidField(err) {
		return s.fail(node.Condition(err))
	}
	return err
}

// fail ends the session with an error.
func (s *session) fail(why *wire.Error) error {
	s.conn.Logger().Warn("ending session", "channel", s.channel, "error", why)
	if err := s.conn.flush(); err != nil {
		return err
	}
	return s.end(endedByServer, why)
}

func (s *session) end(how ending, why *wire.Error) error {
	err := s.release(how)
	s.conn.send(s.channel, &wire.End{Error: s.conn.shorten(why)})
	return err
}

// release frees what the session holds (A1-SESS-09). Staged work must have been flushed.
func (s *session) release(how ending) (err error) {
	c := s.conn
	if s.ended = true; how != endedByLoss {
		err = s.awaitConfirms()
	}
	for _, l := range s.links { // first, so that what returns below does not come back to this session
		l.stop()
	}
	if !c.Stopping() && !c.Config.HandingOver() && !c.RelayInterrupted() { // otherwise the broker returns the deliveries without counting them
		s.rollBack(func(*transaction) bool { return true })
		s.settleAll(func(held queue.Pending) (queue.Outcome, bool) { return s.outcomeAtEnd(held, how), true })
	}
	s.dropTransactions()
	s.Close() // cancels the consumers together with the return of their remaining deliveries
	for _, l := range s.links {
		err = errors.Join(err, l.close(false))
		s.dropLink(l)
	}
	c.Out.AddCall(s.sending.close)
	return err
}

// link returns the link with a handle. If there is none, it ends the session.
func (s *session) link(handle uint32) (*link, error) {
	if s.recent == nil || s.recent.handle != handle {
		s.recent = s.links[handle]
	}
	if s.recent == nil {
		return nil, s.fail(wire.Errorf(wire.UnattachedHandle, "no link is attached with handle %d", handle))
	}
	return s.recent, nil
}

func (s *session) flow(f *wire.Flow) error {
	if !s.setRemoteWindow(f.NextIncomingID.Value, f.IncomingWindow) { // A1-SESS-07
		return s.fail(wire.Errorf(wire.WindowViolation, "next-incoming-id %d is ahead of the transfers that were sent", f.NextIncomingID.Value))
	}
	s.remoteOutgoing.Store(f.OutgoingWindow)
	if !f.Handle.Set {
		if f.Echo {
			s.sendFlow(wire.Flow{})
		}
		return nil
	}
	switch l, err := s.link(f.Handle.Value); {
	case l == nil:
		return err
	case l.stopped.Load():
	case l.consumer != nil:
		if id, _ := f.Properties.Get("txn-id"); id != nil { // A1-TX-11
			return l.fail(wire.Errorf(wire.NotImplemented, "transactional acquisition is not supported; settle the deliveries in the transaction instead"))
		}
		l.consumerFlow(f)
		return l.consumer.resumeRequest()
	default:
		l.publisherFlow(f)
	}
	return nil
}

// grantWindow opens the incoming window, or closes it during an alarm. The next flow tells the client. A closed window still tolerates
// the transfers that it allowed before, since they may be on their way (A1-SESS-05).
func (s *session) grantWindow() {
	var window uint32
	if !s.windowClosed() {
		window = s.conn.cfg.IncomingWindow
		s.window = window
	}
	s.granted.Store(uint64(s.nextIncomingID.Load())<<32 | uint64(window))
}

// sendFlow sends f with the session's state, after renewing the incoming window.
func (s *session) sendFlow(f wire.Flow) {
	s.grantWindow()
	s.conn.Out.AddCall(func(out *output) { s.appendFlow(out, &f) })
}

// countTransfer takes a transfer frame out of the incoming window, and reports whether it fitted.
func (s *session) countTransfer() bool {
	if s.window == 0 {
		return false
	}
	s.nextIncomingID.Add(1)
	if s.window--; s.window <= s.conn.cfg.IncomingWindow/2 && !s.windowClosed() {
		s.sendFlow(wire.Flow{})
	}
	return true
}
