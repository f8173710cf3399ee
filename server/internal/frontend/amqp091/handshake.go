package amqp091

import (
	"crypto/tls"
	"io"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/remote"
)

// protocolHeader handles the first eight octets; done is false if they are not all there yet.
func (c *conn) protocolHeader() (done bool, err error) {
	protocol, n := amqp.ParseProtocolHeader(c.in.unread())
	if n == 0 {
		return false, nil
	}
	switch protocol {
	case amqp.ProtocolAMQP091, amqp.ProtocolAMQP09, amqp.ProtocolAMQP08:
		c.in.advance(n)
		start := &amqp.ConnectionStart{
			VersionMajor: 0, VersionMinor: 9,
			ServerProperties: c.serverProperties(), Mechanisms: c.cfg.SASL.OfferedText(c.cfg.Listener), Locales: "en_US",
		}
		if c.old = protocol == amqp.ProtocolAMQP08; c.old {
			start.VersionMajor, start.VersionMinor = 8, 0
			start.ServerProperties["capabilities"] = amqp.Table{} // they are younger, and of a type that these clients cannot read
		}
		c.out.method(0, start)
		c.state = awaitStartOk
		return true, nil
	}
	if protocol == amqp.ProtocolTLS {
		c.logger.Warn("a TLS client came to a port without TLS")
	} else {
		c.logger.Warn("client does not speak AMQP 0-9-1", "speaks", protocol.String())
	}
	c.out.add(func(dst []byte) []byte { return append(dst, amqp.ProtocolHeader...) }) // HDR-02, HDR-04
	return false, errEnd
}

// serverProperties is what clients branch on (CONN-02, CONN-03): hence the product's name.
func (c *conn) serverProperties() amqp.Table {
	capabilities := amqp.Table{}
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos",
		"direct_reply_to",
	} {
		capabilities[name] = true
	}
	return amqp.Table{
		"capabilities":   capabilities,
		"product":        "RabbitMQ",
		"version":        "4.1.0",
		"cluster_name":   c.broker.Access().ClusterName(),
		"platform":       "Go",
		"copyright":      "The Millrace authors",
		"information":    "Licensed under the Apache License 2.0",
		"broker":         "Millrace",
		"broker_version": c.cfg.Version,
		"sync":           c.broker.SyncLevel(), // what a confirm stands for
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
		if c.state == awaitStartOk {
			return c.startOk(m)
		}
	case *amqp.ConnectionTuneOk:
		if c.state == awaitTuneOk {
			return c.tuneOk(m)
		}
	case *amqp.ConnectionOpen:
		if c.state == awaitOpen {
			return c.openOk(m)
		}
	case *amqp.ConnectionClose:
		c.closeChannels() // before the answer: exclusive names are free when the client sees it (ERR-08)
		c.out.closing()
		c.out.method(0, c.spoken(&amqp.ConnectionCloseOk{}))
		c.state = ended
		return errEnd
	case *amqp.ConnectionCloseOk:
		if c.stopping.Load() {
			return errEnd
		}
	case *amqp.ConnectionUpdateSecret:
		if c.state == running {
			return c.updateSecret(m.NewSecret)
		}
	}
	if c.state != running {
		c.logger.Warn("method out of order in the handshake", "method", m.ID().String())
		return c.endInSilence()
	}
	return amqp.Errorf(amqp.ChannelError, m.ID(), "unexpected method in connection state running") // CONN-14
}

func (c *conn) startOk(m *amqp.ConnectionStartOk) error {
	if capabilities, ok := m.ClientProperties["capabilities"].(amqp.Table); ok {
		c.features.cancelNotify, _ = capabilities["consumer_cancel_notify"].(bool)
		c.features.authClose, _ = capabilities["authentication_failure_close"].(bool)
		c.features.blocked, _ = capabilities["connection.blocked"].(bool)
	}
	c.facts.Mechanism, c.facts.Properties = m.Mechanism, m.ClientProperties
	name, named := m.ClientProperties["connection_name"].(string)
	if named {
		c.logger = c.logger.With("name", name)
	}
	if err := c.awaitLogin(); err != nil {
		return err
	}
	credentials, err := c.cfg.SASL.Credentials(c.cfg.Listener, m.Mechanism, m.Response, c.certificate)
	if err == nil {
		credentials.Protocol, credentials.Peer = "amqp091", remote.Host(c.net.RemoteAddr())
		c.user, err = c.broker.Authenticate(credentials, remote.IsLocal(c.net.RemoteAddr()))
	}
	c.broker.LoginEnded(c.net.RemoteAddr().String(), err == nil)
	c.broker.LoggedIn(c.facts, credentials.Name, c.user, err)
	if err != nil {
		return c.refuse(m.Mechanism, err)
	}
	c.user.Peer, c.user.Connection = c.net.RemoteAddr().String(), name
	c.out.method(0, &amqp.ConnectionTune{
		ChannelMax: uint16(c.cfg.ChannelMax), FrameMax: c.cfg.FrameMax, Heartbeat: uint16(c.cfg.Heartbeat / time.Second),
	})
	c.state = awaitTuneOk
	return nil
}

// awaitLogin waits before a login is looked at, if others from its address have failed. The time that the client has to open
// its connection is longer by that.
func (c *conn) awaitLogin() error {
	wait := c.broker.LoginWait(c.net.RemoteAddr().String())
	if wait == 0 {
		return nil
	}
	c.logger.Info("login waits, for others from its address have failed", "wait", wait)
	until := time.Now().Add(wait)
	for left := wait; left > 0; left = time.Until(until) {
		if c.stopping.Load() || !c.standFor(left) {
			return errEnd
		}
	}
	c.setReadDeadline(c.until.Add(wait))
	return nil
}

// refuse ends a connection whose login failed (CONN-06, CONN-07). The answer is delayed so that
// guessing passwords is slow (ERR-10).
func (c *conn) refuse(mechanism string, why error) error {
	c.logger.Warn("login refused", "error", why)
	c.hesitate(c.cfg.AuthFailureDelay)
	if !c.features.authClose {
		return errEnd
	}
	return refusedIn(access.LoginRefused(mechanism), 0)
}

// updateSecret verifies a new token, but no new password, as RabbitMQ does not either. Then it looks at what its user may do
// now (CONN-10): to be here at all, and to go on reading.
func (c *conn) updateSecret(secret string) error {
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.client.Renew(secret); err != nil {
		return err
	}
	if err := c.client.MayStay(); err != nil {
		return err
	}
	c.out.method(0, &amqp.ConnectionUpdateSecretOk{})
	for _, ch := range c.channels {
		for tag, consumer := range ch.consumers {
			if ch.closing || c.client.MayStillRead(consumer) {
				continue
			}
			delete(ch.consumers, tag)
			c.client.CancelConsumer(consumer)
			c.Cancel(ch.Number, tag)
		}
	}
	return nil
}

// endInSilence ends a handshake that makes no sense, without a word (CONN-09). Clients that have just sent something wrong
// would take an end at once for another error.
func (c *conn) endInSilence() error {
	c.hesitate(silenceTimeout)
	return errEnd
}

const silenceTimeout = 3 * time.Second

// hesitate lets a while pass, unless the client hangs up or the server shuts down. What comes meanwhile is
// not heard.
func (c *conn) hesitate(delay time.Duration) {
	if delay > 0 {
		c.setReadDeadline(time.Now().Add(delay))
		_, _ = io.Copy(io.Discard, c.net)
	}
}

// tuneOk checks what the client chose (CONN-12).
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
	case m.FrameMax > 0 && m.FrameMax < minFrameMax:
		return tuneRefused("frame_max = %d is lower than the minimum allowed value (%d)", m.FrameMax, minFrameMax)
	}
	c.channelMax = int(m.ChannelMax)
	c.frameMax = m.FrameMax
	c.heartbeat = time.Duration(m.Heartbeat) * time.Second
	if c.heartbeat > 0 {
		c.intervals <- c.heartbeat / 2
	}
	c.state = awaitOpen
	return nil
}

func tuneRefused(format string, args ...any) error {
	return amqp.Errorf(amqp.NotAllowed, amqp.ConnectionTuneOkID, "negotiated "+format, args...)
}

func (c *conn) openOk(m *amqp.ConnectionOpen) error {
	c.facts.ChannelMax, c.facts.FrameMax, c.facts.Heartbeat, c.facts.Since = c.channelMax, c.frameMax, c.heartbeat, time.UnixMilli(c.now)
	if secure, ok := c.net.(*tls.Conn); ok {
		state := secure.ConnectionState()
		c.facts.TLS = &state
	}
	client, err := c.broker.Connect(c.user, m.VirtualHost, c)
	if err != nil {
		return err
	}
	c.client = client
	c.logger = c.logger.With("user", c.user.Name, "vhost", strings.ToValidUTF8(m.VirtualHost, "?"))
	c.logger.Debug("connection open")
	c.out.method(0, &amqp.ConnectionOpenOk{})
	c.state = running
	c.in.most = maxInput
	c.watchForStalls()
	c.setReadDeadline(time.Time{}) // the handshake's; extendDeadline sets the next
	return nil
}

var _ broker.Sink = (*conn)(nil)
