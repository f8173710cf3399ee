package amqp010

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// conn is one connection.
type conn struct {
	*frontend.AMQPConn
	cfg      Config        // immutable
	drained  chan struct{} // signals the end of a message.flush; immutable
	draining atomic.Bool   // a message.flush has not ended yet

	// mu guards the sessions, by channel. Only the reader changes the map, so it reads without the lock.
	mu struct {
		sync.Mutex
		sessions map[uint16]*session
	}

	assembler  wire.Assembler
	step       step
	login      access.Login
	heartbeat  time.Duration
	sessionMax int
	names      map[string]struct{} // of the sessions that are attached
	recent     *session            // the session used last, nil or in sessions

	dropped bool // the log has not taken a batch, so no session can go on
	checked bool // no part of an incomplete command has arrived since the last check for stalls

	executed []*session      // have commands that the next flush passes on for completion
	refilled []*subscription // get credit back with the next flush
	settles  int             // staged
	held     int             // bytes in open transactions
	reserved int             // bytes of client memory for incomplete commands that are large

	// The reader's scratch.
	inbound  message.AMQP010
	transfer wire.MessageTransfer
	ready    message.Message
	body     [1][]byte
	runs     []run

	// The writer's scratch.
	outbound message.AMQP010
}

// step is a step of the handshake.
type step uint8

const (
	awaitStartOK step = iota
	awaitSecureOK
	awaitTuneOK
	awaitOpen
	handshakeDone
)

// Serve speaks AMQP 0-10, from the protocol header on. It closes the connection, and returns when both of its goroutines have ended.
func Serve(cfg *Config, front *frontend.AMQPConn) {
	c := &conn{AMQPConn: front, cfg: *cfg, drained: make(chan struct{}, 1), names: make(map[string]struct{})}
	c.mu.sessions = make(map[uint16]*session)
	c.Attach("AMQP 0-10", c)
	c.start()
	err := c.Run()
	c.release()
	c.HangUp(err)
}

// HandleInput implements [frontend.Protocol].
func (c *conn) HandleInput() error {
	for {
		in, err := &c.In, error(nil)
		if c.Phase == frontend.Running && c.Postponing() {
			if in, err = c.NextInput(in, c, c.flush); err != nil {
				return err
			}
		}
		a, n, err := c.assembler.Next(in.Unread())
		if err != nil {
			return &closeError{code: wire.CloseFramingError, text: err.Error(), final: true}
		}
		if n == 0 {
			c.In.Expect(uint64(wire.FrameSize(c.In.Unread())))
			return nil
		}
		in.Advance(n)
		if a != nil {
			err = c.assembly(a)
		} else {
			c.checked = false
		}
		if err == nil && c.Phase == frontend.Running {
			err = c.afterFrame()
		}
		if err != nil {
			if err = c.Fail(err); err != nil {
				return err
			}
		}
	}
}

// assembly handles a complete control or command.
func (c *conn) assembly(a *wire.Assembly) error {
	if a.Type == wire.SegmentControl {
		return c.control(a)
	}
	switch s := c.session(a.Channel); {
	case c.Phase == frontend.Closing:
		return nil
	case s == nil:
		return framingError("%v on channel %d, which has no session", a.Code(), a.Channel)
	case s.ended:
		return nil
	default:
		return s.command(a)
	}
}

// control handles a control of the connection or of a session.
func (c *conn) control(a *wire.Assembly) error {
	if a.TooLarge {
		return framingError("%v is larger than %d bytes", a.Code(), c.assembler.MaxSegmentSize)
	}
	m, _, err := a.Decode()
	switch {
	case c.Phase == frontend.Closing:
		return c.controlWhileClosing(m)
	case err != nil:
		return framingError("%v", err)
	case c.Phase == frontend.Running && m.Code().Class() == wire.CodeSessionAttach.Class():
		return c.sessionControl(a.Channel, m)
	}
	return c.connectionControl(m)
}

// afterFrame keeps the staged work small, and pauses a publisher that is over a limit.
func (c *conn) afterFrame() error {
	if c.Client.Full() || c.MustBlock {
		if err := c.flush(); err != nil {
			return err
		}
	}
	if err := c.reservePending(); err != nil {
		return err
	}
	return c.PauseIfDue(c.flush)
}

// FinishInput implements [frontend.Protocol].
func (c *conn) FinishInput() error {
	if err := c.flush(); err != nil {
		return err
	}
	c.ready, c.body[0] = message.Message{}, nil // they point into the buffer
	c.Client.Handled()
	if err := c.KeepRateToEnd(c.flush); err != nil {
		return err
	}
	if err := c.Requests.Handle(); err != nil {
		return err
	}
	if err := c.afterFrame(); err != nil { // a flush may have waited for room
		return err
	}
	pending := c.assembler.Pending()
	if pending+len(c.In.Unread()) > 0 {
		c.ExpectMore()
	}
	c.Recount(&c.In, c.held+c.PostponedBytes()+max(pending-c.reserved, 0))
	return c.Out.AwaitDrain()
}

// flush passes the staged work to the broker. If the log has no room, it waits.
func (c *conn) flush() error {
	c.settles = 0
	err := c.Client.Flush()
	if errors.Is(err, wal.ErrFull) {
		c.flushSettles() // they may be what makes room
		err = c.awaitRoom(c.Client.Flush)
	}
	if err != nil {
		c.dropped = true
		return err
	}
	c.refill()
	c.passOnExecuted()
	return nil
}

// framer returns what frames the output of a channel.
func (c *conn) framer(channel uint16) wire.Framer {
	return wire.Framer{Channel: channel, MaxFrameSize: int(c.Facts().FrameMax)}
}

// send adds a control to the outbox.
func (c *conn) send(channel uint16, m wire.Method) {
	c.ExpectsReply = true
	c.Out.Add(func(dst []byte) []byte { return c.framer(channel).Append(dst, m) })
}
