package mqtttest

import (
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// T receives failures. testing.TB implements it.
type T interface {
	Helper()
	Fatalf(format string, args ...any)
}

// Client is a Conn whose own methods fail the test when the expected answer does not come. It belongs to one goroutine at a time.
type Client struct {
	*Conn
	// OnOther, if set, gets the packets that arrive before an expected one. It returns false to fail the test.
	OnOther func(mqtt.Packet) bool

	t T
}

// NewClient wraps a connection. If t has a Cleanup method, the socket is closed when the test ends.
func NewClient(t T, socket net.Conn, v mqtt.Version, timeout time.Duration) *Client {
	if t, ok := t.(interface{ Cleanup(func()) }); ok {
		t.Cleanup(func() { _ = socket.Close() })
	}
	return &Client{Conn: New(socket, v, timeout), t: t}
}

// DialClient is NewClient for a TCP address.
func DialClient(t T, address string, v mqtt.Version, timeout time.Duration) *Client {
	t.Helper()
	socket, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return NewClient(t, socket, v, timeout)
}

func (c *Client) check(what string, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

// Send sends packets in one write.
func (c *Client) Send(packets ...[]byte) {
	c.t.Helper()
	c.check("write", c.Write(slices.Concat(packets...)))
}

// Expect waits for a packet of the given type. Without OnOther it must be the next one, with one exception: messages may overtake a
// PUBACK or PUBREC, which waits for the disk. Later reads return those messages.
func (c *Client) Expect(want mqtt.Type) mqtt.Packet {
	c.t.Helper()
	var early []mqtt.Packet
	for {
		p, err := c.Read()
		c.check("waiting for "+want.String(), err)
		switch {
		case p.Type == want:
			c.queued = append(c.queued, early...)
			return p
		case c.OnOther == nil && p.Type == mqtt.PUBLISH && (want == mqtt.PUBACK || want == mqtt.PUBREC):
			early = append(early, p)
		case c.OnOther == nil || !c.OnOther(p):
			c.t.Fatalf("got %s % X, want %s", p.Type, p.Body, want)
		}
	}
}

func expectParsed[P any](c *Client, want mqtt.Type, parse func(mqtt.Packet, mqtt.Version) (P, error)) P {
	c.t.Helper()
	parsed, err := parse(c.Expect(want), c.Version)
	c.check("malformed packet", err)
	return parsed
}

// ExpectBytes checks the bytes that arrive next, without the codec.
func (c *Client) ExpectBytes(want string) {
	c.t.Helper()
	c.startTimeout()
	for len(c.unread) < len(want) {
		c.check("read", c.fill())
	}
	if got := c.unread[:len(want)]; string(got) != want {
		c.t.Fatalf("got % x, want % x", got, want)
	}
	c.unread = c.unread[len(want):]
}

// ExpectSilence checks that the connection stays open and no packet arrives for d.
func (c *Client) ExpectSilence(d time.Duration) {
	c.t.Helper()
	if p, err := c.ReadWithin(d); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.check("want silence", err)
		c.t.Fatalf("got %s % X, want nothing", p.Type, p.Body)
	}
}

// ExpectClose skips packets until the broker closes the connection. If codes are given, a DISCONNECT or CONNACK must have one of them,
// and in MQTT 5.0 such a packet must come.
func (c *Client) ExpectClose(codes ...mqtt.ReasonCode) {
	c.t.Helper()
	needsCode := c.Version == mqtt.V5 && len(codes) > 0
	for p, err := c.Read(); !errors.Is(err, ErrClosed); p, err = c.Read() {
		c.check("waiting for the broker to close the connection", err)
		if p.Type == mqtt.DISCONNECT && c.Version != mqtt.V5 {
			c.t.Fatalf("DISCONNECT in MQTT %s", c.Version)
		}
		if p.Type == mqtt.DISCONNECT || p.Type == mqtt.CONNACK {
			if code, _, err := c.Reason(p); err != nil || len(codes) > 0 && !slices.Contains(codes, code) {
				c.t.Fatalf("closed with %v, %v; want %v", code, err, codes)
			}
			needsCode = false
		}
	}
	if needsCode {
		c.t.Fatalf("closed without a code, want %v", codes)
	}
}

// Connect logs in, which must succeed, and reports whether the session was present.
func (c *Client) Connect(id string, options ...Option) (present bool) {
	c.t.Helper()
	return c.ConnectWith(ConnectPacket(c.Version, id, options...))
}

// ConnectWith is Connect for an encoded CONNECT.
func (c *Client) ConnectWith(packet []byte) (present bool) {
	c.t.Helper()
	c.Send(packet)
	a := c.Connack()
	if a.Code != mqtt.Success {
		c.t.Fatalf("CONNECT is refused: %v", a.Code)
	}
	return a.SessionPresent
}

// Connack waits for the answer to CONNECT.
func (c *Client) Connack() mqtt.Connack {
	c.t.Helper()
	return expectParsed(c, mqtt.CONNACK, mqtt.ParseConnack)
}

// Subscribe subscribes and returns a reason code for each filter.
func (c *Client) Subscribe(filters ...mqtt.Filter) []mqtt.ReasonCode {
	c.t.Helper()
	return c.SubscribeWith(mqtt.Subscribe{Filters: filters})
}

// SubscribeWith is Subscribe for a request with properties.
func (c *Client) SubscribeWith(s mqtt.Subscribe) []mqtt.ReasonCode {
	c.t.Helper()
	s.ID = c.RequestID
	c.Send(mqtt.AppendSubscribe(nil, c.Version, mqtt.SUBSCRIBE, &s))
	return expectParsed(c, mqtt.SUBACK, mqtt.ParseSuback).Codes
}

// Unsubscribe removes a subscription and waits for the UNSUBACK.
func (c *Client) Unsubscribe(filter string) {
	c.t.Helper()
	c.Send(mqtt.AppendSubscribe(nil, c.Version, mqtt.UNSUBSCRIBE, &mqtt.Subscribe{ID: c.RequestID, Filters: []mqtt.Filter{Filter(filter, 0)}}))
	c.Expect(mqtt.UNSUBACK)
}

// Publish sends a message, completes its exchange, and returns the code of the PUBACK or PUBREC. It fills in a missing identifier.
func (c *Client) Publish(m mqtt.Publish) (code mqtt.ReasonCode) {
	c.t.Helper()
	if m.QoS > 0 && m.ID == 0 {
		m.ID = 77
	}
	if code = c.BeginPublish(m); m.QoS == 2 && !code.Failed() {
		c.Release(m.ID)
	}
	return code
}

// BeginPublish sends a message and returns the code of its PUBACK or PUBREC. It sends no PUBREL.
func (c *Client) BeginPublish(m mqtt.Publish) mqtt.ReasonCode {
	c.t.Helper()
	c.Send(c.PublishPacket(m))
	switch m.QoS {
	case 1:
		return c.ExpectAck(mqtt.PUBACK, m.ID).Code
	case 2:
		return c.ExpectAck(mqtt.PUBREC, m.ID).Code
	}
	return mqtt.Success
}

// Release sends a PUBREL and returns the code of the PUBCOMP.
func (c *Client) Release(id uint16) mqtt.ReasonCode {
	c.t.Helper()
	c.Ack(mqtt.PUBREL, id)
	return c.ExpectAck(mqtt.PUBCOMP, id).Code
}

// Ack sends a PUBACK, PUBREC, PUBREL or PUBCOMP.
func (c *Client) Ack(kind mqtt.Type, id uint16) {
	c.t.Helper()
	c.Send(mqtt.AppendAck(nil, c.Version, mqtt.Ack{Type: kind, ID: id}))
}

// ExpectAck waits for a PUBACK, PUBREC, PUBREL or PUBCOMP, which must have the given identifier.
func (c *Client) ExpectAck(kind mqtt.Type, id uint16) mqtt.Ack {
	c.t.Helper()
	a := expectParsed(c, kind, mqtt.ParseAck)
	if a.ID != id {
		c.t.Fatalf("%s of %d, want %d", kind, a.ID, id)
	}
	return a
}

// Message waits for a message and leaves it unacknowledged.
func (c *Client) Message() mqtt.Publish {
	c.t.Helper()
	return expectParsed(c, mqtt.PUBLISH, mqtt.ParsePublish)
}

// Disconnect sends a DISCONNECT, waits until the broker has closed the connection, and closes the socket.
func (c *Client) Disconnect() {
	c.t.Helper()
	c.disconnect(mqtt.Success)
}

// DisconnectWithWill is Disconnect, but asks the broker to publish the will.
func (c *Client) DisconnectWithWill() {
	c.t.Helper()
	c.disconnect(mqtt.DisconnectWithWill)
}

func (c *Client) disconnect(code mqtt.ReasonCode) {
	c.t.Helper()
	c.Send(mqtt.AppendDisconnect(nil, c.Version, &mqtt.Disconnect{Code: code}))
	c.ExpectClose()
	_ = c.Close()
}
