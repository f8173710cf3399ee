package amqp010

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Limits on the size of a control, a command or a message's header.
const (
	handshakeSegmentMax = 16 << 10
	segmentMax          = 128 << 10
)

// start answers the protocol header.
func (c *conn) start() {
	c.In.Advance(len(wire.ProtocolHeader))
	c.assembler = wire.Assembler{MaxFrameSize: handshakeSegmentMax, MaxSegmentSize: handshakeSegmentMax, MaxPending: handshakeSegmentMax}
	c.Facts().FrameMax = wire.MinMaxFrameSize
	if !c.MustAnswer() {
		return
	}
	b := c.Config
	start := &wire.ConnectionStart{Locales: []string{"en_US"}, ServerProperties: wire.MapOf(map[string]any{
		"product": "Millrace", "version": c.cfg.Version, "platform": "Go", "cluster_name": b.Access().ClusterName(), "sync": b.SyncLevel(),
		"qpid.features": []any{"qpid.jms-selector"},
	})}
	for _, m := range c.cfg.SASL.Offered(c.Listener) {
		start.Mechanisms = append(start.Mechanisms, string(m))
	}
	c.Out.Add(func(dst []byte) []byte { return c.framer(0).Append(append(dst, wire.ProtocolHeader...), start) })
}

// answer sends a reply that lets the handshake go on, unless the client has had it.
func (c *conn) answer(m wire.Method) {
	if c.MustAnswer() {
		c.send(0, m)
	}
}

// connectionControl handles a control that belongs to no session.
func (c *conn) connectionControl(m wire.Method) error {
	switch m := m.(type) {
	case *wire.ConnectionHeartbeat:
		return nil
	case *wire.ConnectionClose:
		return c.closedByClient(m)
	case *wire.ConnectionStartOK:
		if c.step == awaitStartOK {
			return c.startOK(m)
		}
	case *wire.ConnectionSecureOK:
		if c.step == awaitSecureOK {
			return c.authenticate(m.Response)
		}
	case *wire.ConnectionTuneOK:
		if c.step == awaitTuneOK {
			return c.tuneOK(m)
		}
	case *wire.ConnectionOpen:
		if c.step == awaitOpen {
			return c.open(m)
		}
	}
	return framingError("%v is not expected here", m.Code())
}

func (c *conn) startOK(m *wire.ConnectionStartOK) error {
	facts := c.Facts()
	facts.Mechanism, facts.Properties = m.Mechanism, shownProperties(m.ClientProperties)
	if len(m.Response) > 0 || m.Mechanism != string(access.Plain) {
		return c.authenticate(m.Response)
	}
	c.answer(&wire.ConnectionSecure{Challenge: []byte{}})
	c.step = awaitSecureOK
	return nil
}

// shownProperties converts a client's properties for operators.
func shownProperties(properties wire.Map) amqp.Table {
	shown := amqp.Table{}
	for key, v := range properties.All() {
		if shown[string(key)] = plain(v); shown[string(key)] == nil {
			shown[string(key)] = fmt.Sprintf("%.256s", fmt.Sprint(v.Decode()))
		}
	}
	return shown
}

// plain returns a value as a string or an int64, or nil if it is neither.
func plain(v wire.Value) any {
	if text, ok := v.Text(); ok {
		return string(text)
	}
	if n, ok := v.Int(); ok {
		return n
	}
	return nil
}

func (c *conn) authenticate(response []byte) error {
	facts := c.Facts()
	response = frontend.WithoutOwnIdentity(facts.Mechanism, response)
	credentials, err := c.cfg.SASL.Credentials(c.Listener, facts.Mechanism, string(response), facts.VerifiedCertificate())
	credentials.Protocol = "amqp010"
	if c.login, err = c.Login(credentials, err); errors.Is(err, frontend.ErrLoginRefused) {
		c.send(0, &wire.ConnectionClose{ReplyCode: wire.CloseForced, ReplyText: "Authentication failed"}) // Qpid's words
	} else if errors.Is(err, access.ErrUnavailable) {
		c.send(0, &wire.ConnectionClose{ReplyCode: wire.CloseForced, ReplyText: err.Error()})
	}
	if err != nil {
		return frontend.ErrEnd
	}
	c.answer(&wire.ConnectionTune{
		ChannelMax: uint16(c.cfg.SessionMax), MaxFrameSize: wire.MaxFrameSize, HeartbeatMax: uint16(c.cfg.Heartbeat / time.Second),
	})
	c.step = awaitTuneOK
	return nil
}

// tuneOK takes the client's limits. It may leave out any of them.
func (c *conn) tuneOK(m *wire.ConnectionTuneOK) error {
	frameMax := cmp.Or(m.MaxFrameSize, wire.MaxFrameSize)
	if frameMax < wire.MinMaxFrameSize {
		return framingError("max-frame-size %d is lower than the minimum of %d", frameMax, wire.MinMaxFrameSize)
	}
	c.sessionMax = min(int(cmp.Or(m.ChannelMax, math.MaxUint16)), c.cfg.SessionMax)
	c.heartbeat = time.Duration(m.Heartbeat) * time.Second
	facts := c.Facts()
	facts.ChannelMax, facts.FrameMax, facts.Heartbeat = c.sessionMax, uint32(frameMax), c.heartbeat
	c.step = awaitOpen
	return nil
}

func (c *conn) open(m *wire.ConnectionOpen) error {
	facts := c.Facts()
	name, _ := facts.Properties["connection_name"].(string)
	err := c.Connect(c.login, name, cmp.Or(m.VirtualHost, c.cfg.VHost), c)
	if err == nil {
		err = c.Client.Memory.Reserve(connBytes + frontend.TableMemory(facts.Properties))
	}
	if refused, ok := errors.AsType[*refusal.Error](err); ok && !refused.Limit {
		return &closeError{code: wire.CloseInvalidPath, text: refused.Text}
	}
	if err != nil {
		return err
	}
	c.Logger().Debug("connection open")
	c.send(0, &wire.ConnectionOpenOK{KnownHosts: []string{}})
	if c.heartbeat > 0 {
		c.Out.StartHeartbeats(c.heartbeat / 2)
	}
	a := &c.assembler
	a.MaxFrameSize, a.MaxSegmentSize, a.MaxBodySize, a.MaxPending = int(facts.FrameMax), segmentMax, c.cfg.MaxMessageSize, c.cfg.MaxHeld
	c.step = handshakeDone
	c.Opened(2*c.heartbeat, c.heartbeat/4)
	return nil
}
