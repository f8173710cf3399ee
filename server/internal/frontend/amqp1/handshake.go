package amqp1

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// The capabilities of connections and links.
const (
	capabilitySole    wire.Symbol = "sole-connection-for-container"
	capabilityDelay   wire.Symbol = "DELAYED_DELIVERY"
	capabilityShared  wire.Symbol = "SHARED-SUBS"
	capabilityRelay   wire.Symbol = "ANONYMOUS-RELAY"
	capabilityPair    wire.Symbol = "LINK_PAIR_V1_0"
	capabilityFilters wire.Symbol = "AMQP_FILTEX_PROP_V1_0"
	capabilitySQL     wire.Symbol = "AMQP_FILTEX_SQL_V1_0"
)

// protocolHeader handles the eight bytes that begin the SASL layer, or AMQP after it. done is false until all have arrived.
func (c *conn) protocolHeader() (done bool, err error) {
	want := wire.HeaderSASL
	if c.step == awaitHeader {
		want = wire.HeaderAMQP
	}
	got := c.In.Unread()
	if len(got) < len(want) {
		return false, nil
	}
	if c.MustAnswer() {
		c.Out.Add(func(dst []byte) []byte { return append(dst, want...) }) // A1-HDR-01, A1-HDR-02
	}
	if string(got[:len(want)]) != want {
		if c.step == awaitHeader { // the caller of Serve has logged the first one
			c.Logger().Warn("client sent an unexpected protocol header after SASL", "header", fmt.Sprintf("%q", got[:len(want)]))
		}
		return false, frontend.ErrEnd
	}
	c.In.Advance(len(want))
	if c.step == awaitHeader {
		c.step = awaitOpen
		return true, nil
	}
	var offer wire.SASLMechanisms
	for _, m := range c.cfg.SASL.Offered(c.Listener) {
		offer.Mechanisms = append(offer.Mechanisms, wire.Symbol(m))
	}
	c.answer(&offer)
	c.step = awaitSASLInit
	return true, nil
}

// answer sends a reply that lets the handshake go on, unless the client has had it.
func (c *conn) answer(p wire.Performative) {
	if c.MustAnswer() {
		c.send(0, p)
	}
}

func (c *conn) saslInit(init *wire.SASLInit) error {
	if c.Facts().Mechanism = string(init.Mechanism); init.InitialResponse != nil || init.Mechanism != wire.Symbol(access.Plain) {
		return c.authenticate(init.InitialResponse)
	}
	c.answer(&wire.SASLChallenge{}) // A1-SASL-02
	c.step = awaitSASLResponse
	return nil
}

func (c *conn) authenticate(response []byte) error {
	facts := c.Facts()
	response = frontend.WithoutOwnIdentity(facts.Mechanism, response)
	credentials, err := c.cfg.SASL.Credentials(c.Listener, facts.Mechanism, string(response), facts.VerifiedCertificate())
	credentials.Protocol = "amqp10"
	if c.login, err = c.Login(credentials, err); errors.Is(err, frontend.ErrLoginRefused) {
		if !c.MustAnswer() { // a reception has accepted the login, so the client waits for open
			c.step = awaitOpen
			return wire.Errorf(wire.UnauthorizedAccess, "%s", err)
		}
		c.send(0, &wire.SASLOutcome{Result: wire.SASLAuth})
	} else if errors.Is(err, access.ErrUnavailable) && c.MustAnswer() {
		c.send(0, &wire.SASLOutcome{Result: wire.SASLSysTemp})
	}
	if err != nil {
		return frontend.ErrEnd
	}
	c.answer(&wire.SASLOutcome{Result: wire.SASLOK})
	c.step = awaitHeader
	return nil
}

// minIdleTimeOut is the shortest idle time-out that a client may ask for, in milliseconds (A1-CONN-07).
const minIdleTimeOut = 1000

// open handles the client's open, which has the given size.
func (c *conn) open(open *wire.Open, size int) error {
	frameMax := open.MaxFrameSize.Or(math.MaxUint32)
	if frameMax < wire.MinMaxFrameSize {
		return wire.Errorf(wire.FrameSizeTooSmall, "max-frame-size %d is lower than the minimum of %d", frameMax, wire.MinMaxFrameSize)
	}
	if open.IdleTimeOut > 0 && open.IdleTimeOut < minIdleTimeOut {
		return wire.Errorf(wire.NotAllowed, "idle-time-out %d ms is lower than the minimum of %d ms", open.IdleTimeOut, minIdleTimeOut)
	}
	c.peerFrameMax = min(frameMax, largestFrame)
	c.channelMax = min(open.ChannelMax.Or(math.MaxUint16), uint16(c.cfg.SessionMax-1))
	vhost, named := strings.CutPrefix(open.Hostname, "vhost:") // A1-CONN-01
	if !named {
		vhost = c.cfg.VHost
	}
	facts := c.Facts()
	facts.ClientID, facts.Properties = open.ContainerID, shownProperties(open.Properties)
	facts.ChannelMax, facts.FrameMax, facts.Heartbeat = int(c.channelMax), c.peerFrameMax, max(c.cfg.Heartbeat, 0)
	name, _ := facts.Properties["connection_name"].(string)
	err := c.Connect(c.login, name, vhost, c)
	if err == nil {
		err = c.Client.Memory.Reserve(connBytes + decodedFactor*size)
	}
	sole := slices.Contains(open.DesiredCapabilities, capabilitySole)
	if err == nil {
		c.nodes, err = c.server.nodes.Connect(c.Client, c.cfg.Nodes, open.ContainerID, sole)
	}
	if err != nil {
		return refusedOpen(err)
	}
	c.Logger().Debug("connection open")
	c.send(0, c.answerOpen(sole))
	if open.IdleTimeOut > 0 {
		c.Out.StartHeartbeats(time.Duration(open.IdleTimeOut) * time.Millisecond / 2)
	}
	c.step, c.frameMax = handshakeDone, c.cfg.FrameMax
	c.Opened(c.cfg.Heartbeat, c.cfg.Heartbeat/8)
	return nil
}

// shownProperties converts the properties of an open for operators.
func shownProperties(properties wire.Map) amqp.Table {
	shown := make(amqp.Table, len(properties))
	for _, e := range properties {
		key, ok := wire.Text(e.Key)
		if !ok || len(key) > math.MaxUint8 {
			continue
		}
		switch v := e.Value.(type) {
		case nil, bool, string, int32, int64, float64:
			shown[key] = v
		case wire.Map:
			shown[key] = shownProperties(v)
		default:
			shown[key] = fmt.Sprintf("%.256s", fmt.Sprint(v))
		}
	}
	return shown
}

// answerOpen returns the server's open. Clients branch on its product and version (A1-CONN-05).
func (c *conn) answerOpen(sole bool) *wire.Open {
	b := c.Config.Broker
	open := &wire.Open{
		ContainerID: b.Access().ClusterName(), MaxFrameSize: wire.Some(c.cfg.FrameMax), ChannelMax: wire.Some(c.channelMax),
		IdleTimeOut:         uint32(max(c.cfg.Heartbeat, 0).Milliseconds() / 2),
		OfferedCapabilities: []wire.Symbol{capabilityRelay, capabilityPair, capabilityShared, capabilityDelay},
	}
	if sole {
		open.OfferedCapabilities = append(open.OfferedCapabilities, capabilitySole)
	}
	properties := [][2]string{{"product", "RabbitMQ"}, {"version", "4.3.0"}}
	if c.cfg.AdvertisePrefixes {
		properties = append(properties, [2]string{"queue-prefix", "/queues/"}, [2]string{"topic-prefix", "/exchanges/amq.topic/"})
	}
	properties = append(properties, [][2]string{
		{"broker", "Millrace"},
		{"broker_version", c.cfg.Version},
		{"cluster_name", open.ContainerID},
		{"node", b.NodeName()},
		{"sync", b.SyncLevel()},
		{"platform", "Go"},
		{"copyright", "The Millrace authors"},
		{"information", "Licensed under the Apache License 2.0"},
	}...)
	for _, p := range properties {
		open.Properties = append(open.Properties, wire.Entry{Key: wire.Symbol(p[0]), Value: p[1]})
	}
	for len(open.Properties) > 0 && !c.fits(open) {
		open.Properties = open.Properties[:len(open.Properties)-1]
	}
	return open
}

// fits reports whether the client takes a frame with p.
func (c *conn) fits(p wire.Performative) bool {
	return wire.FrameHeaderSize+len(p.Append(nil)) <= int(c.peerFrameMax)
}
