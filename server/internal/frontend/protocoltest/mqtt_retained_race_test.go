package protocoltest_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// refusalGate is the output of a logger. It stops a connection that logs a refused publish, so the messages before that one are routed but
// not yet stored.
type refusalGate struct{ reached, open chan struct{} }

func (g refusalGate) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("publish refused")) {
		g.reached <- struct{}{}
		<-g.open
	}
	return len(line), nil
}

func TestSubscriberGetsARetainedMessageThatIsBeingStored(t *testing.T) {
	for _, c := range []struct {
		name, topic, payload string
		qos                  uint8
	}{
		{"QoS 0", "home/lamp", "new", 0},
		{"QoS 1", "home/lamp", "new", 1},
		{"QoS 2", "home/lamp", "new", 2},
		{"topic with a dot", "home/lamp.1", "new", 1},
		{"with a key for deduplication", "home/meter", "new", 1},
		{"empty message", "home/lamp", "", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			gate := refusalGate{make(chan struct{}, 1), make(chan struct{})}
			s, address := startMQTT(t, server.Config{Logger: slog.New(slog.NewTextHandler(gate, nil))})
			defer close(gate.open)
			boundQueue(t, channel(t, s), "readings", "amq.topic", "home.meter", amqp091.Table{"x-message-deduplication": true, "x-cache-size": 10}, nil)
			device, subscriber := connectMQTT(t, address, mqtt.V5, "device"), connectMQTT(t, address, mqtt.V311, "subscriber")
			m := mqtt.Publish{Topic: []byte(c.topic), Payload: []byte("old"), QoS: 1, Retain: true}
			device.Publish(m)

			m.Payload, m.QoS, m.ID = []byte(c.payload), c.qos, 7
			m.Properties = m.Properties.AppendPair([]byte("x-deduplication-header"), []byte("a"))
			refused := mqtt.Publish{Topic: []byte("$SYS/mine"), QoS: 1, ID: 8}
			device.Send(append(device.PublishPacket(m), device.PublishPacket(refused)...))
			<-gate.reached
			subscriber.subscribe("home/+:0")
			if got, want := subscriber.got(1), c.topic+"=old/0r"; got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
			gate.open <- struct{}{}
			if got, want := subscriber.got(1), fmt.Sprintf("%s=%s/0", c.topic, c.payload); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
			connectMQTT(t, address, mqtt.V5, "other").Publish(mqtt.Publish{Topic: []byte("home/end"), QoS: 1})
			if got := subscriber.got(1); got != "home/end=/0" {
				t.Errorf("got %s, want no second copy", got)
			}
		})
	}
}
