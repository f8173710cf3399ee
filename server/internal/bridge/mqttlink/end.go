package mqttlink

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/topicfilter"
	"github.com/millrace-mq/millrace/server/mqtt"
)

const (
	maxWindow = 20 // as in Mosquitto
	timeout   = time.Minute
)

// Options say how to connect to a broker.
type Options struct {
	URI      spec.URI
	ClientID string
	Window   uint32 // limits the unacked messages from the broker; 0 is the default
	Discard  bool   // end the session
	Legacy   bool   // do not try MQTT 5.0
	MayEcho  bool   // the broker must not return the link's own messages
}

// End is a connection to a broker. One goroutine may read, and any may write.
type End struct {
	// Window limits the unacked messages to the broker.
	Window uint32
	// Resumed says that the broker had a session.
	Resumed bool

	uri     spec.URI
	conn    net.Conn
	version mqtt.Version
	packets *bufio.Scanner
	packet  mqtt.Packet
	maxQoS  uint8
}

var errVersion = errors.New("the broker has neither MQTT 5.0 nor Mosquitto's bridge mode, so no topic may go both ways")

// Open connects with the best version that the broker accepts. The caller closes what dial has returned.
func Open(ctx context.Context, o Options, dial func() (net.Conn, error)) (*End, error) {
	tries := []mqtt.Connect{{Version: mqtt.V5}, {Version: mqtt.V311, Bridge: true}, {Version: mqtt.V311}}
	if o.Legacy { // such a broker may hang up on the bridge flag too
		tries = []mqtt.Connect{{Version: mqtt.V311, Bridge: o.MayEcho}}
	} else if o.MayEcho {
		tries = tries[:2]
	}
	for _, connect := range tries {
		conn, err := dial()
		if err != nil {
			return nil, err
		}
		e := &End{uri: o.URI, conn: conn, version: connect.Version, packets: bufio.NewScanner(conn), Window: maxWindow, maxQoS: 2}
		e.packets.Buffer(nil, mqtt.MaxPacket)
		e.packets.Split(mqtt.SplitInto(&e.packet, e.version, mqtt.MaxPacket))
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		err = e.connect(&connect, &o)
		if stop(); err != errVersion {
			return e, err
		}
	}
	return nil, errVersion
}

func (e *End) connect(c *mqtt.Connect, o *Options) error {
	c.ClientID, c.Clean, c.KeepAlive = []byte(o.ClientID), o.Discard, uint16(o.URI.Heartbeat/time.Second)
	c.HasUser, c.HasPassword, c.User, c.Password = o.URI.HasCredentials, o.URI.Password != "", []byte(o.URI.User), []byte(o.URI.Password)
	if !o.Discard {
		c.Properties = c.Properties.AppendNumber(mqtt.SessionExpiry, math.MaxUint32).AppendNumber(mqtt.ReceiveMaximum, cmp.Or(o.Window, maxWindow))
	}
	if err := e.write(mqtt.AppendConnect(nil, c)); err != nil {
		return err
	}
	p, err := e.read(o.URI.ConnectionTimeout)
	if err != nil || p.Type != mqtt.CONNACK {
		return fmt.Errorf("no CONNACK: %w", cmp.Or(err, errors.New(p.Type.String())))
	}
	a, err := mqtt.ParseConnack(p, e.version)
	switch {
	case string(p.Body) == "\x00\x01", a.Code == mqtt.UnsupportedVersion:
		return errVersion
	case err == nil && a.Code.Failed():
		return fmt.Errorf("the login was refused: %s", reason(a.Code, a.Properties))
	}
	e.Resumed = a.SessionPresent
	for p := range a.Properties.All() {
		switch p.ID {
		case mqtt.ReceiveMaximum:
			e.Window = min(e.Window, p.Number)
		case mqtt.MaximumQoS:
			e.maxQoS = uint8(p.Number)
		}
	}
	return err
}

// Address returns the address from which the broker sees the connection.
func (e *End) Address() string { return e.conn.LocalAddr().String() }

func reason(code mqtt.ReasonCode, properties mqtt.Properties) string {
	if text, ok := properties.Text(mqtt.ReasonString); ok {
		return fmt.Sprintf("%s, %.200q", code, text)
	}
	return code.String()
}

// read returns a packet that is valid until the next call. It waits forever if patience is 0.
func (e *End) read(patience time.Duration) (mqtt.Packet, error) {
	var deadline time.Time
	if patience > 0 {
		deadline = time.Now().Add(patience)
	}
	if err := e.conn.SetReadDeadline(deadline); err != nil || !e.packets.Scan() {
		return mqtt.Packet{}, cmp.Or(err, e.packets.Err(), io.EOF)
	}
	if e.packet.Type == mqtt.DISCONNECT {
		d, _ := mqtt.ParseDisconnect(e.packet, e.version) // a malformed one ends the link too
		return e.packet, fmt.Errorf("disconnected: %s", reason(d.Code, d.Properties))
	}
	return e.packet, nil
}

func (e *End) write(packets []byte) error {
	_ = e.conn.SetWriteDeadline(time.Now().Add(timeout)) // the write reports a closed connection
	_, err := e.conn.Write(packets)
	return err
}

func (e *End) ack(kind mqtt.Type, id uint16) error {
	return e.write(mqtt.AppendAck(nil, e.version, mqtt.Ack{Type: kind, ID: id}))
}

// The values of Retain Handling.
const retainedAlways, retainedIfNew, retainedNever = 0, 1, 2

func (e *End) subscription(id uint16, r spec.TopicRule, retained uint8) []byte {
	f := mqtt.Filter{Name: []byte(r.Filter), Options: mqtt.Options{QoS: r.QoS}}
	if e.version == mqtt.V5 {
		f.NoLocal, f.RetainAsPublished, f.RetainHandling = true, true, retained
	}
	return mqtt.AppendSubscribe(nil, e.version, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: id, Filters: []mqtt.Filter{f}})
}

// widest joins each filter with one that covers it, at the higher QoS, because some brokers send a copy for each filter. Filters that only
// overlap are joined if one has QoS 2: the result also fetches unwanted topics, which only exactly-once delivery is worth.
func widest(rules []spec.TopicRule) (kept []spec.TopicRule) {
	for _, r := range rules {
		for before := -1; before != len(kept); {
			before = len(kept)
			kept = slices.DeleteFunc(kept, func(other spec.TopicRule) bool { return absorb(&r, other) })
		}
		kept = append(kept, r)
	}
	return kept
}

func absorb(r *spec.TopicRule, other spec.TopicRule) bool {
	if !topicfilter.Overlap(r.Filter, other.Filter) {
		return false
	}
	joined, qos := topicfilter.Join(r.Filter, other.Filter), max(r.QoS, other.QoS)
	if qos < 2 && joined != r.Filter && joined != other.Filter {
		return false
	}
	r.Filter, r.QoS = joined, qos
	return true
}

// Unsubscribe ends the subscriptions that only former rules need. It subscribes to the new filters first, so that there is no gap.
func (e *End) Unsubscribe(former, rules []spec.TopicRule) error {
	var packets []byte
	request := mqtt.Subscribe{ID: 1}
	rules = widest(rules)
	for _, r := range rules {
		packets = append(packets, e.subscription(1, r, retainedIfNew)...)
	}
	for _, r := range slices.Concat(former, widest(former)) {
		if !slices.ContainsFunc(rules, func(other spec.TopicRule) bool { return other.Filter == r.Filter }) {
			request.Filters = append(request.Filters, mqtt.Filter{Name: []byte(r.Filter)})
		}
	}
	if request.Filters == nil {
		return nil
	}
	return e.write(mqtt.AppendSubscribe(packets, e.version, mqtt.UNSUBSCRIBE, &request))
}

// SubscribeAndClose leaves a session that collects messages. [Run] reports the filters that are refused.
func (e *End) SubscribeAndClose(rules []spec.TopicRule) (err error) {
	defer e.conn.Close()
	rules = widest(rules)
	for i := 0; i < len(rules) && err == nil; i++ {
		if err = e.write(e.subscription(1, rules[i], retainedNever)); err == nil {
			err = e.await(mqtt.SUBACK)
		}
	}
	return err
}

// Abandon leaves a session that keeps its messages, but collects no more.
func (e *End) Abandon(rules []spec.TopicRule) error {
	if err := e.Unsubscribe(rules, nil); err != nil || len(rules) == 0 {
		return err
	}
	return e.await(mqtt.UNSUBACK)
}

// await skips packets until one has the given type. The broker keeps the messages among them, which get no ack.
func (e *End) await(kind mqtt.Type) error {
	for {
		if p, err := e.read(timeout); err != nil || p.Type == kind {
			return err
		}
	}
}
