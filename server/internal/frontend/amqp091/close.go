package amqp091

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// hangUpTimeout is how long a client may take to close the socket after we send close-ok (ERR-08).
const hangUpTimeout = 30 * time.Second

// inFlightGrace is how long after our connection.close the client's data may still be in flight. A client that sends for
// longer is not reading, and would assume that the data we discard was received.
const inFlightGrace = time.Second

// IsProtocolError implements [frontend.Protocol].
func (c *conn) IsProtocolError(err error) bool {
	_, ok := errors.AsType[*amqp.Error](err)
	return ok
}

// Explain implements [frontend.Protocol]. A silent client gets no close (CONN-17), and closeForShutdown reads once more before it sends one.
func (c *conn) Explain(e frontend.Ending, err error) error {
	if e == frontend.Idle || errors.Is(err, frontend.ErrShutdown) {
		return nil
	}
	return closeError(e, err)
}

func closeError(e frontend.Ending, err error) *amqp.Error {
	code := amqp.InternalError
	switch e {
	case frontend.Refused:
		why, _ := errors.AsType[*amqp.Error](asReplyError(err, 0))
		return why
	case frontend.Shutdown:
		code = amqp.ConnectionForced
	case frontend.DiskFull:
		code = amqp.ResourceError
	}
	return &amqp.Error{Code: code, Text: e.Text(err)}
}

// SendClose implements [frontend.Protocol] (ERR-07).
func (c *conn) SendClose(why error) time.Duration {
	e := why.(*amqp.Error)
	if c.Client != nil {
		_ = c.flush() // earlier commands take effect (ERR-05); their errors no longer matter
	}
	stopReading := c.parting.begun() || e.Code == amqp.ConnectionForced && c.publishesWithoutConfirms()
	c.closeChannels() // other clients should not wait for a close-ok that may never come
	c.Out.SendNotices()
	c.send(0, c.forVersion(e.ConnectionClose()))
	if stopReading { // RabbitMQ does this to all clients when it stops
		return 0
	}
	c.closedAt = time.Now()
	return min(cmp.Or(c.heartbeat, frontend.CloseTimeout), frontend.CloseTimeout)
}

// ignoresClose reports whether the client has failed to read our connection.close in time, or is ignoring it.
func (c *conn) ignoresClose() bool { return time.Since(c.closedAt) > inFlightGrace }

// publishesWithoutConfirms reports whether the client publishes without confirms. Such a client learns of lost messages only
// from a failed write, so we must stop reading the socket once its messages would be discarded.
func (c *conn) publishesWithoutConfirms() bool {
	for _, ch := range c.channels {
		if ch.content.used && !ch.answersPublishes() {
			return true
		}
	}
	return false
}

// closeForShutdown notifies the client of the shutdown (chapter 4.5) and waits for its reply. Input that has already arrived
// still takes effect. why is the error that stopped the reader.
func (c *conn) closeForShutdown(why error) error {
	c.Leave()
	c.BeginClose()
	if c.Phase == frontend.Running {
		c.SetReadDeadline(time.Now().Add(time.Millisecond))
		if c.In.Fill(&c.Conn) == nil {
			_ = c.handleFrames() // an error that is reported to the client changes the phase
			c.releaseNotices()
		}
	}
	switch c.Phase {
	case frontend.Closed:
		return why
	case frontend.Closing:
		if errors.Is(why, frontend.ErrEnd) {
			return why
		}
		c.SetReadDeadline(time.Now().Add(frontend.LingerTimeout))
	default:
		if c.beginParting() {
			c.SetReadDeadline(time.Time{})
		} else if err := c.CloseWith(frontend.Shutdown, why, closeError(frontend.Shutdown, why)); err != nil {
			return err
		}
	}
	return c.Run()
}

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
