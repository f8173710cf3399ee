package amqp010

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"strings"
	"time"

	wire "github.com/millrace-mq/millrace/internal/amqp010"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

// closeTimeout is how long a client has to answer a close.
const closeTimeout = 30 * time.Second

// closeError is a reason to close the connection.
type closeError struct {
	code  wire.CloseCode
	text  string
	final bool // the client's answer cannot be read, or is not worth waiting for
}

// Error implements error.
func (e *closeError) Error() string { return e.text }

func framingError(format string, args ...any) *closeError {
	return &closeError{code: wire.CloseFramingError, text: fmt.Sprintf(format, args...)}
}

var (
	errShutdown = &closeError{code: wire.CloseForced, text: "broker forced connection closure with reason 'shutdown'"}
	errSilence  = &closeError{code: wire.CloseForced, text: "missed heartbeats from client", final: true}
)

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(why) }

// fail closes the connection for an error. It returns nil if the reader is to wait for close-ok.
func (c *conn) fail(err error) error {
	if c.state >= closing {
		return err
	}
	why := c.explain(err)
	if why == nil {
		return err
	}
	level := slog.LevelWarn
	if why == errShutdown {
		level = slog.LevelInfo
	}
	c.Logger().Log(context.Background(), level, "closing connection", "error", why)
	opened := c.state == running
	c.release()
	c.assembler.MaxBodySize, c.assembler.MaxPending = 0, c.assembler.Pending()+segmentMax // commands are discarded from now on
	c.silent.Store(true)
	c.send(0, &wire.ConnectionClose{ReplyCode: why.code, ReplyText: shorten(why.text, math.MaxUint8)})
	if c.state = closing; !opened || why.final {
		return frontend.ErrEnd
	}
	wait := closeTimeout
	if c.BeginClose(); c.Stopping() {
		wait = frontend.LingerTimeout
	}
	c.SetReadDeadline(time.Now().Add(wait))
	return nil
}

// explain returns what to tell the client about an error that ends its connection, or nil if there is no one to tell.
func (c *conn) explain(err error) *closeError {
	if why, ok := errors.AsType[*closeError](err); ok {
		return why
	}
	refused, isRefusal := errors.AsType[*refusal.Error](err)
	switch _, broken := errors.AsType[net.Error](err); {
	case isRefusal:
		return &closeError{code: wire.CloseForced, text: refused.Text}
	case errors.Is(err, frontend.ErrShutdown):
		return errShutdown
	case errors.Is(err, os.ErrDeadlineExceeded) && c.state == running:
		return errSilence
	case broken || c.readFailed || frontend.IsEnd(err):
		return nil
	case errors.Is(err, broker.ErrNotLeader) || c.Config.HandingOver(): // the next leader may succeed
		return errShutdown
	case errors.Is(err, wal.ErrFull):
		return &closeError{code: wire.CloseForced, text: "the broker's disk is full; the operation was not stored"}
	}
	c.Logger().Error("closing connection after an internal error", "error", err)
	return &closeError{code: wire.CloseForced, text: "internal error; the broker's log has the details"}
}

// shorten returns text as valid UTF-8 of at most size bytes.
func shorten(text string, size int) string {
	text = strings.ToValidUTF8(text, "?")
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}

// controlWhileClosing handles a control that arrives after the server's close. m is nil if it is malformed.
func (c *conn) controlWhileClosing(m wire.Method) error {
	switch m.(type) {
	case *wire.ConnectionClose:
		c.send(0, &wire.ConnectionCloseOK{})
	case *wire.ConnectionCloseOK:
		return frontend.ErrEnd
	}
	return nil
}

// closedByClient answers the client's close. Its sessions have given up their queues by the time it sees the answer.
func (c *conn) closedByClient(m *wire.ConnectionClose) error {
	if m.ReplyCode != wire.CloseNormal && m.ReplyCode != 0 {
		c.Logger().Warn("client closed the connection with an error", "code", m.ReplyCode, "error", m.ReplyText)
	}
	if c.state == running {
		if err := c.flush(); err != nil {
			return err
		}
	}
	for _, s := range c.mu.sessions {
		s.ClosedByClient = true
	}
	c.release()
	c.silent.Store(true)
	c.send(0, &wire.ConnectionCloseOK{})
	c.state = ended
	return frontend.ErrEnd
}

// end releases what is left of the connection, and logs why it ended unless that was done.
func (c *conn) end(err error) {
	c.release()
	if c.state < closing || !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.LogEnd(err)
	}
}

// release ends all sessions. Transfers that were handled take effect.
func (c *conn) release() {
	if c.Client == nil || c.Leaving() {
		return
	}
	c.Leave()
	if err := c.flush(); err != nil && !errors.Is(err, broker.ErrNotLeader) && !errors.Is(err, wal.ErrFull) { // none of it was completed
		c.Logger().Error("the connection's last operations were not stored", "error", err)
	}
	for _, s := range c.mu.sessions {
		s.release()
		c.dropSession(s)
	}
	c.Client.Close()
}
