package mqttsn

import (
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	wire "github.com/millrace-mq/millrace/internal/wire/snwire"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
)

// cleanExpiry, in seconds, lets a clean session outlast a restart of the broker during the longest sleep.
const cleanExpiry = 2 * math.MaxUint16

func (c *client) isClean() bool { return c.request.Flags&wire.Clean != 0 }

func (c *client) session() sensor.State {
	return sensor.State{Clean: c.isClean(), KeepAlive: c.request.Duration, Sleep: c.sleep, Paused: c.sleep > 0 && c.state != awake}
}

// join connects to the broker, which also is the only way to give it a new will. The answer is PingResp for a sleeper that only the broker
// knows.
func (c *client) join(answer wire.Type) {
	c.state, c.joined = joining, answer
	c.relink(answer)
}

// relink replaces the link. The unacked messages return to their queue.
func (c *client) relink(answer wire.Type) {
	state, expiry := c.session(), uint32(math.MaxUint32)
	if state.Clean {
		expiry = cleanExpiry
	}
	state.KeepsWill = answer == wire.ConnAck && c.request.Flags&wire.Will == 0
	connect := mqtt.Connect{ClientID: []byte(c.request.Data), Clean: state.Clean && answer == wire.ConnAck}
	connect.Properties = state.AppendTo(nil).AppendNumber(mqtt.SessionExpiry, expiry).
		AppendNumber(mqtt.ReceiveMaximum, prefetch).AppendNumber(mqtt.MaximumPacketSize, maxPacket)
	if answer == wire.PingResp {
		connect.Properties = connect.Properties.AppendText(mqtt.AuthenticationMethod, []byte(sensor.WakeMethod))
	}
	if len(c.will.Topic) > 0 {
		connect.Will = &c.will
	}
	var farewell mqtt.Disconnect
	if c.link != nil && c.link.sleeps && c.saves { // the broker keeps the sleep and its will until the next link has the session
		farewell.Code = mqtt.DisconnectWithWill
	}
	c.link.disconnect(farewell)
	c.outbox.dropUnacked()
	clear(c.requests.topics)
	c.link = c.gateway.dial(c.address, connect, c.link, c.receive)
	c.link.sleeps, c.link.fetched = c.sleep > 0, !state.Paused
}

// connected handles the broker's CONNACK.
func (c *client) connected(a mqtt.Connack) {
	stored := sensor.Parse(a.Properties)
	c.saves = stored != nil
	if c.state != joining { // the link was replaced during a sleep; after a refusal the broker closes it
		return
	}
	wakes := c.joined == wire.PingResp
	if !wakes {
		c.send(wire.Packet{Type: c.joined, Code: codeOf(a.Code)})
	} else if codeOf(a.Code) == wire.NotSupported { // after congestion the sensor should repeat its PINGREQ, and keep its session
		c.send(wire.Packet{Type: wire.Disconnect})
	}
	if a.Code.Failed() {
		c.link.disconnect(mqtt.Disconnect{})
		c.forget()
		return
	}
	if stored != nil {
		c.restore(stored)
	}
	c.state, c.heardAt = active, time.Now()
	c.allowSilence(c.request.Duration)
	if c.sleep > 0 {
		c.state = asleep
		c.allowSilence(c.sleep)
	} else if c.joined == wire.ConnAck {
		c.topics.doubtAll()
	}
	if wakes {
		c.wake()
	}
}

func (c *client) restore(stored *sensor.State) {
	c.request.Duration, c.sleep = stored.KeepAlive, stored.Sleep
	if stored.Clean {
		c.request.Flags |= wire.Clean
	}
	if stored.Will != nil {
		c.will = *stored.Will
	}
	if c.topics.byName == nil {
		c.topics.restore(stored.Topics)
	}
}

func (c *client) wake() {
	c.state, c.outbox.lingerEnd = awake, time.Time{}
	c.outbox.restart()
	c.save(wire.Packet{})
}

// save logs the session, and then sends the answer unless it is zero.
func (c *client) save(answer wire.Packet) {
	if !c.saves {
		c.confirm(answer)
		return
	}
	l, state := c.link, c.session()
	state.Topics = c.topics.encode()
	l.write(sensor.AppendAuth(nil, mqtt.Disconnect{Properties: state.AppendTo(nil)}))
	l.answers, l.sleeps, l.fetched = append(l.answers, answer), c.sleep > 0, l.fetched || !state.Paused
}

// saved handles the broker's AUTH, which it has sent after the sync of the session's record.
func (c *client) saved(code mqtt.ReasonCode) {
	c.confirm(c.link.answers[0])
	c.link.answers = c.link.answers[1:]
	if o := &c.outbox; code == sensor.MessagesWait && len(o.items) == 0 && o.due.IsZero() {
		o.due = time.Now().Add(firstLinger)
	}
}

func (c *client) confirm(answer wire.Packet) {
	if answer.Type == wire.RegAck {
		c.topics.setKnown(answer.Topic, true)
	}
	if answer.Type != 0 {
		c.send(answer)
	}
}

// returnPrefetched gives back the messages that were on their way when the client fell asleep, so that their queue's rules apply to them.
func (c *client) returnPrefetched() {
	if c.saves && c.link.fetched && len(c.link.answers)+len(c.requests.topics) == 0 && slices.ContainsFunc(c.outbox.items, item.needsAck) {
		c.relink(0)
	}
}
