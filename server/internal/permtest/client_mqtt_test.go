package permtest

import (
	"fmt"

	"github.com/millrace-mq/millrace/server/mqtt"
)

// ownClientPrefix begins the client identifiers of the user who plays the rows.
const ownClientPrefix = "mine-client-"

// mqttClient is an MQTT connection. It acknowledges no message unless a row does.
type mqttClient struct {
	socket
	version mqtt.Version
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
	c := &mqttClient{socket: socket{transcript: log, tenant: v, conn: v.dial(v.t, listener)}, version: p.Version, id: p.ClientID}
	if password != "" {
		p.HasUser, p.User, p.HasPassword, p.Password = true, []byte(v.vhost+":"+user), true, []byte(password)
	}
	if p.Version == mqtt.V5 && !p.Clean {
		p.Properties = p.Properties.AppendNumber(mqtt.SessionExpiry, 3600)
	}
	c.write(mqtt.AppendConnect(nil, &p))
	if packet, ok := c.answer(mqtt.CONNACK); ok {
		ack, err := mqtt.ParseConnack(packet, c.version)
		check(v.t, err)
		if ack.Code.Failed() {
			c.end("CONNACK " + ack.Code.String())
		}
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

func (c *mqttClient) read() (p mqtt.Packet) {
	c.next(func(buf []byte) (n int, err error) {
		p, n, err = mqtt.ParsePacket(buf, c.version, mqtt.MaxPacket)
		return n, err
	})
	switch {
	case c.ended:
		return mqtt.Packet{}
	case p.Type == mqtt.PUBLISH:
		m, err := mqtt.ParsePublish(p, c.version)
		check(c.tenant.t, err)
		c.lastID = m.ID
	case p.Type == mqtt.DISCONNECT:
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
	filters := []mqtt.Filter{{Name: []byte(filter), Options: mqtt.Options{QoS: qos}}}
	c.write(mqtt.AppendSubscribe(nil, c.version, request, &mqtt.Subscribe{ID: 1, Filters: filters}))
	if p, ok := c.answer(answer); ok {
		ack, err := mqtt.ParseSuback(p, c.version)
		check(c.tenant.t, err)
		if len(ack.Codes) > 0 && ack.Codes[0].Failed() {
			c.refuse(fmt.Sprint(answer, " ", ack.Codes[0]))
		}
	}
}

// publish sends a message, and waits until the broker has handled it.
func (c *mqttClient) publish(m mqtt.Publish) {
	if m.QoS > 0 {
		m.ID = 1
	}
	c.write(mqtt.AppendPublish(nil, c.version, &m))
	switch m.QoS {
	case 0:
		c.roundTrip()
	case 1:
		c.acknowledged(mqtt.PUBACK)
	case 2:
		if c.acknowledged(mqtt.PUBREC) {
			c.write(mqtt.AppendAck(nil, c.version, mqtt.Ack{Type: mqtt.PUBREL, ID: m.ID}))
			c.acknowledged(mqtt.PUBCOMP)
		}
	}
}

func (c *mqttClient) acknowledged(by mqtt.Type) bool {
	p, ok := c.answer(by)
	if !ok {
		return false
	}
	ack, err := mqtt.ParseAck(p, c.version)
	check(c.tenant.t, err)
	if ack.Code.Failed() {
		c.refuse(fmt.Sprint(by, " ", ack.Code))
	}
	return !ack.Code.Failed()
}

// leave says goodbye, and waits until the broker has closed the connection. That is no refusal.
func (c *mqttClient) leave(code mqtt.ReasonCode) {
	refusal := c.refusal
	c.write(mqtt.AppendDisconnect(nil, c.version, &mqtt.Disconnect{Code: code}))
	c.await("")
	c.refusal = refusal
}

// disconnect ends a connection of the fixture, which must have worked.
func (c *mqttClient) disconnect() {
	c.leave(mqtt.Success)
	c.mustWork()
}
