package amqp091

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// conn is one connection. It has up to two goroutines: the writer, and the reader, which runs Serve and owns all fields
// unless noted otherwise.
type conn struct {
	*frontend.AMQPConn
	cfg      Config // immutable
	scratch  []byte // for a header with a stream offset; owned by the goroutine that writes
	requests frontend.Requests

	nagle    frontend.NagleWatch
	ackRun   frontend.AckRun
	acks     int // single acks in the current buffer
	state    state
	channels map[uint16]*channel
	recent   *channel // the channel used last, nil or in channels
	now      int64    // when the current buffer was read, in ms; one clock reading serves the whole buffer
	open     int      // channels that count against channelMax: those not waiting for close-ok
	login    access.Login
	features features
	rejects  waitingRejects

	mustBlock    bool // it published during an alarm, and must wait before the next frame (CONN-20)
	mustPay      bool // it must check the rate limits before the next frame
	awaitingRoom bool // it is waiting for room in the log
	expectsReply bool // it has just sent a method that gets a reply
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

	deadline   time.Time       // the read deadline last set by extendDeadline
	partial    []*channel      // channels with a message that the current buffer did not complete
	held       int             // bytes that channels hold for incomplete work; see hold
	heldMemory int             // the memory that those bytes take
	returned   int             // bytes of returned messages that wait for their confirms; see sendReturns
	ready      message.Message // reused for each publish
}

// state is a stage in the life of a connection.
type state uint8

const (
	awaitHeader state = iota
	awaitStartOk
	awaitTuneOk
	awaitOpen
	running
	closing // connection.close was sent; only close-ok matters
	ended
)

// features are the client's capabilities that change what the server does (CONN-04).
type features struct {
	cancelNotify bool // consumer_cancel_notify
	authClose    bool // authentication_failure_close
	blocked      bool // connection.blocked
	tickets      bool // see [amqp.TransferProperty]
	rejectsFirst bool // see rejects.go
}

// Serve speaks AMQP 0-9-1, from the protocol header on. It closes the connection, and returns when both of its goroutines have ended.
func Serve(cfg *Config, front *frontend.AMQPConn) {
	c := &conn{AMQPConn: front, cfg: *cfg, channels: make(map[uint16]*channel), frameMax: initialFrameMax, channelMax: cfg.ChannelMax, expectsReply: true}
	c.Attach("AMQP 0-9-1", c)
	err := c.handleInput()
	c.releaseNotices()
	if err == nil {
		err = c.read()
	}
	if c.Stopping() {
		err = c.closeForShutdown(err)
	}
	c.end(err)
	c.LimitWrites(frontend.LastWriteTimeout) // the outbox still holds the last close or close-ok
	written := c.Out.Close()
	if c.state == ended {
		c.Linger(hangUpTimeout, written)
		return
	}
	if <-written; c.state == closing && !c.gotCloseOk {
		c.Reset()
	} else {
		c.Close()
	}
}

const (
	// initialFrameMax limits frames before tune-ok (WIRE-03).
	initialFrameMax = 8192
	// minFrameMax is the smallest frame_max that a client may request (CONN-12).
	minFrameMax = amqp.MinFrameMax
)

// read reads and handles frames, in any state, until the connection ends.
func (c *conn) read() error {
	for {
		err, polled, delaysAcks := c.In.Fill(&c.Conn), false, false
		switch {
		case err == nil:
			c.now = c.Config.Now()
			delaysAcks, c.expectsReply = c.nagle.NeedsAck(&c.Conn, c.now) || c.expectsReply, c.state != running
			if c.state == running && c.Throttle(len(c.In.Unread()), c.now) {
				c.restartClock()
			}
			bytes := len(c.In.Unread())
			if err = c.afterFrame(c.requests.Handle()); err == nil {
				err = c.handleInput()
			}
			c.gatherAcks(bytes - len(c.In.Unread()))
		case errors.Is(err, frontend.ErrWoken):
			if err = c.afterFrame(c.handleRequests()); err == nil && c.PostponedBytes() > 0 {
				c.now = c.Config.Now()
				err = c.handleInput()
				polled = true
			}
		default:
			if forced, ok := errors.AsType[*amqp.Error](err); ok {
				err = c.closeConnection(forced)
			} else if c.EndInput() {
				err = cmp.Or(c.handleInput(), err)
			}
		}
		if answered := c.releaseNotices(); delaysAcks && !answered { // an answer carries the ack
			c.QuickAck()
		}
		if err == nil && c.state == running {
			err = c.afterFrame(c.Out.AwaitDrain(&c.Conn))
		}
		if err != nil {
			return err
		}
		if !polled || c.deadline.IsZero() { // a poll of the storage limit is no sign of life
			c.extendDeadline()
		}
	}
}

// gatherAcks lets the next read wait for several acks, if the bytes just handled were nothing else.
func (c *conn) gatherAcks(handled int) {
	const ackFrameSize = 21
	if handled != c.acks*ackFrameSize || c.state != running {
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

// handleInput handles the frames that have been read, and flushes what they staged.
func (c *conn) handleInput() error {
	for {
		if c.state == awaitHeader {
			done, err := c.protocolHeader()
			if err != nil || !done {
				return err
			}
			continue
		}
		if c.framingLost {
			return c.discardUntilCloseOk()
		}
		in, err := &c.In, error(nil)
		if c.state == running && c.Postponing() {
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
	if c.state == running && len(c.partial)+len(c.In.Unread()) > 0 {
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
	if c.state == running {
		c.Recount(&c.In, c.heldMemory+c.PostponedBytes())
	}
	return nil
}

// afterFrame handles err, then pauses the connection if it has exceeded a rate limit or published during an alarm.
func (c *conn) afterFrame(err error) error {
	if err == nil && c.mustPay {
		err = c.keepToRate()
	}
	if err != nil {
		err = c.fail(err)
	}
	if err == nil && c.mustBlock {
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
	if c.state == closing {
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
	if c.state != running {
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
	var onChannel *channelError
	if errors.As(err, &onChannel) && !onChannel.err.Code.Connection() {
		if err = c.closeChannel(onChannel); err == nil {
			return nil
		}
	}
	var protocol *amqp.Error
	switch {
	case errors.As(err, &protocol):
	case frontend.IsEnd(err) || c.state == closing:
		return err
	case errors.Is(err, broker.ErrNotLeader) || c.Config.HandingOver(): // the next leader may succeed
		protocol = shutdown
	case errors.Is(err, wal.ErrFull):
		protocol = amqp.Errorf(amqp.ResourceError, 0, "the broker's disk is full; the operation was not stored")
	default:
		c.Logger().Error("closing connection after an internal error", "error", err)
		protocol = amqp.Errorf(amqp.InternalError, 0, "%s", err)
	}
	return c.closeConnection(protocol)
}

// channelError is an error caused by a method or content on one channel.
type channelError struct {
	channel uint16
	err     *amqp.Error
}

func (e *channelError) Error() string { return e.err.Error() }
func (e *channelError) Unwrap() error { return e.err }

// closeConnection sends connection.close and starts waiting for close-ok (ERR-07).
func (c *conn) closeConnection(e *amqp.Error) error {
	if c.state == closing {
		return frontend.ErrEnd
	}
	level := slog.LevelWarn
	if e == shutdown { // not an error
		level = slog.LevelInfo
	}
	c.Logger().Log(context.Background(), level, "closing connection", "error", e.ReplyText())
	if c.Client != nil {
		_ = c.flush() // earlier commands take effect (ERR-05); their errors no longer matter
	}
	blind := e.Code == amqp.ConnectionForced && c.publishesWithoutConfirms()
	c.closeChannels() // other clients should not wait for a close-ok that may never come
	c.Out.SendNotices()
	c.send(0, c.forVersion(e.ConnectionClose()))
	c.state = closing
	if blind { // RabbitMQ does this to all clients when it stops
		return frontend.ErrEnd
	}
	wait := closeOkTimeout
	if c.heartbeat > 0 {
		wait = min(wait, c.heartbeat)
	}
	if c.BeginClose(); c.Stopping() {
		wait = frontend.LingerTimeout
	}
	c.closedAt = time.Now()
	c.SetReadDeadline(c.closedAt.Add(wait))
	return nil
}

// closeOkTimeout is how long to wait for close-ok (ERR-07).
const closeOkTimeout = 30 * time.Second

// The encoded replies to connection.close.
var (
	closeOkFrame    = amqp.AppendMethod(nil, 0, &amqp.ConnectionCloseOk{})
	closeOkFrameV08 = amqp.AppendMethod(nil, 0, methodV08{&amqp.ConnectionCloseOk{}})
)

// discardUntilCloseOk discards input after framing is lost, until the input ends with close-ok. Closing the socket
// earlier could make the peer miss our connection.close.
func (c *conn) discardUntilCloseOk() error {
	unread := c.In.Unread()
	c.gotCloseOk = bytes.HasSuffix(unread, closeOkFrame) || c.old && bytes.HasSuffix(unread, closeOkFrameV08)
	if c.gotCloseOk || len(unread) > 2*len(closeOkFrame) && c.ignoresClose() {
		return frontend.ErrEnd
	}
	c.In.Advance(max(0, len(unread)-len(closeOkFrame)+1))
	return nil
}

func (c *conn) frameWhileClosing(f amqp.Frame) error {
	if f.Channel != 0 && c.ignoresClose() {
		return frontend.ErrEnd
	}
	if f.Type != amqp.FrameMethod || f.Channel != 0 {
		return nil
	}
	if c.old {
		f.Payload = fromV08(f.Payload)
	}
	switch amqp.PeekMethod(f.Payload) {
	case amqp.ConnectionCloseID:
		c.send(0, c.forVersion(&amqp.ConnectionCloseOk{}))
	case amqp.ConnectionCloseOkID:
		c.gotCloseOk = true
		return frontend.ErrEnd
	}
	return nil
}

// extendDeadline gives the peer two and a half heartbeat intervals to send its next byte, or unlimited time without
// heartbeats (CONN-17). Setting a deadline costs about as much as reading a small message, so it is done at most once
// per half interval.
func (c *conn) extendDeadline() {
	if c.state != running || c.heartbeat == 0 {
		return
	}
	if deadline := time.Now().Add(c.heartbeat * 5 / 2); deadline.Sub(c.deadline) > c.heartbeat/2 {
		c.deadline = deadline
		c.SetReadDeadline(deadline)
	}
}

// end releases the connection's resources (ERR-08, ERR-09).
func (c *conn) end(err error) {
	c.Leave()
	c.closeChannels()
	var timeout net.Error
	switch {
	case c.state == running && errors.As(err, &timeout) && timeout.Timeout(): // RabbitMQ's wording, which operators search for
		c.Logger().Warn("missed heartbeats from client", "timeout", c.heartbeat)
	case c.state != closing || !errors.Is(err, io.EOF):
		c.LogEnd(err)
	}
}

// closeChannels ends all channels and deletes the connection's exclusive queues.
func (c *conn) closeChannels() {
	if c.Client == nil {
		return
	}
	if err := c.flush(); err != nil && !errors.Is(err, broker.ErrNotLeader) {
		c.Logger().Error("the connection's last operations were not stored", "error", err)
	}
	for number, ch := range c.channels {
		if !ch.closing {
			ch.release()
		}
		c.dropChannel(number)
	}
	c.Client.Close()
}
