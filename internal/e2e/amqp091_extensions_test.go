package e2e_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// SAC-01, SAC-02: one consumer gets all messages; when it leaves, the next one takes over.
func TestSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-single-active-consumer": true}})
	first, second := c.NewChannel(), c.NewChannel()
	one := first.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	two := second.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true, Args: amqp.Table{"x-priority": int32(5)}}) // does not take over
	c.SendAll("", q, "1", "2", "3")
	one.WantBodies("1", "2", "3")
	c.Must(first.Close())
	c.SendAll("", q, "4", "5")
	two.WantBodies("4", "5")
}

// SAC-03
func TestExclusiveConsumerOfASingleActiveQueueIsRefused(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-single-active-consumer": true}})
	_, err := c.Consume(q, "", true, true, false, false, nil)
	brokertest.WantError(t, err, 403, fmt.Sprintf("ACCESS_REFUSED - queue '%s' in vhost '/' in exclusive use", q))
}

// 7.6: when a property is hashed, messages with the same value go to the same queue, regardless of the routing key.
func TestConsistentHashOfAProperty(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	e := c.Exchange("e", "x-consistent-hash", brokertest.ExchangeSpec{Args: amqp.Table{"hash-property": "message_id"}})
	queues := []string{c.Queue("a", brokertest.QueueSpec{}), c.Queue("b", brokertest.QueueSpec{}), c.Queue("c", brokertest.QueueSpec{})}
	for _, q := range queues {
		c.Bind(q, "1", e, nil)
	}
	const ids, each = 30, 4
	c.ConfirmMode()
	for i := range ids * each {
		c.SendConfirmed(e, fmt.Sprint("key", i), amqp.Publishing{MessageId: fmt.Sprint("id", i%ids)})
	}
	used := 0
	for _, q := range queues {
		n := c.Ready(q)
		if n%each != 0 {
			t.Errorf("%s has %d messages: equal ids were parted", q, n)
		}
		if n > 0 {
			used++
		}
	}
	if used < 2 {
		t.Errorf("all %d ids went to %d queue", ids, used)
	}
}

// 7.6: rabbitmq-jms-client puts an x-jms-topic exchange between the topic exchange and the queue of a subscriber with a selector.
func TestJMSTopicSelectors(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	topic, selecting := c.Exchange("topic", "topic", brokertest.ExchangeSpec{}), c.Exchange("jms", "x-jms-topic", brokertest.ExchangeSpec{})
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Must(c.ExchangeBind(selecting, "news", topic, false, nil))
	c.Bind(q, "news", selecting, amqp.Table{ // color LIKE 'r%' AND JMSPriority > 3
		"rjms_erlang_selector": `{'and',{'like',{'ident',<<"color">>},<<"r%">>,'no_escape'},{'>',{'ident',<<"JMSPriority">>},3}}.`,
		"rjms_version":         "2.9.0",
	})
	c.ConfirmMode()
	for i, headers := range []amqp.Table{
		{"color": "red", "JMSPriority": int32(4)},
		{"color": "blue", "JMSPriority": int32(4)},
		{"color": "red"},
		{"color": "rose", "JMSPriority": int32(9)},
	} {
		c.SendConfirmed(topic, "news", amqp.Publishing{Headers: headers, Body: fmt.Append(nil, i)})
	}
	c.WantBodies(q, "0", "3")
}
