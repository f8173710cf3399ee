package amqp091

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// protocolHeader handles the first eight bytes; done is false until all of them have arrived.
func (c *conn) protocolHeader() (done bool, err error) {
	protocol, n := amqp.ParseProtocolHeader(c.In.Unread())
	if n == 0 {
		return false, nil
	}
	switch protocol {
	case amqp.ProtocolAMQP091, amqp.ProtocolAMQP09, amqp.ProtocolAMQP08:
		c.In.Advance(n)
		c.old = protocol == amqp.ProtocolAMQP08
		c.holdNotices()
		if c.MustAnswer() {
			start := c.greeting().frame()
			c.Out.Add(func(dst []byte) []byte { return append(dst, start...) })
		}
		c.step = awaitStartOk
		return true, nil
	}
	c.Out.Add(func(dst []byte) []byte { return append(dst, amqp.ProtocolHeader...) }) // HDR-02
	return false, frontend.ErrEnd
}

// answer sends a reply that lets the handshake go on, unless the client has had it.
func (c *conn) answer(m amqp.Method) {
	if c.MustAnswer() {
		c.send(0, m)
	}
}

// method handles a method of the connection class on channel 0.
func (c *conn) method(payload []byte) error {
	m, err := amqp.DecodeMethod(payload)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *amqp.ConnectionStartOk:
		if c.step == awaitStartOk {
			return c.startOk(m)
		}
	case *amqp.ConnectionTuneOk:
		if c.step == awaitTuneOk {
			return c.tuneOk(m)
		}
	case *amqp.ConnectionOpen:
		if c.step == awaitOpen {
			return c.openOk(m)
		}
	case *amqp.ConnectionClose:
		for _, ch := range c.channels {
			if !ch.closing {
				ch.ClosedByClient = true
			}
		}
		c.closeChannels() // before the reply, so exclusive queue names are free when the client sees it (ERR-08)
		c.Out.SendNotices()
		c.send(0, c.forVersion(&amqp.ConnectionCloseOk{}))
		c.Phase = frontend.Closed
		return frontend.ErrEnd
	case *amqp.ConnectionCloseOk:
		if c.Stopping() {
			return frontend.ErrEnd
		}
	case *amqp.ConnectionUpdateSecret:
		if c.Phase == frontend.Running {
			return c.updateSecret(m.NewSecret)
		}
	}
	if c.Phase != frontend.Running {
		c.Logger().Warn("method out of order in the handshake", "method", m.ID().String())
		return c.closeSilently()
	}
	return amqp.Errorf(amqp.ChannelError, m.ID(), "unexpected method in connection state running") // CONN-14
}

func (c *conn) startOk(m *amqp.ConnectionStartOk) error {
	if capabilities, ok := m.ClientProperties["capabilities"].(amqp.Table); ok {
		c.features.cancelNotify, _ = capabilities["consumer_cancel_notify"].(bool)
		c.features.authClose, _ = capabilities["authentication_failure_close"].(bool)
		c.features.blocked, _ = capabilities["connection.blocked"].(bool)
	}
	c.features.rejectsFirst = m.ClientProperties["product"] == pikaProduct
	c.features.spares, _ = m.ClientProperties[amqp.SpareProperty].(bool)
	c.features.tickets, _ = m.ClientProperties[amqp.TransferProperty].(bool)
	c.features.bridge = c.IsBridge()
	_, c.features.replays = m.ClientProperties[amqp.ReplayProperty].(string)
	c.Facts().Mechanism, c.Facts().Properties = m.Mechanism, m.ClientProperties
	credentials, err := c.cfg.SASL.Credentials(c.Listener, m.Mechanism, m.Response, c.Facts().VerifiedCertificate())
	credentials.Protocol = "amqp091"
	switch c.login, err = c.Login(credentials, err); {
	case errors.Is(err, frontend.ErrLoginRefused) && c.features.authClose: // CONN-06, CONN-07
		return asReplyError(access.LoginRefused(m.Mechanism), 0)
	case errors.Is(err, access.ErrUnavailable) && c.features.authClose:
		return amqp.Errorf(amqp.ConnectionForced, 0, "%s", err)
	case err != nil:
		return frontend.ErrEnd
	}
	c.answer(&amqp.ConnectionTune{
		ChannelMax: uint16(c.cfg.ChannelMax), FrameMax: c.cfg.FrameMax, Heartbeat: uint16(c.cfg.Heartbeat / time.Second),
	})
	c.step = awaitTuneOk
	return nil
}

// updateSecret verifies a new token; like RabbitMQ, it does not verify a new password. It then checks that the user
// may still access the virtual host (CONN-10). The broker cancels the consumers that the new token does not permit.
func (c *conn) updateSecret(secret string) error {
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.Client.Rights.Renew(secret); err != nil {
		return err
	}
	if err := c.Client.Rights.MayStay(); err != nil {
		return err
	}
	c.send(0, &amqp.ConnectionUpdateSecretOk{})
	return nil
}

// closeSilently ends an invalid handshake without a reply (CONN-09). It waits first, because clients would mistake an
// immediate close for a different error.
func (c *conn) closeSilently() error {
	c.DelayReply(silenceTimeout)
	return frontend.ErrEnd
}

const silenceTimeout = 3 * time.Second

// tuneOk validates the limits that the client chose (CONN-12).
func (c *conn) tuneOk(m *amqp.ConnectionTuneOk) error {
	channelMax, frameMax := c.cfg.ChannelMax, c.cfg.FrameMax
	switch {
	case channelMax > 0 && m.ChannelMax == 0:
		return tuneRefused("channel_max = 0 (no limit) is higher than the maximum allowed value (%d)", channelMax)
	case channelMax > 0 && int(m.ChannelMax) > channelMax:
		return tuneRefused("channel_max = %d is higher than the maximum allowed value (%d)", m.ChannelMax, channelMax)
	case frameMax > 0 && m.FrameMax == 0:
		return tuneRefused("frame_max = 0 (no limit) is higher than the maximum allowed value (%d)", frameMax)
	case frameMax > 0 && m.FrameMax > frameMax:
		return tuneRefused("frame_max = %d is higher than the maximum allowed value (%d)", m.FrameMax, frameMax)
	case m.FrameMax > 0 && m.FrameMax < amqp.MinFrameMax:
		return tuneRefused("frame_max = %d is lower than the minimum allowed value (%d)", m.FrameMax, amqp.MinFrameMax)
	}
	c.channelMax = int(m.ChannelMax)
	c.frameMax = m.FrameMax
	c.heartbeat = time.Duration(m.Heartbeat) * time.Second
	if c.heartbeat > 0 {
		c.Out.StartHeartbeats(c.heartbeat / 2) // CONN-16
	}
	c.step = awaitOpen
	return nil
}

func tuneRefused(format string, args ...any) error {
	return amqp.Errorf(amqp.NotAllowed, amqp.ConnectionTuneOkID, "negotiated "+format, args...)
}

func (c *conn) openOk(m *amqp.ConnectionOpen) error {
	facts := c.Facts()
	facts.ChannelMax, facts.FrameMax, facts.Heartbeat = c.channelMax, c.frameMax, c.heartbeat
	name, _ := facts.Properties["connection_name"].(string)
	if err := c.Connect(c.login, name, m.VirtualHost, c); err != nil {
		return err
	}
	if err := c.Client.Memory.Reserve(connBytes + frontend.TableMemory(facts.Properties)); err != nil {
		return err
	}
	if c.Config.Logger.Enabled(context.Background(), slog.LevelDebug) {
		c.Logger().Debug("connection open")
	}
	c.send(0, &amqp.ConnectionOpenOk{})
	c.step = handshakeDone
	c.Opened(2*c.heartbeat, c.heartbeat/2) // CONN-17
	return nil
}
