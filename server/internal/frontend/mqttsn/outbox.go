package mqttsn

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
)

const (
	// prefetch limits the messages with QoS 1 and 2 in an outbox. The others wait in the log.
	prefetch = 8
	// maxOutbox limits the memory of the messages with QoS 0.
	maxOutbox = 128 << 10

	retryAfter, maxAttempts = 3 * time.Second, 10
	// linger is how long an awake client waits for the messages that its last ack has made room for.
	linger = 200 * time.Millisecond
	// firstLinger is how long it waits for the first message, if the broker has some.
	firstLinger = time.Second
	never       = time.Duration(math.MaxInt64)
)

// outbox holds what the broker has sent for a client. Only the first item is in flight, which keeps the order.
type outbox struct {
	items []item
	bytes int

	sent      wire.Packet // for the first item
	attempts  int
	due       time.Time // of the next attempt, or the end of the linger
	lingerEnd time.Time // zero until a waking client has got a message
	releasing bool      // the broker's PUBREL comes next
}

// item is a PUBLISH with the name of its topic, or a PUBREL.
type item struct {
	wire.Packet
	name    string
	expires time.Time // zero if it never does
}

func (i item) size() int      { return 64 + len(i.name) + len(i.Data) }
func (i item) needsAck() bool { return i.Type == wire.PubRel || i.Flags.QoS() > 0 }

// expired is false for a QoS 2 message that the client may have, because its handshake must end.
func (i item) expired() bool {
	return !i.expires.IsZero() && time.Now().After(i.expires) && (i.Flags.QoS() < 2 || i.Flags&wire.Dup == 0)
}

func (o *outbox) full() bool { return o.bytes >= maxOutbox && !o.releasing }
func (o *outbox) restart()   { o.sent, o.attempts, o.due = wire.Packet{}, 0, time.Time{} }

func (o *outbox) add(p *mqtt.Packet) {
	one, at := item{Packet: wire.Packet{Type: wire.PubRel}}, len(o.items)
	if p.Type == mqtt.PUBREL {
		a, _ := mqtt.ParseAck(*p, mqtt.V5)
		if one.ID = a.ID; o.releasing {
			at, o.releasing = 0, false
		}
	} else {
		m, _ := mqtt.ParsePublish(*p, mqtt.V5)
		one = item{wire.Packet{Type: wire.Publish, Flags: wire.Flags(m.QoS) * wire.QoS1, ID: m.ID, Data: string(m.Payload)}, string(m.Topic), time.Time{}}
		if seconds, ok := m.Properties.Number(mqtt.MessageExpiry); ok {
			one.expires = time.Now().Add(time.Duration(seconds) * time.Second)
		}
		if m.Retain {
			one.Flags |= wire.Retain
		}
		if m.Dup {
			one.Flags |= wire.Dup
		}
	}
	if one.needsAck() || o.bytes < 2*maxOutbox { // a sleeping client cannot slow the broker down
		o.items, o.bytes = slices.Insert(o.items, at, one), o.bytes+one.size()
	}
}

func (o *outbox) remove(i int) {
	o.bytes -= o.items[i].size()
	o.items = slices.Delete(o.items, i, i+1)
	o.restart()
}

// dropUnacked drops what the broker will send again on a new link.
func (o *outbox) dropUnacked() {
	for i, one := range slices.Backward(o.items) {
		if one.needsAck() {
			o.remove(i)
		}
	}
	o.releasing = false
	o.restart()
}

// deliver sends what is due, and returns how long it is until more is.
func (c *client) deliver() time.Duration {
	o := &c.outbox
	for !o.releasing {
		switch wait := time.Until(o.due); {
		case wait > 0 && (o.attempts > 0 || len(o.items) == 0):
			return wait
		case len(o.items) > 0 && o.attempts == 0 && o.items[0].expired():
			c.finishFirst(mqtt.ImplementationError)
			continue
		case len(o.items) == 0 && len(c.link.answers) > 0: // the broker has yet to say whether messages wait
			return never
		case c.state == awake && (len(o.items) == 0 || o.attempts == maxAttempts):
			c.state = asleep
			c.save(wire.Packet{Type: wire.PingResp})
			return never
		case len(o.items) == 0:
			return never
		case o.attempts == maxAttempts:
			c.leave(mqtt.DisconnectWithWill)
			return never
		}
		o.sent, o.attempts, o.due = c.packetFor(o.items[0]), o.attempts+1, time.Now().Add(retryAfter)
		c.send(o.sent)
		if o.sent.Type == wire.Register {
			continue
		}
		if o.items[0].Flags |= wire.Dup; !o.items[0].needsAck() {
			c.finishFirst(mqtt.Success)
		}
	}
	return never
}

// packetFor returns an item's packet, or the REGISTER that must come first.
func (c *client) packetFor(i item) wire.Packet {
	switch p, g, registered := i.Packet, c.gateway, c.topics.byName[i.name] != nil; {
	case p.Type == wire.PubRel:
	case !registered && g.predefined[i.name] != 0:
		i.Flags, i.Topic = p.Flags|wire.Predefined, g.predefined[i.name]
	case !registered && len(i.name) == 2:
		i.Flags, i.Topic = p.Flags|wire.Short, binary.BigEndian.Uint16([]byte(i.name))
	default:
		t := c.topics.assign(i.name, g.cfg.Topics)
		if i.Topic = t.id; !t.known {
			return wire.Packet{Type: wire.Register, Topic: t.id, ID: t.id, Data: i.name}
		}
	}
	return i.Packet
}

// acknowledged handles the client's answer to the packet in flight. It ignores copies of earlier answers.
func (c *client) acknowledged(p wire.Packet) {
	o := &c.outbox
	if p.Type == wire.PubAck && p.Code == wire.InvalidTopic { // the next attempt registers it
		c.topics.setKnown(p.Topic, false)
		if o.sent.Type == wire.Publish && o.sent.ID == p.ID {
			c.topics.assign(o.items[0].name, c.gateway.cfg.Topics)
		}
		return
	}
	if !answersTo(p, o.sent) || p.Code == wire.Congestion {
		return
	}
	code := mqtt.Success
	if p.Code != wire.Accepted {
		code = mqtt.ImplementationError
	} else if p.Type == wire.RegAck {
		c.topics.setKnown(o.sent.Topic, true)
		o.restart()
		return
	}
	c.finishFirst(code)
}

// finishFirst removes the first item, and tells the broker its outcome.
func (c *client) finishFirst(code mqtt.ReasonCode) {
	o := &c.outbox
	first := o.items[0]
	o.remove(0)
	switch {
	case first.Type == wire.PubRel:
		c.link.ack(mqtt.PUBCOMP, first.ID, code)
	case first.Flags.QoS() == 1:
		c.link.ack(mqtt.PUBACK, first.ID, code)
	case first.Flags.QoS() == 2:
		c.link.ack(mqtt.PUBREC, first.ID, code)
		o.releasing = code == mqtt.Success
	}
	if first.needsAck() || o.lingerEnd.IsZero() { // a steady flow with QoS 0 must not keep the client awake
		o.lingerEnd = time.Now().Add(linger)
	}
	o.due = o.lingerEnd
}

func answersTo(answer, sent wire.Packet) bool {
	var want wire.Type
	switch {
	case sent.Type == wire.Register:
		want = wire.RegAck
	case sent.Type == wire.PubRel:
		want = wire.PubComp
	case sent.Flags.QoS() == 2 && answer.Code == wire.Accepted:
		want = wire.PubRec
	case sent.Type == wire.Publish:
		want = wire.PubAck
	}
	return answer.Type == want && answer.ID == sent.ID
}
