package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
)

func TestUnroutableRetainedMessageCanBeRescued(t *testing.T) {
	c := withHistory(t)
	want(t, "client state", c.VHost().HoldClientState(), nil)
	for _, topic := range []string{"late", "early"} {
		var m message.Message
		terms := message.MQTT{QoS: 1, Retain: true, Topic: []byte(topic)}
		want(t, "message", terms.Message(&m, "amq.topic", []byte(topic), c.f.broker.Now(), topic), nil)
		_, err := c.ch.Publish(&m)
		want(t, "publish", err, nil)
	}
	other := c.f.client() // its binding has the staged batch written again
	want(t, "bind", other.BindQueue("amq.topic", other.durable("early"), "early", amqp.Table{"x-rescue": true}), nil)
	c.flush()

	c.durableBound("amq.topic", "q", "#")
	c.durableBound("amq.topic", "mqtt-subscription-aqos1", "#")
	c.rescueAll()
	want(t, "repeats for an MQTT subscriber", c.ready("mqtt-subscription-aqos1"), 0)
	c.f.crash(c.f.verifies(), loseIndex)
	c = c.f.client()
	c.rescueAll()
	want(t, "rescued", c.inOrder("q"), "late")
}

func TestMQTTMessageWithoutSubscribersNeedsNoAttention(t *testing.T) {
	c := withHistory(t)
	for qos := range byte(3) {
		var m message.Message
		terms := message.MQTT{QoS: qos, Topic: []byte("plant/7")}
		want(t, "message", terms.Message(&m, "amq.topic", nil, c.f.broker.Now(), ""), nil)
		_, err := c.ch.Publish(&m)
		want(t, "publish", err, nil)
	}
	c.flush()
	want(t, "reported keys", len(c.VHost().Unroutable()), 0)
}
