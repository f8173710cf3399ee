package amqp1

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/wal"
)

// closeTimeout is how long a client has to answer a close (A1-CONN-11).
const closeTimeout = 30 * time.Second

var (
	errShutdown = wire.Errorf(wire.ConnectionForced, "broker forced connection closure with reason 'shutdown'")
	errIdle     = wire.Errorf(wire.ResourceLimitExceeded, "no frame received from client within idle timeout threshold")
)

// CloseConnection implements [broker.Sink].
func (c *conn) CloseConnection(why *refusal.Error) {
	condition, text := wire.ConnectionForced, "Connection forced: "+why.Text // the beginning is RabbitMQ's
	if why == broker.LoginExpired {
		condition, text = wire.UnauthorizedAccess, why.Text
	}
	c.Interrupt(&wire.Error{Condition: condition, Description: text})
}

// refusedOpen gives the broker's refusal of a connection its condition (A1-ERR-01, A1-ERR-03).
func refusedOpen(err error) error {
	refused, ok := errors.AsType[*refusal.Error](err)
	switch {
	case !ok:
		return err
	case refused.Limit:
		return &wire.Error{Condition: wire.ResourceLimitExceeded, Description: refused.Text}
	}
	return &wire.Error{Condition: wire.UnauthorizedAccess, Description: refused.Text}
}

// fail closes the connection for an error. It returns nil if the reader is to wait for the client's close.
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
	if c.state < awaitOpen { // the SASL layer has no frame for errors
		return frontend.ErrEnd
	}
	opened := c.state == running
	c.release(endedByServer)
	if !opened { // A1-CONN-03
		failed := wire.Map{{Key: wire.Symbol("amqp:connection-establishment-failed"), Value: true}}
		c.send(0, &wire.Open{ContainerID: c.Config.NodeName(), Properties: failed})
	}
	c.silent.Store(true)
	c.send(0, &wire.Close{Error: c.shorten(why)})
	if c.state = closing; !opened || why == errIdle {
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
func (c *conn) explain(err error) *wire.Error {
	if why := node.Condition(err); why != nil {
		return why
	}
	switch _, broken := errors.AsType[net.Error](err); {
	case errors.Is(err, frontend.ErrShutdown):
		return errShutdown
	case errors.Is(err, os.ErrDeadlineExceeded) && c.state == running:
		return errIdle
	case broken || c.readFailed || frontend.IsEnd(err) || c.state < awaitOpen:
		return nil
	case errors.Is(err, broker.ErrNotLeader) || c.Config.HandingOver(): // the next leader may succeed
		return errShutdown
	case errors.Is(err, wal.ErrFull):
		return wire.Errorf(wire.ResourceLimitExceeded, "the broker's disk is full; the operation was not stored")
	}
	c.Logger().Error("closing connection after an internal error", "error", err)
	return wire.Errorf(wire.InternalError, "internal error; the broker's log has the details")
}

// shorten returns an error whose description is one line, and fits the client's frames.
func (c *conn) shorten(e *wire.Error) *wire.Error {
	if e == nil {
		return nil
	}
	const overhead = 160 // of the frame, the performative and the condition
	short, room := *e, min(int(c.peerFrameMax)-overhead, 2048)
	if info := len(wire.Encode(e.Info)); info > room/2 {
		short.Info = nil
	} else {
		room -= info
	}
	text := strings.ToValidUTF8(lineBreaks.Replace(e.Description), "?")
	short.Description = strings.ToValidUTF8(text[:min(len(text), room)], "")
	return &short
}

var lineBreaks = strings.NewReplacer("\n", " ", "\r", " ")

// closedByClient answers the client's close. Its exclusive queues are gone by the time it sees the answer (A1-CONN-10).
func (c *conn) closedByClient(p *wire.Close) error {
	if p.Error != nil {
		c.Logger().Warn("client closed the connection with an error", "error", p.Error)
	}
	if err := c.flush(); err != nil {
		return err
	}
	c.release(endedByClient)
	c.send(0, &wire.Close{})
	c.state = closing
	return frontend.ErrEnd
}

// end releases what is left of the connection, and logs why it ended unless that was done.
func (c *conn) end(err error) {
	c.release(endedByLoss)
	if c.state < closing || !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.LogEnd(err)
	}
}

// lingerTime is how long to discard input before the socket is closed. Closing it with unread input would reset it, and the client could
// lose the last frame.
func (c *conn) lingerTime() time.Duration {
	if c.state == running {
		return 0
	}
	return frontend.LingerTimeout
}

// release ends all sessions and deletes the connection's exclusive queues. Publishes that were handled take effect.
func (c *conn) release(how ending) {
	if c.Client == nil || c.Leaving() {
		return
	}
	c.Leave()
	err := c.flush()
	for _, s := range c.mu.sessions {
		if !s.ended {
			err = errors.Join(err, s.release(how))
		}
		c.dropSession(s)
	}
	if err != nil && !errors.Is(err, broker.ErrNotLeader) && !errors.Is(err, wal.ErrFull) { // nothing that these lose was confirmed
		c.Logger().Error("the connection's last operations were not stored", "error", err)
	}
	if c.nodes != nil {
		c.nodes.Close()
	}
	c.Client.Close()
}
