package federation_test

import (
	"bytes"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// topicPair starts two brokers, of which the second federates amq.topic from the first. The function waits for a binding at the first.
func topicPair(t *testing.T) (up, down *node, awaitBinding func()) {
	t.Helper()
	up, down = startNode(t, "up"), startNode(t, "down")
	down.upstream("u", up.AMQP, nil)
	down.put("policies/%2F/p", object{"pattern": `^amq\.topic$`, "definition": object{"federation-upstream": "u"}})
	return up, down, func() {
		brokertest.Eventually(t, "binding", func() bool {
			var bindings []object
			up.API().Call(t, "GET", "/api/exchanges/%2F/amq.topic/bindings/source", nil, &bindings)
			return len(bindings) == 1
		})
	}
}

func (n *node) connectMQTT() *mqtttest.Client {
	n.T.Helper()
	plain, _, _ := n.MQTTAddrs()
	c := mqtttest.DialClient(n.T, plain[0].String(), mqtt.V311, brokertest.Timeout)
	c.Send(mqtttest.ConnectPacket(mqtt.V311, "c"))
	c.ExpectBytes("\x20\x02\x00\x00")
	return c
}

func TestMQTTSubscriberGetsTopicsOfTheUpstream(t *testing.T) {
	t.Parallel()
	up, down, awaitBinding := topicPair(t)
	subscriber, publisher := down.connectMQTT(), up.connectMQTT()
	subscriber.Send(subscriber.SubscribePacket(mqtttest.Filter("room/+/heat", 0)))
	subscriber.ExpectBytes("\x90\x03\x00\x01\x00")
	awaitBinding()
	for _, topic := range []string{"room/1/heat", "room/1.5/heat"} {
		packet := mqtt.AppendPublish(nil, mqtt.V311, &mqtt.Publish{Topic: []byte(topic), Payload: []byte("21")})
		publisher.Send(packet)
		subscriber.ExpectBytes(string(packet))
	}
}

func TestAMQP10SubscriberGetsTheBareMessageUnchanged(t *testing.T) {
	t.Parallel()
	up, down, awaitBinding := topicPair(t)
	const address = "/exchanges/amq.topic/news"
	receiver := down.ConnectAMQP1(t, amqp1test.Options{}).Begin().Receiver(address)
	awaitBinding()
	sent := amqp1test.Message{
		Properties: map[int]any{amqp1.MessageID: amqp1.UUID{1}, amqp1.Subject: "s"}, Application: amqp1test.Strings("n", uint16(1)), Value: "text",
	}.Encode()
	up.ConnectAMQP1(t, amqp1test.Options{}).Begin().Sender(address).Publish(sent)
	if got := receiver.Take().Bare(); !bytes.Equal(got, sent) {
		t.Errorf("got % x, want % x", got, sent)
	}
}

func TestCommittedTransactionalMessageIsNotHeldAgain(t *testing.T) {
	t.Parallel()
	up, down := pair(t, nil)
	for _, n := range []*node{up, down} {
		n.put("vhosts/%2F", object{"ignore_transaction_id": false})
	}
	id := amqp.Table{"x-transaction-id": "t"}
	up.SendConfirmed("x", "a.1", amqp.Publishing{Body: []byte("1"), Headers: id})
	up.SendConfirmed("amq.transaction", "commit", amqp.Publishing{Headers: id})
	down.wantOnly("q", "1")
}
