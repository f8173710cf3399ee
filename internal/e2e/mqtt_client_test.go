package e2e_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttPeer is a synchronous MQTT 5.0 client. It subscribes with QoS 0, so it never has to acknowledge.
type mqttPeer struct {
	*mqtttest.Client
	t        *testing.T
	received []mqttMessage
}

type mqttMessage struct{ topic, payload string }

// peerPassword is the password of every user that an mqttPeer logs in as.
const peerPassword = "secret"

func newPeer(t *testing.T, c *mqtttest.Client) *mqttPeer {
	p := &mqttPeer{Client: c, t: t}
	c.OnOther = p.record
	return p
}

// dialPeer connects with a clean session. It returns nil if the broker refuses. will may be nil. An empty user sends neither a user
// name nor a password.
func dialPeer(t *testing.T, address, user, id string, will *mqtt.Will) *mqttPeer {
	t.Helper()
	options := []mqtttest.Option{func(c *mqtt.Connect) { c.Will = will }}
	if user != "" {
		options = append(options, mqtttest.Login(user, peerPassword))
	}
	c := mqtttest.DialClient(t, address, mqtt.V5, brokertest.Timeout)
	c.Send(mqtttest.ConnectPacket(mqtt.V5, id, options...))
	if c.Connack().Code.Failed() {
		return nil
	}
	return newPeer(t, c)
}

// record appends a message to p.received. It returns false for any other packet.
func (p *mqttPeer) record(packet mqtt.Packet) bool {
	if packet.Type != mqtt.PUBLISH {
		return false
	}
	m, err := mqtt.ParsePublish(packet, mqtt.V5)
	check(p.t, err)
	p.received = append(p.received, mqttMessage{string(m.Topic), string(m.Payload)})
	return true
}

// next waits for a message and records it.
func (p *mqttPeer) next() {
	p.t.Helper()
	p.record(p.Expect(mqtt.PUBLISH))
}

// subscribe reports whether the broker granted the first filter.
func (p *mqttPeer) subscribe(names ...string) bool {
	p.t.Helper()
	var filters []mqtt.Filter
	for _, name := range names {
		filters = append(filters, mqtttest.Filter(name, 0))
	}
	return !p.Subscribe(filters...)[0].Failed()
}

// publish sends a message with QoS 1, and reports whether the broker accepted it.
func (p *mqttPeer) publish(topic, payload string, retain bool) bool {
	p.t.Helper()
	return !p.Publish(mqtt.Publish{QoS: 1, ID: 1, Retain: retain, Topic: []byte(topic), Payload: []byte(payload)}).Failed()
}

// receivedBefore waits for a message with the marker as its topic, and returns the messages before it.
func (p *mqttPeer) receivedBefore(marker string) []mqttMessage {
	p.t.Helper()
	for i := 0; ; i++ {
		for i == len(p.received) {
			p.next()
		}
		if all := p.received; all[i].topic == marker {
			p.received = all[i+1:]
			return all[:i]
		}
	}
}

// awaitAll waits until each of the messages has arrived, in any order. It ignores other messages.
func (p *mqttPeer) awaitAll(want ...mqttMessage) {
	p.t.Helper()
	missing := make(map[mqttMessage]bool)
	for _, m := range want {
		missing[m] = true
	}
	defer func() {
		if len(missing) > 0 {
			p.t.Logf("%d messages are missing: %.500s", len(missing), fmt.Sprint(missing))
		}
	}()
	for len(missing) > 0 {
		for len(p.received) == 0 {
			p.next()
		}
		delete(missing, p.received[0])
		p.received = p.received[1:]
	}
}
