package amqp010

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/wal"
)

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

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) { c.Interrupt(why) }

// IsProtocolError implements [frontend.Protocol].
func (c *conn) IsProtocolError(err error) bool {
	_, ok := errors.AsType[*closeError](err)
	return ok
}

// Explain implements [frontend.Protocol].
func (c *conn) Explain(e frontend.Ending, err error) error {
	if why, ok := errors.AsType[*closeError](err); ok {
		return why
	}
	return &closeError{code: wire.CloseForced, text: e.Text(err)}
}

// SendClose implements [frontend.Protocol].
func (c *conn) SendClose(why error) time.Duration {
	e := why.(*closeError)
	c.release()
	c.assembler.MaxBodySize, c.assembler.MaxPending = 0, c.assembler.Pending()+segmentMax // commands are discarded from now on
	c.Out.StopHeartbeats()
	c.send(0, &wire.ConnectionClose{ReplyCode: e.code, ReplyText: shorten(e.text, math.MaxUint8)})
	if c.Phase == frontend.Opening || e.final {
		return 0
	}
	return frontend.CloseTimeout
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
	if c.Phase == frontend.Running {
		if err := c.flush(); err != nil {
			return err
		}
	}
	for _, s := range c.mu.sessions {
		s.ClosedByClient = true
	}
	c.release()
	c.Out.StopHeartbeats()
	c.send(0, &wire.ConnectionCloseOK{})
	c.Phase = frontend.Closed
	return frontend.ErrEnd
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
