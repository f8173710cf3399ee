package frontend

import (
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

// Ending classifies the error that ends a connection.
type Ending uint8

// The endings.
const (
	Gone     Ending = iota // the transport has failed, or there is nothing more to tell the client
	Idle                   // the read deadline has passed
	Refused                // a refusal or a protocol error, whose text is meant for the client
	Shutdown               // the broker is stopping or no longer leads; the client may reconnect
	DiskFull
	Internal // the error may name files or nodes, so only the log gets its text
)

// EndingOf classifies an error other than the protocol's own. It does not test for [net.Error], which a disk's errno also satisfies.
func (c *Conn) EndingOf(err error) Ending {
	readFailed := c.reading != nil && errors.Is(err, c.failure)
	switch _, refused := errors.AsType[*refusal.Error](err); {
	case refused:
		return Refused
	case errors.Is(err, ErrShutdown):
		return Shutdown
	case readFailed && errors.Is(err, os.ErrDeadlineExceeded):
		return Idle
	case readFailed, errors.Is(err, ErrEnd), errors.Is(err, ErrNotReading), errors.Is(err, net.ErrClosed):
		return Gone
	case errors.Is(err, broker.ErrNotLeader) || c.Config.HandingOver(): // the next leader may succeed
		return Shutdown
	case errors.Is(err, wal.ErrFull):
		return DiskFull
	}
	return Internal
}

// Text returns what a client may be told about err, which has this ending. The first two texts are RabbitMQ's.
func (e Ending) Text(err error) string {
	switch e {
	case Idle:
		return "missed heartbeats from client"
	case Shutdown:
		return "broker forced connection closure with reason 'shutdown'"
	case DiskFull:
		return refusal.DiskFullText
	}
	return refusal.TextOf(err)
}

// Fail closes the connection if err is not nil. It returns nil if the reader must go on, to wait for the client's reply.
func (c *AMQPConn) Fail(err error) error {
	if err == nil || c.Phase >= Closing {
		return err
	}
	ending := Refused
	if !c.protocol.IsProtocolError(err) {
		ending = c.EndingOf(err)
	}
	if ending == Gone || ending == Idle && c.Phase == Opening {
		return err
	}
	if why := c.protocol.Explain(ending, err); why != nil {
		return c.CloseWith(ending, err, why)
	}
	return err
}

// CloseWith is Fail for an error that the protocol has already explained as why.
func (c *AMQPConn) CloseWith(ending Ending, err, why error) error {
	c.LogClose(ending, err, why)
	wait := c.protocol.SendClose(why)
	if c.Phase = Closing; wait == 0 || ending == Idle {
		return ErrEnd
	}
	c.BeginClose()
	if c.Stopping() {
		wait = LingerTimeout
	}
	c.SetReadDeadline(time.Now().Add(wait))
	return nil
}

// EndOutput logs the result of Run, unless the close was logged, and closes the outbox. The channel is closed when the last frames are written.
func (c *AMQPConn) EndOutput(err error) (written <-chan struct{}) {
	if c.Phase < Closing || !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.LogEnd(err)
	}
	c.LimitWrites(LastWriteTimeout)
	return c.Out.Close()
}

// HangUp calls EndOutput and closes the socket. It lingers if the client may have a close or a refusal to read.
func (c *AMQPConn) HangUp(err error) {
	<-c.EndOutput(err)
	c.CloseWrite()
	if c.Phase == Running {
		c.Close()
	} else {
		c.Linger(LingerTimeout, nil)
	}
}

// LogClose logs that the broker closes the connection because of err, and tells the client why.
func (c *Conn) LogClose(ending Ending, err, why error) {
	switch ending {
	case Internal:
		c.Logger().Error("closing connection after an internal error", "error", err)
	case Shutdown:
		c.Logger().Info("closing connection", "error", why)
	default:
		c.Logger().Warn("closing connection", "error", why)
	}
}

// LogEnd logs why a connection ended that the protocol did not close itself.
func (c *Conn) LogEnd(err error) {
	switch {
	case errors.Is(err, ErrEnd), c.Stopping(), c.RelayInterrupted():
	case errors.Is(err, ErrNotReading):
		c.Logger().Warn("closing connection: the client has stopped reading", "after", c.Config.StallTimeout)
	case !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed):
		c.Logger().Info("connection lost", "error", err)
	case c.Client != nil:
		c.Logger().Info("client disconnected without closing the connection")
	}
}
