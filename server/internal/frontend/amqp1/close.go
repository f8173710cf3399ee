package amqp1

import (
	"errors"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/wal"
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

// IsProtocolError implements [frontend.Protocol].
func (c *conn) IsProtocolError(err error) bool { return node.Condition(err) != nil }

// Explain implements [frontend.Protocol].
func (c *conn) Explain(e frontend.Ending, err error) error {
	switch e {
	case frontend.Refused: // includes a full disk
		return node.Condition(err)
	case frontend.Idle:
		return wire.Errorf(wire.ResourceLimitExceeded, "no frame received from client within idle timeout threshold")
	case frontend.Shutdown:
		return &wire.Error{Condition: wire.ConnectionForced, Description: e.Text(err)}
	}
	return &wire.Error{Condition: wire.InternalError, Description: e.Text(err)}
}

// SendClose implements [frontend.Protocol].
func (c *conn) SendClose(why error) time.Duration {
	if c.step < awaitOpen { // the SASL layer has no frame for errors
		return 0
	}
	c.release(endedByServer)
	wait := frontend.CloseTimeout
	if c.Phase == frontend.Opening { // A1-CONN-03
		failed := wire.Map{{Key: wire.Symbol("amqp:connection-establishment-failed"), Value: true}}
		c.send(0, &wire.Open{ContainerID: c.Config.NodeName(), Properties: failed})
		wait = 0
	}
	c.Out.StopHeartbeats()
	c.send(0, &wire.Close{Error: c.shorten(why.(*wire.Error))})
	return wait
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
	c.Phase = frontend.Closed
	return frontend.ErrEnd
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
	if err != nil && !errors.Is(err, broker.ErrNotLeader) && !errors.Is(err, wal.ErrFull) { // the lost work was not confirmed
		c.Logger().Error("the connection's last operations were not stored", "error", err)
	}
	if c.nodes != nil {
		c.nodes.Close()
	}
	c.Client.Close()
}
