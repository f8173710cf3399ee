package permtest

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// ownClientPrefix begins the client identifiers of the user who plays the rows.
const ownClientPrefix = "mine-client-"

// mqttClient is an MQTT connection. It acknowledges no message unless a row does.
type mqttClient struct {
	socket
	packets *mqtttest.Conn
	id      []byte
	lastID  uint16 // of the last message received
}

// ownClientID returns a new client identifier whose session even narrow patterns allow.
func (c *cell) ownClientID() []byte { return fmt.Append(nil, ownClientPrefix, c.serial.Add(1)) }

// mqtt connects as the cell's user.
func (c *cell) mqtt(p mqtt.Connect) *mqttClient { return c.mqttOver("mqtt", p) }

func (c *cell) mqttOver(listener string, p mqtt.Connect) (conn *mqttClient) {
	if p.ClientID == nil {
		p.ClientID = c.ownClientID()
	}
	c.connect(func() { conn = c.dialMQTT(&c.transcript, listener, c.name, c.password, p) })
	c.clients = append(c.clients, conn)
	return conn
}

func (v *tenant) dialMQTT(log *transcript, listener, user, password string, p mqtt.Connect) *mqttClient {
	c := &mqttClient{socket: socket{transcript: log, tenant: v, conn: v.dial(v.t, listener)}, id: p.ClientID}
	c.packets = mqtttest.New(c.conn, p.Version, brokertest.Timeout)
	if password != "" {
		mqtttest.Login(v.vhost+":"+user, password)(&p)
	}
	if !p.Clean {
		mqtttest.Stored(&p)
	}
	c.write(mqtt.AppendConnect(nil, &p))
	if !c.acknowledged(mqtt.CONNACK) {
		c.hangUp()
	}
	return c
}

// answer reads up to a packet of the given type. ok is false after the end.
func (c *mqttClient) answer(want mqtt.Type) (p mqtt.Packet, ok bool) {
	for !c.ended {
		if p = c.read(); p.Type == want {
			return p, true
		}
	}
	return p, false
}

func (c *mqttClient) read() mqtt.Packet {
	p, err := c.packets.Read()
	c.record(p.Body, err)
	switch p.Type {
	case mqtt.PUBLISH:
		m, err := mqtt.ParsePublish(p, c.packets.Version)
		check(c.tenant.t, err)
		c.lastID = m.ID
	case mqtt.DISCONNECT:
		c.end(fmt.Sprintf("DISCONNECT %q", p.Body))
	}
	return p
}

func (c *mqttClient) roundTrip() {
	c.write(mqtt.AppendPing(nil, mqtt.PINGREQ))
	c.answer(mqtt.PINGRESP)
}

func (c *mqttClient) await(text string) {
	for !c.ended && (text == "" || !c.saw(text)) {
		c.read()
	}
}

func (c *mqttClient) subscribe(filter string) { c.filter(mqtt.SUBSCRIBE, mqtt.SUBACK, filter, 1) }

// filter sends a SUBSCRIBE or an UNSUBSCRIBE, and waits for the answer.
func (c *mqttClient) filter(request, answer mqtt.Type, filter string, qos uint8) {
	filters := []mqtt.Filter{mqtttest.Filter(filter, qos)}
	c.write(mqtt.AppendSubscribe(nil, c.packets.Version, request, &mqtt.Subscribe{ID: 1, Filters: filters}))
	c.acknowledged(answer)
}

// publish sends a message, and waits until the broker has handled it.
func (c *mqttClient) publish(m mqtt.Publish) {
	if m.QoS > 0 {
		m.ID = 1
	}
	c.write(c.packets.PublishPacket(m))
	switch m.QoS {
	case 0:
		c.roundTrip()
	case 1:
		c.acknowledged(mqtt.PUBACK)
	case 2:
		if c.acknowledged(mqtt.PUBREC) {
			c.write(mqtt.AppendAck(nil, c.packets.Version, mqtt.Ack{Type: mqtt.PUBREL, ID: m.ID}))
			c.acknowledged(mqtt.PUBCOMP)
		}
	}
}

// acknowledged waits for an answer, and records a refusal if its reason code is one.
func (c *mqttClient) acknowledged(by mqtt.Type) bool {
	p, ok := c.answer(by)
	if !ok {
		return false
	}
	code, _, err := c.packets.Reason(p)
	check(c.tenant.t, err)
	if code.Failed() {
		c.refuse(fmt.Sprint(by, " ", code))
	}
	return !code.Failed()
}

// leave sends a DISCONNECT, and waits until the broker has closed the connection. That is no refusal.
func (c *mqttClient) leave(code mqtt.ReasonCode) {
	refusal := c.refusal
	c.write(mqtt.AppendDisconnect(nil, c.packets.Version, &mqtt.Disconnect{Code: code}))
	c.await("")
	c.refusal = refusal
}

// disconnect ends a connection of the fixture, which must have worked.
func (c *mqttClient) disconnect() {
	c.leave(mqtt.Success)
	c.mustWork()
}
