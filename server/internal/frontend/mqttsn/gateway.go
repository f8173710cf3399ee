package mqttsn

import (
	"errors"
	"math"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
)

// Config configures a gateway.
type Config struct {
	// User and Password are the MQTT login of all clients.
	User, Password string
	// Topics are the predefined topics.
	Topics map[uint16]string
}

// Socket is the part of a *net.UDPConn that a gateway uses.
type Socket interface {
	ReadFromUDPAddrPort([]byte) (int, netip.AddrPort, error)
	WriteToUDPAddrPort([]byte, netip.AddrPort) (int, error)
	LocalAddr() net.Addr
	Close() error
}

const (
	maxClients = 10_000
	maxSources = 1000 // of messages with QoS -1
	maxName    = 255  // bytes of a topic or a client ID
	// lifetime is how long a copy of a datagram is assumed to stay in the network.
	lifetime = 10 * time.Second
)

// Gateway is a net.Listener.
type Gateway struct {
	cfg        Config
	predefined map[string]uint16
	socket     Socket
	accepted   chan net.Conn
	closed     chan struct{}

	mu        sync.Mutex
	byAddress map[netip.AddrPort]*client
	byID      map[string]*client
	sources   map[source]*link
}

// source is where messages with QoS -1 come from. Each has its own link, because the broker closes that after a forbidden topic.
type source struct {
	host  netip.Addr
	topic string
}

// New starts a gateway, which owns the socket.
func New(socket Socket, cfg Config) *Gateway {
	g := &Gateway{
		cfg: cfg, predefined: map[string]uint16{}, socket: socket, accepted: make(chan net.Conn), closed: make(chan struct{}),
		byAddress: map[netip.AddrPort]*client{}, byID: map[string]*client{}, sources: map[source]*link{},
	}
	for id, name := range cfg.Topics {
		g.predefined[name] = max(id, g.predefined[name])
	}
	go g.read()
	return g
}

// Accept implements net.Listener.
func (g *Gateway) Accept() (net.Conn, error) {
	select {
	case conn := <-g.accepted:
		return conn, nil
	case <-g.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener. Like the addresses of the connections, it has the type that the server expects.
func (g *Gateway) Addr() net.Addr { return (*net.TCPAddr)(g.socket.LocalAddr().(*net.UDPAddr)) }

// Close implements net.Listener. The connections stay open until the broker closes them, so its rules for wills apply.
func (g *Gateway) Close() error {
	g.mu.Lock()
	for _, c := range g.byID {
		c.drop()
	}
	err := g.socket.Close()
	g.mu.Unlock()
	<-g.closed
	return err
}

func (g *Gateway) read() {
	defer close(g.closed)
	for buffer := make([]byte, math.MaxUint16); ; {
		n, from, err := g.socket.ReadFromUDPAddrPort(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if p, ok := wire.Parse(buffer[:max(n, 0)]); ok && err == nil {
			g.handle(p, from)
		}
	}
}

// handle answers an address that has not named a client with no more bytes than it has sent.
func (g *Gateway) handle(p wire.Packet, from netip.AddrPort) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch c := g.byAddress[from]; {
	case p.Type == wire.Connect:
		g.connect(p, from)
	case p.Type == wire.Publish && p.Flags.QoS() == wire.Unconnected:
		g.publishUnconnected(p, from)
	case p.Type == wire.PingReq && p.Data != "" && (c == nil || c.request.Data != p.Data):
		g.wake(p, from)
	case c != nil:
		c.handle(p)
	case p.Type != wire.Disconnect || p.Duration > 0: // two gateways must not answer each other forever
		g.send(wire.Packet{Type: wire.Disconnect}, from)
	}
}

func (g *Gateway) send(p wire.Packet, to netip.AddrPort) {
	_, _ = g.socket.WriteToUDPAddrPort(p.Append(nil), to) // a failure is like a loss on the way
}

func (g *Gateway) connect(p wire.Packet, from netip.AddrPort) {
	c := g.byID[p.Data]
	switch {
	case p.Code != wire.ProtocolID || p.Data == "" || len(p.Data) > maxName:
		g.send(wire.Packet{Type: wire.ConnAck, Code: wire.NotSupported}, from)
		return
	case c == nil && len(g.byID) >= maxClients:
		g.send(wire.Packet{Type: wire.ConnAck, Code: wire.Congestion}, from)
		return
	case c == nil:
		c = newClient(g)
	}
	g.move(c, p.Data, from)
	c.connect(p, from)
}

// wake handles a PINGREQ from an address that its client did not have. The client ID decides who wakes (MQTT-SN 1.2, 6.14), because a NAT
// may give an address to several sleepers in turn.
func (g *Gateway) wake(p wire.Packet, from netip.AddrPort) {
	c := g.byID[p.Data]
	if c == nil && len(p.Data) <= maxName && len(g.byID) < maxClients {
		c = newClient(g)
	}
	if c == nil || c.state != gone && c.sleep == 0 {
		g.send(wire.Packet{Type: wire.Disconnect}, from)
		return
	}
	g.move(c, p.Data, from)
	c.address = from
	if c.state == gone {
		c.request, c.silence = wire.Packet{Data: p.Data}, 3*lifetime
		c.join(wire.PingResp)
	}
	c.handle(p)
}

// move gives an address to a client. Another client that had the address keeps its session until it times out.
func (g *Gateway) move(c *client, id string, to netip.AddrPort) {
	if g.byAddress[c.address] == c {
		delete(g.byAddress, c.address)
	}
	g.byID[id], g.byAddress[to] = c, c
}

func (g *Gateway) publishUnconnected(p wire.Packet, from netip.AddrPort) {
	s := source{from.Addr(), g.fixedTopic(p.Flags, p.Topic)}
	l := g.sources[s]
	if s.topic == "" || l == nil && len(g.sources) >= maxSources {
		return
	}
	if l == nil {
		l = g.dial(from, mqtt.Connect{Clean: true}, nil, func(*link, *mqtt.Packet) {})
		g.sources[s] = l
		time.AfterFunc(lifetime, func() {
			g.mu.Lock()
			defer g.mu.Unlock()
			delete(g.sources, s)
			l.disconnect(mqtt.Disconnect{})
		})
	}
	if l.hasRoom() {
		l.write(mqtt.AppendPublish(nil, mqtt.V5, &mqtt.Publish{Topic: []byte(s.topic), Retain: p.Flags&wire.Retain != 0, Payload: []byte(p.Data)}))
	}
}

// fixedTopic returns the name of a short or predefined topic, or "".
func (g *Gateway) fixedTopic(flags wire.Flags, id uint16) string {
	switch flags & (wire.Short | wire.Predefined) {
	case wire.Short:
		return string([]byte{byte(id >> 8), byte(id)})
	case wire.Predefined:
		return g.cfg.Topics[id]
	}
	return ""
}
