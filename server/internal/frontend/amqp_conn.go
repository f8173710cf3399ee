package frontend

import (
	"cmp"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// AMQPConn is the part of a connection that all versions of AMQP share: the read loop, the idle timeout and the closing handshake.
type AMQPConn struct {
	Conn
	Listener access.Listener // the kind of port; immutable
	Out      Writer
	Requests Requests

	// Owned by the reader.
	In    Input
	Phase Phase
	Now   int64 // when the input was read, in ms; one clock reading serves the whole buffer
	// ExpectsReply is set for a frame that gets a reply. The kernel delays TCP acks after a reply, so the next read needs a quick one.
	ExpectsReply bool
	MustPay      bool // the rate limits must be checked before the next frame
	MustBlock    bool // the client has published during an alarm, and must wait before the next frame (CONN-20)

	protocol               Protocol
	nagle                  NagleWatch
	idleTimeout, idleSlack time.Duration
}

// Phase is a stage in the life of an AMQP connection.
type Phase uint8

// The phases, in order.
const (
	Opening Phase = iota
	Running
	Closing // the broker has sent a close; only the client's reply matters
	Closed  // the broker has answered the client's close
)

// Protocol is one version of AMQP on an [AMQPConn]. The loop calls it for each read, never for each frame, and passes its errors to
// [AMQPConn.Fail].
type Protocol interface {
	Handler
	Encoder

	// BeginInput is called when input has arrived. needsAck says that the client may be waiting for a TCP ack.
	BeginInput(needsAck bool)
	// HandleInput handles all complete frames.
	HandleInput() error
	// HandleWakeup is called when the reader was woken without input. It checks for stalls.
	HandleWakeup() error
	// FinishInput is called before a running connection reads again.
	FinishInput() error

	// IsProtocolError reports whether err is already worded for the client.
	IsProtocolError(err error) bool
	// Explain returns the protocol's error for an ending, or nil to send no close. It may use the text of err only for [Refused].
	Explain(e Ending, err error) error
	// SendClose ends all sessions and sends the error that Explain has returned. It returns how long to wait for the reply, or 0.
	SendClose(why error) time.Duration
}

// Attach gives the connection to the protocol that its header asks for. name is shown to operators.
func (c *AMQPConn) Attach(name string, p Protocol) {
	c.facts.Protocol, c.protocol = name, p
	c.Out.Init(&c.Conn, p)
	c.Config.Group.mu.Lock() // for Group.Handlers
	defer c.Config.Group.mu.Unlock()
	c.handler = p
}

// Run handles the buffered input, and then reads and handles more until the connection ends. It returns the cause.
func (c *AMQPConn) Run() error {
	for received, err := true, c.protocol.HandleInput(); ; received, err = c.readOnce() {
		if err == nil && c.Phase == Running {
			err = c.protocol.FinishInput()
		}
		if err = c.Fail(err); err != nil {
			return err
		}
		if received {
			c.ExtendDeadline()
		}
	}
}

// readOnce waits for input or a wake-up, and handles it.
func (c *AMQPConn) readOnce() (received bool, err error) {
	switch err = c.In.Fill(&c.Conn); {
	case err == nil:
		return true, c.handleRead()
	case errors.Is(err, ErrWoken):
		if err := c.protocol.HandleWakeup(); err != nil || c.PostponedBytes() == 0 {
			return false, err
		}
		c.Now = c.Config.Now()
		return false, c.protocol.HandleInput()
	case !c.protocol.IsProtocolError(err) && c.endInput(): // the postponed frames still take effect
		return false, cmp.Or(c.protocol.HandleInput(), err)
	}
	return false, err
}

func (c *AMQPConn) handleRead() error {
	c.Now = c.Config.Now()
	needsAck := c.nagle.NeedsAck(&c.Conn, c.Now) || c.ExpectsReply
	c.ExpectsReply = false
	c.protocol.BeginInput(needsAck)
	if c.Phase == Running {
		if c.Throttle(len(c.In.Unread()), c.Now) {
			c.Now = c.Config.Now()
		}
		if err := c.Fail(c.Requests.Handle()); err != nil {
			return err
		}
	}
	return c.protocol.HandleInput()
}

// BeginInput is the default of [Protocol.BeginInput].
func (c *AMQPConn) BeginInput(needsAck bool) {
	if needsAck {
		c.QuickAck()
	}
}

// Resumed is the default of [Handler.Resumed]. Nothing was read during the wait, so that time does not count as silence (CONN-18).
func (c *AMQPConn) Resumed() error {
	c.Now = c.Config.Now()
	c.ExtendDeadline()
	if c.facts.Blocked.Load() && c.Config.Alarms.Active() != 0 && c.HungUp() {
		c.Logger().Info("client disconnected while blocked")
		return ErrEnd
	}
	return nil
}

// Opened ends the handshake. From now on the client may be silent for idleTimeout, or forever if that is not positive. It gets up to slack
// more, because setting a deadline costs about as much as reading a small message.
func (c *AMQPConn) Opened(idleTimeout, slack time.Duration) {
	c.Phase, c.idleTimeout, c.idleSlack = Running, idleTimeout, slack
	c.SetReadDeadline(time.Time{})
	c.ExtendDeadline()
}

// ExtendDeadline restarts the idle timeout.
func (c *AMQPConn) ExtendDeadline() {
	if c.Phase != Running || c.idleTimeout <= 0 {
		return
	}
	if earliest := time.Now().Add(c.idleTimeout); c.deadline.Before(earliest) {
		c.SetReadDeadline(earliest.Add(c.idleSlack))
	}
}

// Deliver implements [broker.Sink].
func (c *AMQPConn) Deliver(ds []queue.Delivery) { c.Out.Deliver(ds) }

// SendLater implements [broker.Sender].
func (c *AMQPConn) SendLater() { c.Out.SendLater() }

// SendNow implements [broker.Sender].
func (c *AMQPConn) SendNow(syncer bool) { c.Out.SendNow(syncer) }

// AfterFrame keeps the staged work small, and pauses a publisher that is over a limit.
func (c *AMQPConn) AfterFrame(flush func() error) error {
	if c.Client.Full() || c.MustBlock {
		if err := flush(); err != nil {
			return err
		}
	}
	return c.PauseIfDue(flush)
}

// PauseIfDue waits as MustPay and MustBlock demand, and clears them.
func (c *AMQPConn) PauseIfDue(flush func() error) error {
	if c.MustPay {
		c.MustPay = false
		if err := c.KeepRateToEnd(flush); err != nil {
			return err
		}
	}
	if c.MustBlock {
		c.MustBlock = false
		return c.AwaitAlarms()
	}
	return nil
}

// WithRoom repeats an append until the log has room for it.
func (c *AMQPConn) WithRoom(store func() error) error {
	err := store()
	if errors.Is(err, wal.ErrFull) {
		c.MustBlock = true
		return c.AwaitRoom(store)
	}
	return err
}
