package e2e_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// A message published with QoS 1 is acknowledged and reaches an MQTT subscriber and an AMQP queue.
func TestSmokeMQTT(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	c := brokertest.Start(t, t.TempDir(), "--mqtt", address).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "room.*", "amq.topic", nil)

	subscriber := connectMQTT(t, address, "subscriber")
	subscriber.Send(subscriber.SubscribePacket(mqtttest.Filter("room/+", 0)))
	subscriber.ExpectBytes("\x90\x03\x00\x01\x00") // SUBACK

	publisher := connectMQTT(t, address, "publisher")
	publisher.Send(publisher.PublishPacket(mqtt.Publish{QoS: 1, ID: 7, Topic: []byte("room/1"), Payload: []byte("hello")}))
	publisher.ExpectBytes("\x40\x02\x00\x07") // PUBACK

	subscriber.ExpectBytes("\x30\x0d\x00\x06room/1hello") // PUBLISH with QoS 0
	c.WantBodies(q, "hello")
}

// connectMQTT opens an MQTT 3.1.1 connection with a clean session.
func connectMQTT(t *testing.T, address, id string) *mqtttest.Client {
	t.Helper()
	c := mqtttest.DialClient(t, address, mqtt.V311, brokertest.Timeout)
	c.Send(mqtttest.ConnectPacket(mqtt.V311, id))
	c.ExpectBytes("\x20\x02\x00\x00") // CONNACK
	return c
}
