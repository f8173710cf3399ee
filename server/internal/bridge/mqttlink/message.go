package mqttlink

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// stage says how far a message has come.
type stage int

const (
	waiting  stage = iota // to be sent, or set aside
	sent                  // the destination's answer is due
	received              // it has QoS 2, and the destination's PUBCOMP is due
)

// message is a message that is crossing.
type message struct {
	mqtt.Publish        // as the source has sent it
	mapped       string // its topic at the destination

	stage    stage
	cause    error     // why it must be set aside
	partial  bool      // the destination has acked it all the same
	refusal  error     // why it waits until retryAt
	retryAt  time.Time // zero if it need not wait
	failures int       // refusals without a reason
}

// parse copies a PUBLISH, and takes out its subscription identifiers. A malformed one must be acked too, or it would return forever. So parse
// fails only if it cannot find the packet identifier.
func parse(p mqtt.Packet, v mqtt.Version) (m *message, subscriptions []uint32, err error) {
	m, p.Body = new(message), bytes.Clone(p.Body)
	if m.Publish, err = mqtt.ParsePublish(p, v); err != nil {
		m.Publish, m.cause = mqtt.Publish{QoS: m.QoS, Payload: p.Body}, fmt.Errorf("the body is a PUBLISH that this broker cannot read: %w", err)
		if m.QoS == 0 {
			return m, nil, nil
		}
		if len(p.Body) < 2 || len(p.Body) < 4+int(binary.BigEndian.Uint16(p.Body)) {
			return nil, nil, err
		}
		m.ID = binary.BigEndian.Uint16(p.Body[2+int(binary.BigEndian.Uint16(p.Body)):])
	}
	var others mqtt.Properties
	for property := range m.Properties.All() {
		if property.ID == mqtt.SubscriptionID {
			subscriptions = append(subscriptions, property.Number)
		} else if property.ID != mqtt.TopicAlias {
			others = others.AppendProperty(property)
		}
	}
	m.Properties = others
	return m, subscriptions, nil
}

// to returns the message as a broker accepts it (MQTT-3.2.2-11, MQTT-3.2.2-14).
func (m *message) to(e *End) *mqtt.Publish {
	p := m.Publish
	p.Topic, p.QoS, p.Retain = []byte(m.mapped), min(p.QoS, e.maxQoS), p.Retain && e.retains
	p.Dup = p.Dup && p.QoS > 0
	return &p
}

func (m *message) size() int { return 200 + len(m.Topic) + len(m.Properties) + len(m.Payload) }

// content identifies the messages with one topic and payload.
type content struct{ topic, payload uint64 }

var seed = maphash.MakeSeed()

func (m *message) topicHash() uint64 { return maphash.Bytes(seed, m.Topic) }
func (m *message) content() content  { return content{m.topicHash(), maphash.Bytes(seed, m.Payload)} }

// maxRemembered limits each table of messages or topics. A forgotten entry costs a repeat, but never a message.
const maxRemembered = 10_000

// remember adds an entry to a table, which may be nil, and empties a full one first.
func remember[K comparable, V any](table *map[K]V, key K, value V) {
	if *table == nil || len(*table) >= maxRemembered {
		*table = map[K]V{}
	}
	(*table)[key] = value
}
