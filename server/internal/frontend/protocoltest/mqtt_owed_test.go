package protocoltest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// interruptions end a broker's term while a client is connected, or after it has left.
var interruptions = map[string]func(s *timedSite, c *mqttPeer){
	"stop":  func(s *timedSite, c *mqttPeer) { c.Disconnect(); s.stopFor(0) },
	"crash": func(s *timedSite, c *mqttPeer) { s.crashFor(0, c) },
	"two crashes": func(s *timedSite, c *mqttPeer) {
		s.crashFor(0, c)
		s.crashFor(0)
	},
}

func retainAll(s *timedSite, qos uint8, topics ...string) {
	app := connectMQTT(s.t, s.address, mqtt.V5, "app")
	for _, topic := range topics {
		app.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: qos, ID: 1, Retain: true})
	}
	app.Disconnect()
}

// ping returns when the broker has handled all earlier packets.
func ping(c *mqttPeer) {
	for range 2 { // the first may share a read with them
		c.Send([]byte{byte(mqtt.PINGREQ) << 4, 0})
		c.Expect(mqtt.PINGRESP)
	}
}

func TestUnackedRetainedMessagesOutlastTheBroker(t *testing.T) {
	t.Parallel()
	for name, interrupt := range interruptions {
		for _, qos := range []uint8{1, 2} {
			t.Run(fmt.Sprint(name, "/QoS ", qos), func(t *testing.T) {
				t.Parallel()
				s, topics := newTimedSite(t), numberedAs("r/%d", 3)
				retainAll(s, qos, topics...)
				device := connectMQTT(t, s.address, mqtt.V5, "device", kept, func(c *mqtt.Connect) {
					c.Properties = c.Properties.AppendNumber(mqtt.ReceiveMaximum, 1) // so the others are not even sent
				})
				device.subscribe(fmt.Sprint("r/#:", qos))
				first := device.Message()
				interrupt(s, device)

				device = connectMQTT(t, s.address, mqtt.V5, "device", kept)
				var got []string
				for i := range topics {
					m := device.Message()
					if got = append(got, string(m.Topic)); !m.Retain || m.QoS != qos || i == 0 && (!m.Dup || m.ID != first.ID) {
						t.Errorf("got %+v after %+v", m, first)
					}
				}
				if got, want := strings.Join(got, " "), strings.Join(topics, " "); got != want {
					t.Errorf("got %s, want %s", got, want)
				}
			})
		}
	}
}

func TestAckedRetainedMessagesDoNotComeAgain(t *testing.T) {
	t.Parallel()
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTimedSite(t)
			retainAll(s, 1, "one")
			retainAll(s, 2, "two/done", "two/open")
			device := connectMQTT(t, s.address, mqtt.V5, "device", kept)
			device.subscribe("one:1")
			device.expect("one=x/1r")
			ping(device)
			interrupt(s, device)

			device = connectMQTT(t, s.address, mqtt.V5, "device", kept)
			device.subscribe("two/#:2")
			done := device.Message()
			device.Message()
			device.Ack(mqtt.PUBREC, done.ID)
			device.ExpectAck(mqtt.PUBREL, done.ID)
			device.Ack(mqtt.PUBCOMP, done.ID)
			ping(device)
			interrupt(s, device)

			device = connectMQTT(t, s.address, mqtt.V5, "device", kept)
			device.expect("two/open=x/2r")
			ping(device)
		})
	}
}

func TestCleanStartForgetsUnackedRetainedMessages(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	retainAll(s, 1, "old", "new")
	device := connectMQTT(t, s.address, mqtt.V5, "device", kept)
	device.subscribe("old:1")
	device.Message()
	s.crashFor(0, device)
	device = connectMQTT(t, s.address, mqtt.V5, "device")
	device.subscribe("new:1")
	device.expect("new=x/1r")
}
