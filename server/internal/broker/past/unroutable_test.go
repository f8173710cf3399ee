package past_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestUnroutableRetainedMessageCanBeRescued(t *testing.T) {
	c := coretest.WithHistory(t)
	coretest.Want(t, "client state", c.VHost().HoldClientState(), nil)
	for _, topic := range []string{"late", "early"} {
		var m message.Message
		terms := message.MQTT{QoS: 1, Retain: true, Topic: []byte(topic)}
		coretest.Want(t, "message", terms.Message(&m, "amq.topic", []byte(topic), c.F.Broker.Now(), topic), nil)
		_, err := c.Ch.Publish(&m)
		coretest.Want(t, "publish", err, nil)
	}
	other := c.F.Client() // its binding has the staged batch written again
	coretest.Want(t, "bind", other.BindQueue("amq.topic", other.Durable("early"), "early", amqp.Table{"x-rescue": true}), nil)
	c.MustFlush()

	c.DurableBound("amq.topic", "q", "#")
	c.DurableBound("amq.topic", "mqtt-subscription-aqos1", "#")
	c.RescueAll()
	coretest.Want(t, "repeats for an MQTT subscriber", c.Ready("mqtt-subscription-aqos1"), 0)
	c.F.Crash(c.F.Verifies(), coretest.LoseIndex)
	c = c.F.Client()
	c.RescueAll()
	coretest.Want(t, "rescued", c.InOrder("q"), "late")
}

func TestMQTTMessageWithoutSubscribersNeedsNoAttention(t *testing.T) {
	c := coretest.WithHistory(t)
	for qos := range byte(3) {
		var m message.Message
		terms := message.MQTT{QoS: qos, Topic: []byte("plant/7")}
		coretest.Want(t, "message", terms.Message(&m, "amq.topic", nil, c.F.Broker.Now(), ""), nil)
		_, err := c.Ch.Publish(&m)
		coretest.Want(t, "publish", err, nil)
	}
	c.MustFlush()
	coretest.Want(t, "reported keys", len(c.VHost().Unroutable()), 0)
}
