package streams

import (
	"cmp"
	"errors"
	"math"
	"net"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

const (
	handshakeFrameMax = 8 << 10
	minFrameMax       = 64

	// compatibleVersion is the version of RabbitMQ by which clients decide which commands they may use.
	compatibleVersion = "4.3.0"

	// connBytes estimates what a connection takes from max-client-memory: two goroutines, and buffers up to the size from which they are counted.
	connBytes = 40 << 10
)

// Package switchboard shares these constants with the connections that it opens to shards.
const (
	// SwitchBuffer is the size of the switchboard's buffer for each direction. The connection counts both as its memory.
	SwitchBuffer = 64 << 10
	// ShardModulus gives the shard that has sent a ConsumerUpdate, as the remainder of its correlation id.
	ShardModulus = groupdir.Max
)

// step is a step of the handshake.
type step uint8

const (
	awaitProperties step = iota
	awaitMechanisms
	awaitLogin
	awaitTune
	awaitOpen
)

// handshake handles a frame before Open. Each command is taken once, which bounds the output to a client that has not logged in.
func (c *conn) handshake(f *wire.Frame) error {
	if f.Key&^wire.Response == wire.Tune && c.step == awaitTune {
		return c.tune(f)
	}
	switch correlation := f.Uint32(); {
	case f.Key == wire.PeerProperties && c.step == awaitProperties:
		c.step, c.Facts().Properties = awaitMechanisms, amqp.Table{}
		for key, value := range f.Properties() {
			c.Facts().Properties[key[:min(len(key), math.MaxUint8)]] = value
		}
		c.answer(f.Key|wire.Response, correlation, wire.OK, map[string]string{
			"product": "Millrace", "version": compatibleVersion, "millrace_version": c.cfg.Version, "platform": "Go",
			"cluster_name": c.Config.Access().ClusterName(), "sync": c.Config.SyncLevel(),
		})
	case f.Key == wire.SASLHandshake && c.step <= awaitMechanisms:
		c.step = awaitLogin
		c.answer(f.Key|wire.Response, correlation, wire.OK, c.mechanisms())
	case f.Key == wire.SASLAuthenticate && c.step <= awaitLogin:
		return c.authenticate(correlation, f)
	case f.Key == wire.Open && c.step == awaitOpen:
		return c.open(correlation, f)
	default:
		return unknownFrame(f)
	}
	return f.Err()
}

// answer sends a frame that lets the handshake go on, unless the client has had it.
func (c *conn) answer(key wire.Key, fields ...any) {
	if c.MustAnswer() {
		c.send(key, fields...)
	}
}

func (c *conn) mechanisms() (names []string) {
	for _, m := range c.cfg.SASL.Offered(c.Listener) {
		names = append(names, string(m))
	}
	return names
}

func (c *conn) credentials(response []byte) (access.Credentials, error) {
	facts := c.Facts()
	response = frontend.WithoutOwnIdentity(facts.Mechanism, response)
	credentials, err := c.cfg.SASL.Credentials(c.Listener, facts.Mechanism, string(response), facts.VerifiedCertificate())
	credentials.Protocol = "stream"
	return credentials, err
}

func (c *conn) authenticate(correlation uint32, f *wire.Frame) (err error) {
	mechanism, response := f.Text(), f.Bytes()
	if err := f.Err(); err != nil {
		return err
	}
	if !slices.Contains(c.mechanisms(), mechanism) {
		c.send(f.Key|wire.Response, correlation, wire.UnknownMechanism)
		return frontend.ErrEnd
	}
	c.Facts().Mechanism = mechanism
	if c.login, err = c.Login(c.credentials(response)); errors.Is(err, frontend.ErrLoginRefused) {
		c.send(f.Key|wire.Response, correlation, wire.AuthenticationFailed)
	}
	if err != nil {
		return frontend.ErrEnd
	}
	c.step = awaitTune
	c.answer(f.Key|wire.Response, correlation, wire.OK)
	c.answer(wire.Tune, c.cfg.frameMax(), uint32(c.cfg.Heartbeat/time.Second))
	return nil
}

// renew takes a new secret for an open connection, such as a token.
func (c *conn) renew(r *request) error {
	if r.Text() != c.Facts().Mechanism {
		return wire.MechanismChanged
	}
	credentials, err := c.credentials(r.Bytes())
	switch {
	case err == nil && c.login.Renew == nil && credentials.Name != c.login.Name:
		return wire.UserChanged
	case err != nil || c.Client.Rights.Renew(credentials.Password) != nil:
		c.Interrupt(&closeError{wire.AuthenticationFailed, "the new secret was refused"})
		return wire.AuthenticationFailed
	}
	return nil
}

func (c *conn) tune(f *wire.Frame) error {
	facts := c.Facts()
	facts.FrameMax = max(min(cmp.Or(f.Uint32(), math.MaxUint32), c.cfg.frameMax()), minFrameMax)
	c.step, facts.Heartbeat = awaitOpen, time.Duration(min(f.Uint32(), math.MaxUint16))*time.Second
	return f.Err()
}

func (c *conn) open(correlation uint32, f *wire.Frame) error {
	facts, vhost := c.Facts(), f.Text()
	if err := f.Err(); err != nil {
		return err
	}
	name, _ := facts.Properties["connection_name"].(string)
	err := c.Connect(c.login, name, vhost, c)
	if err == nil {
		err = c.Client.Memory.Reserve(connBytes + frontend.TableMemory(facts.Properties))
	}
	if err == nil && c.Client.Host.Sharded() {
		shard, _ := c.Client.Host.Shard()
		c.correlation, err = uint32(shard), c.Client.Memory.Reserve(2*SwitchBuffer)
	}
	if err == nil {
		c.session, err = c.Client.OpenSession(1)
	}
	if _, refused := errors.AsType[*refusal.Error](err); refused {
		c.LogClose(frontend.Refused, err, err)
		c.send(wire.Open|wire.Response, correlation, wire.VHostRefused, 0)
		return frontend.ErrEnd
	} else if err != nil {
		return err
	}
	// Open names the node that has accepted the client, which reconnects until Metadata agrees. Metadata names this node instead only if an
	// operator has said how to reach it; a guess could lock out a client that the relay can serve.
	c.address = cmp.Or(c.relayedBy, c.cfg.Address(&facts.Identity))
	host, port := SplitAddress(c.address)
	c.send(wire.Open|wire.Response, correlation, wire.OK, map[string]string{"advertised_host": host, "advertised_port": port})
	if host, port := c.cfg.Advertised(facts.TLS != nil); host != "" && port != "" {
		c.address = net.JoinHostPort(host, port)
	}
	if c.frameMax = int(facts.FrameMax); facts.Heartbeat > 0 {
		c.Out.StartHeartbeats(facts.Heartbeat / 2)
	}
	c.Opened(3*facts.Heartbeat, facts.Heartbeat/4) // clients send only one heartbeat in each interval
	return c.session.SelectConfirms()
}
