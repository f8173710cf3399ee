package amqp091

import (
	"cmp"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// conn is one connection. It has up to two goroutines: the writer, and the reader, which runs Serve and owns all fields
// unless noted otherwise.
type conn struct {
	*frontend.AMQPConn
	cfg     Config // immutable
	scratch []byte // for a header with a stream offset; owned by the goroutine that writes

	ackRun   frontend.AckRun
	received int // bytes in the buffer after a read, until they are handled
	acks     int // single acks in the current buffer
	step     step
	channels map[uint16]*channel
	recent   *channel // the channel used last, nil or in channels
	open     int      // channels that count against channelMax: those not waiting for close-ok
	login    access.Login
	features features
	rejects  waitingRejects
	parting  parting

	awaitingRoom bool // it is waiting for room in the log
	needsAck     bool // see BeginInput
	holding      bool // the outbox holds notices back
	holdAgain    bool // it did so before the current wait
	framingLost  bool // a frame was malformed, so the start of the next one is unknown
	gotCloseOk   bool // the client has answered our connection.close
	old          bool // the client speaks AMQP 0-8

	closedAt time.Time // when we sent connection.close

	// Negotiated (CONN-11, CONN-12). The reader sets them before the first delivery.
	channelMax int
	frameMax   uint32
	heartbeat  time.Duration

	partial    []*channel      // channels with a message that the current buffer did not complete
	held       int             // bytes that channels hold for incomplete work; see hold
	heldMemory int             // the memory that those bytes take
	returned   int             // bytes of returned messages that wait for their confirms; see sendReturns
	ready      message.Message // reused for each publish
}

// step is a step of the handshake.
type step uint8

const (
	awaitHeader step = iota
	awaitStartOk
	awaitTuneOk
	awaitOpen
	handshakeDone
)

// features are the client's capabilities that change what the server does (CONN-04).
type features struct {
	cancelNotify bool // consumer_cancel_notify
	authClose    bool // authentication_failure_close
	blocked      bool // connection.blocked
	spares       bool // see [amqp.SpareProperty]
	tickets      bool // see [amqp.TransferProperty]
	bridge       bool // see [frontend.Conn.IsBridge]
	replays      bool // see [amqp.ReplayProperty]
	rejectsFirst bool // see rejects.go
}

// Serve speaks AMQP 0-9-1, from the protocol header on. It closes the connection, and returns when both of its goroutines have ended.
func Serve(cfg *Config, front *frontend.AMQPConn) {
	c := &conn{AMQPConn: front, cfg: *cfg, channels: make(map[uint16]*channel), frameMax: initialFrameMax, channelMax: cfg.ChannelMax}
	c.Attach("AMQP 0-9-1", c)
	c.ExpectsReply = true
	err := c.Run()
	if c.Stopping() && !c.parting.begun() {
		err = c.closeForShutdown(err)
	}
	c.Leave()
	c.closeChannels() // ERR-08, ERR-09
	c.endParting()
	if c.Phase == frontend.Running && c.EndingOf(err) == frontend.Idle {
		c.Logger().Warn(frontend.Idle.Text(err), "timeout", c.heartbeat)
		err = frontend.ErrEnd
	}
	written := c.EndOutput(err)
	if c.Phase == frontend.Closed {
		c.Linger(hangUpTimeout, written)
		return
	}
	<-written
	if c.Phase == frontend.Closing && !c.gotCloseOk {
		c.Reset()
	} else {
		c.Close()
	}
}

// initialFrameMax limits frames before tune-ok (WIRE-03).
const initialFrameMax = 8192

// BeginInput implements [frontend.Protocol]. The TCP ack waits for the end of HandleInput, because a reply may carry it.
func (c *conn) BeginInput(needsAck bool) {
	c.received, c.needsAck, c.ExpectsReply = len(c.In.Unread()), needsAck, c.Phase != frontend.Running
}

// HandleInput implements [frontend.Protocol].
func (c *conn) HandleInput() error {
	err := c.afterFrame(nil) // a request may have waited for room in the log
	if err == nil {
		err = c.handleFrames()
	}
	if c.received > 0 {
		c.gatherAcks(c.received - len(c.In.Unread()))
	}
	if replied := c.releaseNotices(); c.needsAck && !replied {
		c.QuickAck()
	}
	c.received, c.needsAck = 0, false
	return err
}

// HandleWakeup implements [frontend.Protocol].
func (c *conn) HandleWakeup() error {
	err := c.afterFrame(c.handleRequests())
	if c.PostponedBytes() == 0 { // a request may have taken long, but a poll of the storage limit is no sign of life
		c.ExtendDeadline()
	}
	return err
}

// FinishInput implements [frontend.Protocol].
func (c *conn) FinishInput() error { return c.afterFrame(c.Out.AwaitDrain()) }

// gatherAcks lets the next read wait for several acks, if the bytes just handled were nothing else.
func (c *conn) gatherAcks(handled int) {
	const ackFrameSize = 21
	if handled != c.acks*ackFrameSize || c.Phase != frontend.Running {
		c.acks = 0
	}
	c.GatherAcks(&c.ackRun, c.acks, ackFrameSize)
	c.acks = 0
}

// holdNotices holds notices in the outbox because a reply will follow. A connection that only publishes and acks gets
// no replies and does not pay for this.
func (c *conn) holdNotices() {
	c.holding = true
	c.Out.Hold(len(c.In.Unread()) == 0 && !c.Postponing())
}

// releaseNotices releases the held notices. It is called when all input is answered or the reader is about to wait. It
// reports whether it had anything to send.
func (c *conn) releaseNotices() (sends bool) {
	if !c.holding {
		return false
	}
	c.holding = false
	sends = c.Out.Release()
	if c.Client != nil {
		c.Client.Handled()
	}
	return sends
}

// handleFrames handles the frames that have been read, and flushes what they staged.
func (c *conn) handleFrames() error {
	if c.step == awaitHeader && c.Phase == frontend.Opening {
		if done, err := c.protocolHeader(); err != nil || !done {
			return err
		}
	}
	for {
		if c.framingLost {
			return c.discardUntilCloseOk()
		}
		in, err := &c.In, error(nil)
		if c.Phase == frontend.Running && c.Postponing() {
			if in, err = c.NextInput(in, c, c.flushStaged); err != nil {
				return c.fail(err)
			}
		}
		f, n, err := amqp.ParseFrame(in.Unread(), c.frameMax)
		if err != nil {
			f, n, err = c.parseLargeHeader(in.Unread(), err)
		}
		if err == nil && n == 0 {
			break
		}
		if err == nil {
			in.Advance(n)
			err = c.frame(f)
		} else {
			c.framingLost = true
		}
		if err = c.afterFrame(err); err != nil {
			return err
		}
	}
	if err := c.afterFrame(c.flushStaged()); err != nil {
		return err
	}
	if err := c.throttlePartial(); err != nil {
		return err
	}
	if err := c.afterFrame(c.keepToRate()); err != nil {
		return err
	}
	if c.Phase == frontend.Running && len(c.partial)+len(c.In.Unread()) > 0 {
		c.ExpectMore()
	}
	var overLimit error
	for _, ch := range c.partial {
		ch.content.keep() // the buffer is about to be reused
		ch.partial = false
		overLimit = cmp.Or(overLimit, c.hold(ch))
	}
	clear(c.partial)
	c.partial, c.ready = c.partial[:0], message.Message{} // ready points into the buffer
	if overLimit != nil {
		if err := c.fail(overLimit); err != nil {
			return err
		}
	}
	c.In.Expect(amqp.FrameSize(c.In.Unread()))
	if c.Phase == frontend.Running {
		c.Recount(&c.In, c.heldMemory+c.PostponedBytes())
	}
	return nil
}

// afterFrame handles err, then pauses the connection if it has exceeded a rate limit or published during an alarm.
func (c *conn) afterFrame(err error) error {
	if err == nil && c.MustPay {
		err = c.keepToRate()
	}
	if err != nil {
		err = c.fail(err)
	}
	if err == nil && c.MustBlock {
		if err = c.awaitAlarms(); err != nil {
			err = c.fail(err)
		}
	}
	return err
}

// flush passes staged work to the broker before another method is executed and answered. Returned messages are sent
// first, even if they cannot be confirmed yet.
func (c *conn) flush() error {
	c.sendReturns()
	c.rejects.stage()
	return c.flushStaged()
}

// flushStaged passes staged work to the broker and closes the channels whose settlements fail.
func (c *conn) flushStaged() error {
	if c.Client == nil {
		return nil
	}
	err := c.Client.Flush()
	if errors.Is(err, wal.ErrFull) {
		err = c.awaitRoom(c.Client.Flush)
	}
	return c.handleSettleErrors(err)
}

// handleSettleErrors closes the channels that settled an unknown delivery tag. It returns any other error.
func (c *conn) handleSettleErrors(err error) error {
	if err == nil {
		return nil
	}
	var failed broker.SettleErrors
	if !errors.As(err, &failed) {
		return asReplyError(err, amqp.BasicPublishID) // a queue of a move has been deleted
	}
	for _, f := range failed {
		if err := c.closeChannel(&channelError{channel: f.Channel, err: replyError(f.Err, amqp.MethodID(f.Request))}); err != nil {
			return err
		}
	}
	return nil
}

// frame handles one frame.
func (c *conn) frame(f amqp.Frame) error {
	if c.Phase == frontend.Closing {
		return c.frameWhileClosing(f)
	}
	if f.Type == amqp.FrameHeartbeat {
		return nil
	}
	if c.rejects.channel != nil {
		if err := c.rejects.before(f); err != nil {
			return err
		}
	}
	if c.parting.begun() {
		return c.frameWhileParting(f)
	}
	if f.Channel == 0 {
		if f.Type != amqp.FrameMethod {
			return amqp.UnexpectedOnChannel(f)
		}
		if c.old {
			f.Payload = fromV08(f.Payload)
		}
		c.holdNotices()
		err := asReplyError(c.method(f.Payload), amqp.PeekMethod(f.Payload))
		c.Out.SendCancels()
		return err
	}
	if c.Phase != frontend.Running {
		return c.closeSilently()
	}
	ch := c.channel(f.Channel)
	if ch == nil {
		return c.openChannel(f)
	}
	if ch.closing {
		return c.frameWhileChannelCloses(ch, f)
	}
	return ch.frame(f)
}

// fail handles an error by closing the affected channel or the connection. It returns an error if reading must stop
// now.
func (c *conn) fail(err error) error {
	if onChannel, ok := errors.AsType[*channelError](err); ok && !onChannel.err.Code.Connection() {
		if err = c.closeChannel(onChannel); err == nil {
			return nil
		}
	}
	if c.Phase == frontend.Closing && c.IsProtocolError(err) {
		return frontend.ErrEnd
	}
	return c.Fail(err)
}

// channelError is an error caused by a method or content on one channel.
type channelError struct {
	channel uint16
	err     *amqp.Error
}

func (e *channelError) Error() string { return e.err.Error() }
func (e *channelError) Unwrap() error { return e.err }
