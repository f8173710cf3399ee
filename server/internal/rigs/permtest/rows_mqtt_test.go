package permtest

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttWithoutRows are the packets that need no permission, with the reason.
var mqttWithoutRows = map[mqtt.Type]string{
	mqtt.CONNACK:  "is sent only by the broker",
	mqtt.SUBACK:   "is sent only by the broker",
	mqtt.UNSUBACK: "is sent only by the broker",
	mqtt.PINGRESP: "is sent only by the broker",
	mqtt.PINGREQ:  "has no effect",
	mqtt.PUBREC:   "continues a delivery that was allowed",
	mqtt.PUBCOMP:  "ends a delivery that was allowed",
	mqtt.PUBREL:   "ends a PUBLISH that was allowed",
	mqtt.AUTH:     "is a protocol error, because no authentication method is offered",
}

const (
	// subscribe are the rights to subscribe to the tenant's topics with a session of the user's own.
	subscribe = own | read | topics

	liveTopic = "plant/live"
	// The tenant's shared subscription, its queue, and its only member.
	crewFilter = "$share/crew/" + liveTopic
	crewQueue  = "mqtt-shared-crew/" + liveTopic
	workerID   = "worker"
)

func mqttRows() (rows []row) {
	for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		for _, r := range mqttRowsOf(v) {
			r.name = fmt.Sprintf("%s (%s)", r.name, v)
			rows = append(rows, r)
		}
	}
	return append(rows,
		row{name: "CONNECT: delayed will", needs: write | topics, effect: changesSilently, play: delayedWill},
		row{name: "DISCONNECT: with will", needs: write | topics, effect: changesSilently, atExpiry: true, play: func(c *cell) {
			conn := c.mqtt(mqtt.Connect{Version: mqtt.V5, Clean: true, Will: forgedWill()})
			c.begin()
			conn.leave(mqtt.DisconnectWithWill)
			c.endSession(conn.id)
		}},
		row{name: "PUBACK", needs: subscribe, effect: shows(laterSecret), readOnly: true, play: acknowledge},
		row{name: "PUBLISH: topic alias", needs: write | topics, effect: changes, play: publishByAlias},
		row{name: "SUBSCRIBE: open subscription to $SYS", needs: own | read | monitor, effect: shows("bytes/sent"), readOnly: true, play: followSys},
	)
}

// mqttRowsOf returns the rows that every version of the protocol has.
func mqttRowsOf(v mqtt.Version) []row {
	clean, persistent := mqtt.Connect{Version: v, Clean: true}, mqtt.Connect{Version: v}
	return []row{
		{name: "CONNECT", needs: enter, effect: answers, readOnly: true, play: func(c *cell) {
			c.begin()
			c.mqtt(clean)
		}},
		{name: "CONNECT: will", needs: write | topics, effect: changesSilently, atExpiry: true, play: func(c *cell) {
			conn := c.mqtt(mqtt.Connect{Version: v, Clean: true, Will: forgedWill()})
			c.begin()
			conn.hangUp()
			c.endSession(conn.id)
		}},
		resumeOwn("CONNECT: resume its own session", v, liveTopic, false),
		resumeOwn("CONNECT: resume its own session with an unacked message", v, liveTopic, true),
		resumeOwn("CONNECT: resume its own shared subscription", v, "$share/{group}/"+liveTopic, false),
		resume("CONNECT: resume the tenant's session", v, deviceID),
		resume("CONNECT: resume the tenant's shared subscription", v, workerID).after(addWorker),
		takeOver("CONNECT: take over the tenant's session", v, deviceID),
		takeOver("CONNECT: take over the tenant's shared subscription", v, workerID).after(addWorker),
		{name: "CONNECT: disconnect the tenant's publisher", needs: readOrWrite, effect: changes, play: func(c *cell) {
			publisher := c.ownersMQTT(mqtt.Connect{Clean: true, ClientID: fmt.Append(nil, "publisher-", c.serial.Add(1))})
			defer publisher.hangUp()
			c.begin()
			c.mqtt(mqtt.Connect{Version: v, Clean: true, ClientID: publisher.id})
			c.expect(publisher, "")
			c.sawChanges = publisher.ended
		}},

		publishMQTT("PUBLISH: QoS 0", v, mqtt.Publish{Payload: []byte("forged")}),
		publishMQTT("PUBLISH: QoS 1", v, mqtt.Publish{Payload: []byte("forged"), QoS: 1}),
		publishMQTT("PUBLISH: QoS 2", v, mqtt.Publish{Payload: []byte("forged"), QoS: 2}),
		publishMQTT("PUBLISH: retained", v, mqtt.Publish{Payload: []byte("forged"), QoS: 1, Retain: true}),
		publishMQTT("PUBLISH: delete a retained message", v, mqtt.Publish{QoS: 1, Retain: true}),

		subscribeRow("SUBSCRIBE: retained message", clean, deviceTopic, subscribe, secretBody),
		subscribeRow("SUBSCRIBE: retained message by wildcard", clean, "#", subscribe, secretBody),
		subscribeRow("SUBSCRIBE: the tenant's shared subscription", clean, crewFilter, configure|write|read|topics, secretBody).after(addWorker),
		subscribeRow("SUBSCRIBE: $SYS", clean, "$SYS/broker/version", own|read|monitor, version),
		openSubscription("SUBSCRIBE: open subscription with QoS 0", clean, liveTopic, 0),
		openSubscription("SUBSCRIBE: open subscription with QoS 1", persistent, liveTopic, 1),
		openSubscription("SUBSCRIBE: open subscription by wildcard", clean, "+/live", 2),
		openSubscription("SUBSCRIBE: open shared subscription", clean, "$share/{group}/+/live", 1),
		row{name: "SUBSCRIBE: open member of the tenant's group", needs: read | topics, effect: shows(laterSecret), play: func(c *cell) {
			followGroup(c, v)
		}}.after(addWorker),

		{name: "UNSUBSCRIBE: in the tenant's session", needs: write | read | topics, effect: changesSilently, play: func(c *cell) {
			c.begin()
			conn := c.mqtt(mqtt.Connect{Version: v, ClientID: []byte(deviceID)})
			conn.filter(mqtt.UNSUBSCRIBE, mqtt.UNSUBACK, deviceTopic, 0)
			conn.leave(mqtt.Success)
		}},
	}
}

// addWorker gives the tenant a session that has only a shared subscription, and so no queue of its own. A message waits for it.
func addWorker(v *tenant) {
	worker := v.ownersMQTT(mqtt.Connect{ClientID: []byte(workerID)})
	worker.subscribe(crewFilter)
	worker.disconnect()
	v.awaitNoConsumer(crewQueue)
	v.sendLive(secretBody)
}

// sendLive publishes to liveTopic, for which the tenant has no subscription unless a row adds one.
func (v *tenant) sendLive(body string) { v.send("amq.topic", "plant.live", body) }

// withOwnGroup replaces {group} in a filter by a new group whose queue even narrow patterns allow.
func (c *cell) withOwnGroup(filter string) string {
	return strings.Replace(filter, "{group}", string(c.ownClientID()), 1)
}

func forgedWill() *mqtt.Will {
	return &mqtt.Will{Topic: []byte(deviceTopic), Payload: []byte("forged"), QoS: 1, Retain: true}
}

// endSession ends a session of the user by a clean start. The session's will has been published or dropped when it returns.
func (c *cell) endSession(id []byte) {
	c.dialMQTT(&transcript{}, "mqtt", root, password, mqtt.Connect{Version: mqtt.V5, Clean: true, ClientID: id}).disconnect()
}

// delayedWill leaves a will that is published when the session ends, long after its connection.
func delayedWill(c *cell) {
	id, will := c.ownClientID(), forgedWill()
	will.Properties = will.Properties.AppendNumber(mqtt.WillDelay, 3600)
	c.mqtt(mqtt.Connect{Version: mqtt.V5, ClientID: id, Will: will}).leave(mqtt.DisconnectWithWill)
	c.begin()
	c.endSession(id)
}

// resumeOwn is a row whose user comes back to a message that was published while it could still read it.
func resumeOwn(name string, v mqtt.Version, filter string, unacked bool) row {
	return row{name: name, needs: subscribe, effect: shows(laterSecret), readOnly: true, play: func(c *cell) {
		connect := mqtt.Connect{Version: v, ClientID: c.ownClientID()}
		first := c.mqtt(connect)
		first.subscribe(c.withOwnGroup(filter))
		if unacked {
			c.sendLive(laterSecret)
			c.expect(first, laterSecret)
		}
		first.leave(mqtt.Success)
		if !unacked {
			c.sendLive(laterSecret)
		}
		if c.allowed() {
			c.received = nil
		}
		c.begin()
		c.expect(c.mqtt(connect), laterSecret)
	}}
}

// resume is a row that connects with the identifier of one of the tenant's clients.
func resume(name string, v mqtt.Version, id string) row {
	return row{name: name, needs: read | topics, effect: shows(secretBody), play: func(c *cell) {
		c.begin()
		conn := c.mqtt(mqtt.Connect{Version: v, ClientID: []byte(id)})
		c.expect(conn, secretBody)
		conn.leave(mqtt.Success)
	}}
}

// takeOver is a row that ends one of the tenant's sessions by a clean start.
func takeOver(name string, v mqtt.Version, id string) row {
	return row{name: name, needs: read | topics, effect: changes, play: func(c *cell) {
		c.begin()
		c.mqtt(mqtt.Connect{Version: v, Clean: true, ClientID: []byte(id)})
	}}
}

func publishMQTT(name string, v mqtt.Version, m mqtt.Publish) row {
	m.Topic = []byte(deviceTopic)
	return row{name: name, needs: write | topics, effect: effect{changes: true, silent: m.QoS == 0}, play: func(c *cell) {
		conn := c.mqtt(mqtt.Connect{Version: v, Clean: true})
		c.begin()
		conn.publish(m)
	}}
}

// publishByAlias publishes through an alias that the user defined earlier.
func publishByAlias(c *cell) {
	conn := c.mqtt(mqtt.Connect{Version: mqtt.V5, Clean: true})
	m := mqtt.Publish{Topic: []byte(deviceTopic), Payload: []byte("forged"), QoS: 1, Properties: mqtt.Properties{}.AppendNumber(mqtt.TopicAlias, 1)}
	conn.publish(m)
	if c.allowed() {
		c.changed()
	}
	c.begin()
	m.Topic = nil
	conn.publish(m)
}

// subscribeRow returns a row that subscribes to messages which were published before it.
func subscribeRow(name string, connect mqtt.Connect, filter string, needs rights, secret string) row {
	return row{name: name, needs: needs, effect: shows(secret), readOnly: true, play: func(c *cell) {
		conn := c.mqtt(connect)
		c.begin()
		conn.subscribe(filter)
		c.expect(conn, secret)
	}}
}

// openSubscription is a row whose subscription exists when a secret is published.
func openSubscription(name string, connect mqtt.Connect, filter string, qos uint8) row {
	return row{name: name, needs: subscribe, effect: shows(laterSecret), readOnly: true, play: func(c *cell) {
		conn := c.mqtt(connect)
		conn.filter(mqtt.SUBSCRIBE, mqtt.SUBACK, c.withOwnGroup(filter), qos)
		c.follow(conn, c.sendLive)
	}}
}

// followGroup is the only connected member of the tenant's shared subscription. A message that it may not get must wait for the others.
func followGroup(c *cell, v mqtt.Version) {
	if c.kind.revoke == nil {
		c.row = &row{needs: c.row.needs | configure | write, effect: c.row.effect} // to join needs more than to stay
	}
	conn := c.mqtt(mqtt.Connect{Version: v, Clean: true})
	conn.subscribe(crewFilter)
	c.follow(conn, c.sendLive)
	if !c.allowed() {
		c.checkKept(url.PathEscape(crewQueue))
	}
}

// acknowledge makes room for a message that has waited behind the client's receive maximum.
func acknowledge(c *cell) {
	const first = "the first message"
	conn := c.mqtt(mqtt.Connect{Version: mqtt.V5, Clean: true, Properties: mqtt.Properties{}.AppendNumber(mqtt.ReceiveMaximum, 1)})
	conn.subscribe(liveTopic)
	c.sendLive(first)
	c.sendLive(laterSecret)
	c.expect(conn, first)
	c.begin()
	conn.write(mqtt.AppendAck(nil, mqtt.V5, mqtt.Ack{Type: mqtt.PUBACK, ID: max(conn.lastID, 1)}))
	c.expect(conn, laterSecret)
}

// followSys waits for updates of a $SYS topic that changes with each update. A subscription of root shows when they have been sent.
func followSys(c *cell) {
	const filter, topic = "$SYS/broker/bytes/+", "bytes/sent"
	conn := c.mqtt(mqtt.Connect{Version: mqtt.V5, Clean: true})
	conn.subscribe(filter)
	c.expect(conn, topic)
	c.begin()
	witness := c.dialMQTT(&transcript{}, "mqtt", root, password, mqtt.Connect{Version: mqtt.V5, Clean: true})
	witness.subscribe(filter)
	witness.await(topic)
	conn.roundTrip()
	if c.kind.revoke != nil {
		c.received = nil // updates that were sent before the user lost its rights
	}
	for range 2 {
		witness.roundTrip()
		witness.received = nil
		witness.await(topic)
	}
	witness.disconnect()
	c.expect(conn, topic)
}
