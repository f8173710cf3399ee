package mqtttest

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// An Option changes a CONNECT. The default is an anonymous client with a clean session and no keep alive.
type Option = func(*mqtt.Connect)

// Stored resumes or begins a session that outlives the connection, in MQTT 5.0 by an hour.
func Stored(c *mqtt.Connect) {
	c.Clean = false
	if c.Version == mqtt.V5 {
		c.Properties = c.Properties.AppendNumber(mqtt.SessionExpiry, 3600)
	}
}

// Login sets the user name and password.
func Login(user, password string) Option {
	return func(c *mqtt.Connect) {
		c.HasUser, c.User, c.HasPassword, c.Password = true, []byte(user), true, []byte(password)
	}
}

// ConnectPacket encodes a CONNECT.
func ConnectPacket(v mqtt.Version, id string, options ...Option) []byte {
	c := mqtt.Connect{Version: v, Clean: true, ClientID: []byte(id)}
	for _, option := range options {
		option(&c)
	}
	return mqtt.AppendConnect(nil, &c)
}

// Filter returns a topic filter whose only option is its QoS.
func Filter(name string, qos uint8) mqtt.Filter {
	return mqtt.Filter{Name: []byte(name), Options: mqtt.Options{QoS: qos}}
}

// SubscribePacket encodes a SUBSCRIBE.
func (c *Conn) SubscribePacket(filters ...mqtt.Filter) []byte {
	return mqtt.AppendSubscribe(nil, c.Version, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: c.RequestID, Filters: filters})
}

// PublishPacket encodes a PUBLISH.
func (c *Conn) PublishPacket(m mqtt.Publish) []byte { return mqtt.AppendPublish(nil, c.Version, &m) }

// Reason returns the reason code and properties of a CONNACK, DISCONNECT or acknowledgement. Of several codes it returns the highest,
// so a SUBACK fails if any filter was refused.
func (c *Conn) Reason(p mqtt.Packet) (mqtt.ReasonCode, mqtt.Properties, error) {
	switch p.Type {
	case mqtt.CONNACK:
		a, err := mqtt.ParseConnack(p, c.Version)
		return a.Code, a.Properties, err
	case mqtt.DISCONNECT:
		d, err := mqtt.ParseDisconnect(p, c.Version)
		return d.Code, d.Properties, err
	case mqtt.SUBACK, mqtt.UNSUBACK: // an UNSUBACK of MQTT 3 has no codes
		a, err := mqtt.ParseSuback(p, c.Version)
		return slices.Max(append(a.Codes, mqtt.Success)), a.Properties, err
	}
	a, err := mqtt.ParseAck(p, c.Version)
	return a.Code, a.Properties, err
}
