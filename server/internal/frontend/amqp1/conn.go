package amqp1

import (
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// conn is one connection.
type conn struct {
	*frontend.AMQPConn
	server   *Server      // immutable
	cfg      Config       // immutable
	unqueued atomic.Int64 // bytes of direct replies and management responses in the outbox

	// mu guards what other goroutines read: the sessions and their links. Only the reader changes them, so it reads without the lock.
	mu struct {
		sync.Mutex
		sessions map[uint16]*session
	}

	// Negotiated. The reader sets them before the first session.
	frameMax, peerFrameMax uint32
	channelMax             uint16

	step   step
	login  access.Login
	nodes  *node.Client
	recent *session // the session used last, nil or in sessions

	confirming []*session // have publishes that the next flush confirms
	deferred   *deferral  // nil unless the log has refused the staged publishes
	settles    int        // staged
	publishers int        // links
	partial    int        // links with an incomplete message
	held       int        // bytes in incomplete messages and open transactions
	inAlarm    int        // bytes published since an alarm began

	storageFull bool // max-stored-bytes withholds the publishers' credit
	overLimit   int  // bytes published since

	// The reader's scratch.
	inbound     message.AMQP1
	transfer    wire.Transfer
	disposition wire.Disposition
	sections    wire.Sections
	ready       message.Message
	pending     []queue.Pending

	// The writer's scratch.
	outbound message.AMQP1
	head     []byte
}

// step is a step of the handshake.
type step uint8

const (
	awaitSASLHeader step = iota
	awaitSASLInit
	awaitSASLResponse
	awaitHeader
	awaitOpen
	handshakeDone
)

const (
	// initialFrameMax limits frames before open (A1-FRAME-03).
	initialFrameMax = 8192
	// largestFrame limits the frames that are sent, whatever the client takes.
	largestFrame = 1 << 20
)

// HandleInput implements [frontend.Protocol].
func (c *conn) HandleInput() error {
	for {
		if c.step == awaitSASLHeader || c.step == awaitHeader {
			if done, err := c.protocolHeader(); err != nil || !done {
				return err
			}
		}
		f, n, err := wire.ParseFrame(c.In.Unread(), c.frameMax)
		if err == nil && n == 0 {
			c.In.Expect(uint64(wire.FrameSize(c.In.Unread())))
			return nil
		}
		if err == nil {
			c.In.Advance(n)
			err = c.frame(f)
		}
		if err == nil && c.Phase == frontend.Running {
			err = c.afterFrame()
		}
		if err != nil {
			if err = c.Fail(err); err != nil {
				return err
			}
			if n == 0 { // the start of the next frame is unknown
				return frontend.ErrEnd
			}
		}
	}
}

// afterFrame keeps the staged work small, and pauses a publisher that is over a limit.
func (c *conn) afterFrame() error {
	if c.Client.Full() || c.settles >= settlesAtOnce {
		if err := c.tryFlush(); err != nil {
			return err
		}
	}
	return c.PauseIfDue(c.flush)
}

// FinishInput implements [frontend.Protocol].
func (c *conn) FinishInput() error {
	if err := c.tryFlush(); err != nil {
		return err
	}
	c.ready, c.sections, c.transfer, c.disposition = message.Message{}, wire.Sections{}, wire.Transfer{}, wire.Disposition{} // they point into the buffer
	c.Client.Handled()
	if err := c.KeepRateToEnd(c.flush); err != nil {
		return err
	}
	if err := c.checkAlarms(); err != nil {
		return err
	}
	if err := c.checkStorage(); err != nil {
		return err
	}
	if err := c.Out.AwaitDrain(); err != nil {
		return err
	}
	if c.partial+len(c.In.Unread()) > 0 {
		c.ExpectMore()
	}
	c.Recount(&c.In, 0)
	return c.Requests.Handle()
}

// frame handles one frame.
func (c *conn) frame(f wire.Frame) error {
	if (f.Type == wire.FrameSASL) != (c.step < awaitHeader) {
		return wire.Errorf(wire.FramingError, "a frame of type %d is not expected here", f.Type)
	}
	if len(f.Body) == 0 {
		return nil
	}
	body, err := wire.ParseBody(f.Body)
	switch {
	case c.Phase == frontend.Closing && body.Code == wire.CodeClose:
		return frontend.ErrEnd
	case c.Phase == frontend.Closing:
		return nil
	case err != nil:
		return err
	case c.Phase != frontend.Running || body.Code < wire.CodeAttach || body.Code > wire.CodeEnd:
		return c.connectionFrame(f, &body)
	}
	s, err := c.session(f.Channel)
	if err != nil {
		return err
	}
	return s.frame(&body, len(f.Body))
}

// connectionFrame handles a frame that belongs to no session.
func (c *conn) connectionFrame(f wire.Frame, body *wire.Body) error {
	p, err := body.Performative()
	if err != nil {
		return err
	}
	c.ExpectsReply = true
	switch p := p.(type) {
	case *wire.SASLInit:
		if c.step == awaitSASLInit {
			return c.saslInit(p)
		}
	case *wire.SASLResponse:
		if c.step == awaitSASLResponse {
			return c.authenticate(p.Response)
		}
	case *wire.Open:
		if c.step == awaitOpen {
			return c.open(p, len(f.Body))
		}
	case *wire.Begin:
		if c.Phase == frontend.Running {
			return c.begin(f.Channel, p)
		}
	case *wire.Close:
		if c.Phase == frontend.Running {
			return c.closedByClient(p)
		}
	}
	return wire.Errorf(wire.IllegalState, "%s is not expected here", body.Code)
}

// send adds a frame to the outbox.
func (c *conn) send(channel uint16, p wire.Performative) {
	c.Out.Add(func(dst []byte) []byte { return wire.AppendFrame(dst, channel, p) })
}
