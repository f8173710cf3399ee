package mqttsn

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
)

const (
	maxRequests = 64
	maxRecent   = 4096
)

// requests is the state of a client's publishes and subscribes, by their IDs.
type requests struct {
	topics map[uint16]uint16 // of those that the broker has not answered
	recent map[uint16]recent // messages with QoS 2
}

type recent struct {
	sum      uint32
	at       time.Time
	released bool
}

// admit reports whether to forward a request. It drops a retransmission while the broker's answer is pending.
func (r *requests) admit(p wire.Packet) bool {
	if r.topics == nil {
		r.topics, r.recent = map[uint16]uint16{}, map[uint16]recent{}
	}
	if _, open := r.topics[p.ID]; open || len(r.topics) >= maxRequests || p.Type == wire.Publish && p.Flags.QoS() == 2 && !r.admitOnce(p) {
		return false
	}
	r.topics[p.ID] = p.Topic
	return true
}

// admitOnce holds back a copy of a PUBLISH that its PUBREL has overtaken, because the broker has forgotten the ID by then. The copy gets
// no answer. So if it is in fact a new message with the same ID and content, the client repeats it until the lifetime has passed.
func (r *requests) admitOnce(p wire.Packet) bool {
	sum, before := crc32.Update(uint32(p.Topic), crc32.IEEETable, []byte(p.Data)), r.recent[p.ID]
	if len(r.recent)%maxRequests == 0 {
		maps.DeleteFunc(r.recent, func(_ uint16, m recent) bool { return m.released && time.Since(m.at) >= lifetime })
	}
	if before.released && before.sum == sum && time.Since(before.at) < lifetime || before == (recent{}) && len(r.recent) >= maxRecent {
		return false
	}
	r.recent[p.ID] = recent{sum: sum, at: time.Now()}
	return true
}

// forward passes a client's request to the broker.
func (c *client) forward(p wire.Packet) {
	switch p.Type {
	case wire.Register:
		answer := wire.Packet{Type: wire.RegAck, ID: p.ID, Topic: c.register(p.Data)}
		if answer.Topic == 0 {
			answer.Code = wire.NotSupported
		}
		c.save(answer)
	case wire.Publish:
		c.publish(p)
	case wire.PubRel:
		if m, ok := c.requests.recent[p.ID]; ok && !m.released {
			c.requests.recent[p.ID] = recent{m.sum, time.Now(), true}
		}
		c.link.ack(mqtt.PUBREL, p.ID, mqtt.Success)
	case wire.Subscribe, wire.Unsubscribe:
		c.subscribe(p)
	}
}

// register returns 0 for a name that is not a topic.
func (c *client) register(name string) uint16 {
	if len(name) > maxName || !message.ValidTopic([]byte(name)) {
		return 0
	}
	return c.topics.register(name, c.gateway.cfg.Topics)
}

func (c *client) publish(p wire.Packet) {
	name := c.topics.names[p.Topic]
	if p.Flags&(wire.Short|wire.Predefined) != 0 {
		name = c.gateway.fixedTopic(p.Flags, p.Topic)
	}
	m := mqtt.Publish{QoS: p.Flags.QoS(), ID: p.ID, Retain: p.Flags&wire.Retain != 0, Topic: []byte(name), Payload: []byte(p.Data)}
	if !message.ValidTopic(m.Topic) {
		c.send(wire.Packet{Type: wire.PubAck, Topic: p.Topic, ID: p.ID, Code: wire.InvalidTopic})
	} else if m.QoS == 0 || c.requests.admit(p) {
		c.link.write(mqtt.AppendPublish(nil, mqtt.V5, &m))
	}
}

func (c *client) subscribe(p wire.Packet) {
	kind, refusal, name := mqtt.SUBSCRIBE, wire.SubAck, p.Data
	if p.Type == wire.Unsubscribe {
		kind, refusal = mqtt.UNSUBSCRIBE, wire.UnsubAck
	}
	if p.Flags&wire.Predefined != 0 && len(name) == 2 {
		p.Topic = binary.BigEndian.Uint16([]byte(name))
		name = c.gateway.cfg.Topics[p.Topic]
	} else if p.Flags&wire.Short == 0 && p.Type == wire.Subscribe {
		p.Topic = c.register(name)
		c.save(wire.Packet{}) // the broker answers in order, so SUBACK follows the sync of the id
	}
	if name == "" {
		c.send(wire.Packet{Type: refusal, ID: p.ID, Code: wire.InvalidTopic})
	} else if c.requests.admit(p) {
		filter := mqtt.Filter{Name: []byte(name), Options: mqtt.Options{QoS: p.Flags.QoS() % wire.Unconnected}}
		c.link.write(mqtt.AppendSubscribe(nil, mqtt.V5, kind, &mqtt.Subscribe{ID: p.ID, Filters: []mqtt.Filter{filter}}))
	}
}

var answers = map[mqtt.Type]wire.Type{
	mqtt.PUBACK: wire.PubAck, mqtt.PUBREC: wire.PubRec, mqtt.PUBCOMP: wire.PubComp, mqtt.SUBACK: wire.SubAck, mqtt.UNSUBACK: wire.UnsubAck,
}

// answer passes on the broker's answer to a request. The broker has sent a PUBACK or PUBREC after the sync of its message.
func (c *client) answer(p *mqtt.Packet) {
	answer := wire.Packet{Type: answers[p.Type]}
	switch answer.Type {
	case 0:
		return
	case wire.SubAck, wire.UnsubAck:
		a, _ := mqtt.ParseSuback(*p, mqtt.V5)
		if answer.ID, answer.Code = a.ID, codeOf(a.Codes[0]); answer.Code == wire.Accepted {
			answer.Flags = wire.Flags(a.Codes[0]) * wire.QoS1
			c.topics.setKnown(c.requests.topics[a.ID], true)
		}
	default:
		a, _ := mqtt.ParseAck(*p, mqtt.V5)
		if answer.ID, answer.Code = a.ID, codeOf(a.Code); a.Type == mqtt.PUBREC && a.Code.Failed() {
			answer.Type = wire.PubAck // PUBREC has no code
			delete(c.requests.recent, a.ID)
		}
	}
	if answer.Type != wire.PubComp {
		answer.Topic = c.requests.topics[answer.ID]
		delete(c.requests.topics, answer.ID)
	}
	c.send(answer)
}
