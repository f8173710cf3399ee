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
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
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
	MayEcho  bool   // the broker must not return the link's own messages
	// StateTopic, unless it is empty, gets the retained will "0". See also [End.Announce].
	StateTopic string
	spec.MQTTPeer
}

// End is a connection to a broker. One goroutine may read, and any may write.
type End struct {
	limits
	// Resumed says that the broker had a session.
	Resumed bool

	uri        spec.URI
	stateTopic string
	conn       *socket
	version    mqtt.Version
	packets    *bufio.Scanner
	packet     mqtt.Packet
	requests   atomic.Int64 // grows before and after each write that the broker might refuse
}

const stepsPerRequest = 2

// lostError is the end of a connection.
type lostError struct {
	error
	end  *End
	code mqtt.ReasonCode // of the broker's DISCONNECT, if it has sent one
}

func (e *lostError) Unwrap() error { return e.error }

var (
	errVersion = errors.New("the broker has neither MQTT 5.0 nor Mosquitto's bridge mode, so no topic may go both ways")
	errWill    = errors.New("the broker refuses the will")
)

// offers returns the versions to try, the best first.
func (o *Options) offers() (all []mqtt.Connect) {
	if !o.Legacy {
		all = append(all, mqtt.Connect{Version: mqtt.V5})
	}
	if o.TryPrivate {
		all = append(all, mqtt.Connect{Version: mqtt.V311, Bridge: true})
	}
	if !o.TryPrivate || !o.MayEcho {
		all = append(all, mqtt.Connect{Version: mqtt.V311})
	}
	return all
}

// Open connects with the best version that the broker accepts. The caller closes what dial has returned.
func Open(ctx context.Context, o Options, dial func() (net.Conn, error)) (*End, error) {
	var will *mqtt.Will
	if o.StateTopic != "" {
		will = &mqtt.Will{Topic: []byte(o.StateTopic), Payload: []byte("0"), QoS: 1, Retain: !o.NoRetain}
	}
	for offers := o.offers(); len(offers) > 0; {
		conn, err := dial()
		if err != nil {
			return nil, err
		}
		connect := offers[0]
		connect.Will = will
		e := &End{uri: o.URI, stateTopic: o.StateTopic, conn: &socket{Conn: conn}, version: connect.Version}
		e.packets = bufio.NewScanner(e.conn)
		e.packets.Buffer(nil, mqtt.MaxPacket)
		e.packets.Split(mqtt.SplitInto(&e.packet, e.version, mqtt.MaxPacket))
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		err = e.connect(&connect, &o)
		stop()
		if err == errVersion {
			offers = offers[1:]
		} else if err != errWill {
			return e, err
		}
		conn.Close()
	}
	return nil, errVersion
}

// connect returns errWill after it has changed the will to one that the broker may accept.
func (e *End) connect(c *mqtt.Connect, o *Options) error {
	c.ClientID, c.Clean, c.KeepAlive = []byte(o.ClientID), o.Discard, uint16(o.URI.Heartbeat/time.Second)
	c.HasUser, c.HasPassword, c.User, c.Password = o.URI.HasCredentials, o.URI.Password != "", []byte(o.URI.User), []byte(o.URI.Password)
	if !o.Discard {
		c.Properties = c.Properties.AppendNumber(mqtt.SessionExpiry, math.MaxUint32).AppendNumber(mqtt.ReceiveMaximum, cmp.Or(o.Window, maxWindow))
	}
	c.Properties = c.Properties.AppendPair([]byte(topicfilter.BridgeProperty), []byte("1"))
	if err := e.request(mqtt.AppendConnect(nil, c)); err != nil {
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
	case a.Code == retainNotSupported && c.Will != nil && c.Will.Retain:
		c.Will.Retain = false
		return errWill
	case a.Code == qosNotSupported && c.Will != nil && c.Will.QoS > 0:
		c.Will.QoS = 0
		return errWill
	case err == nil && a.Code.Failed():
		return fmt.Errorf("the login was refused: %s", reason(a.Code, a.Properties))
	}
	e.Resumed, e.limits = a.SessionPresent, limitsOf(o, e.version, a.Properties)
	return err
}

// URI returns the alternative that the end has connected to.
func (e *End) URI() spec.URI { return e.uri }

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
	e.conn.patience = patience
	if !e.packets.Scan() {
		return mqtt.Packet{}, &lostError{cmp.Or(e.packets.Err(), io.EOF), e, mqtt.Success}
	}
	if e.packet.Type == mqtt.DISCONNECT {
		d, _ := mqtt.ParseDisconnect(e.packet, e.version) // a malformed one ends the link too
		return e.packet, &lostError{fmt.Errorf("disconnected: %s", reason(d.Code, d.Properties)), e, d.Code}
	}
	return e.packet, nil
}

func (e *End) write(packets []byte) error {
	if err := e.conn.writeAll(packets); err != nil {
		return &lostError{err, e, mqtt.Success}
	}
	return nil
}

// request is write for packets that the broker might refuse by hanging up.
func (e *End) request(packets []byte) error {
	e.requests.Add(1)
	defer e.requests.Add(1)
	return e.write(packets)
}

func (e *End) ack(kind mqtt.Type, id uint16) error {
	return e.write(mqtt.AppendAck(nil, e.version, mqtt.Ack{Type: kind, ID: id}))
}

// The values of Retain Handling.
const retainedAlways, retainedIfNew, retainedNever = 0, 1, 2

func (e *End) subscription(id uint16, r spec.TopicRule, retained uint8, properties mqtt.Properties) []byte {
	f := mqtt.Filter{Name: []byte(r.Filter), Options: mqtt.Options{QoS: r.QoS}}
	if e.version == mqtt.V5 {
		f.NoLocal, f.RetainAsPublished, f.RetainHandling = !r.IsShared(), true, retained // MQTT-3.8.3-4
	}
	return mqtt.AppendSubscribe(nil, e.version, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: id, Properties: properties, Filters: []mqtt.Filter{f}})
}

func (e *End) unsubscription(id uint16, filter string) []byte {
	return mqtt.AppendSubscribe(nil, e.version, mqtt.UNSUBSCRIBE, &mqtt.Subscribe{ID: id, Filters: []mqtt.Filter{{Name: []byte(filter)}}})
}

// announcementID is the packet identifier of [End.Announce]. A message for which its source has chosen the same one waits for that ack.
const announcementID = 1 << 15

// Announce publishes the state "connected", if the end has a state topic. It must precede [Run], which takes the ack. It has the will's QoS,
// so a subscriber that was away gets both.
func (e *End) Announce() error {
	if e.stateTopic == "" {
		return nil
	}
	return e.request(mqtt.AppendPublish(nil, e.version, &mqtt.Publish{
		Topic: []byte(e.stateTopic), QoS: min(e.maxQoS, 1), ID: announcementID, Retain: e.retains, Payload: []byte("1"),
	}))
}

// SubscribeAndClose leaves a session that collects messages. [Run] reports the filters that are refused.
func (e *End) SubscribeAndClose(rules []spec.TopicRule) (err error) {
	defer e.conn.Close()
	rules = widest(rules)
	for i := 0; i < len(rules) && err == nil; i++ {
		if err = e.write(e.subscription(1, rules[i], retainedNever, nil)); err == nil {
			err = e.await(mqtt.SUBACK)
		}
	}
	return err
}

// Abandon leaves a session that keeps its messages, but collects no more.
func (e *End) Abandon(rules []spec.TopicRule) error {
	for _, filter := range Filters(rules) {
		if e.checkFilter(filter) != nil {
			continue
		}
		if err := cmp.Or(e.write(e.unsubscription(1, filter)), e.await(mqtt.UNSUBACK)); err != nil {
			return err
		}
	}
	return nil
}

// await skips packets until one has the given type. The broker keeps the messages among them, which get no ack.
func (e *End) await(kind mqtt.Type) error {
	for {
		if p, err := e.read(timeout); err != nil || p.Type == kind {
			return err
		}
	}
}
