package contract

import (
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// history is what happens to messages before they are lost. It ends with the messages want in the incident's queue.
type history struct {
	name      string
	arguments amqp.Table // of the queue
	publish   func(*incident)
	then      func(*incident) // after they have reached the queue; may be nil
	want      []string
	replaced  int // further messages, which newer last values have replaced

	delayed     bool // shop is a delayed exchange
	deadLetters bool // the queue never had the originals
	released    bool // before they were due
	stream      bool
	sharded     bool
}

// longestDelay is in ms.
const longestDelay = 120

var three = streamtest.Bodies(0, 3)

var histories = []history{
	{name: "plain", publish: publishThree, want: three},
	{name: "retry loop", publish: publishThree, then: failTwice, want: three},
	{name: "retried", publish: publishThree, want: three, then: func(c *incident) {
		rejected(c)
		c.must("POST /api/queues/$vhost/dead/messages/retry {}")
	}},
	{name: "moved and back", publish: publishThree, want: three, then: func(c *incident) {
		movedAway(c)
		c.must(`POST /api/queues/$vhost/dead/move {"to_queue":"orders"}`)
	}},
	{name: "replayed", publish: publishThree, want: three, then: func(c *incident) {
		consumed(c)
		c.must(`POST /api/replay/$vhost {"select":{"queue":"orders"},"to_queue":"orders"}`)
	}},
	{name: "delayed exchange", delayed: true, publish: publishBackwards("x-delay"), want: three},
	{name: "scheduled", publish: publishBackwards("x-opt-delivery-delay"), want: three},
	{name: "released early", released: true, publish: publishForTomorrow, then: releaseOneByOne, want: three},
	{name: "died in two queues", deadLetters: true, publish: dieInTwoQueues, want: slices.Concat(three, three)},
	{name: "last value", arguments: amqp.Table{"x-last-value-key": "item"}, replaced: 1, want: three, publish: func(c *incident) {
		c.publish("shop", order("old", "item", "b"), order("m0", "item", "a"), order("m1", "item", "b"), order("m2", "item", "c"))
	}},
	{name: "bundle", stream: true, publish: publishBundle, want: three},
	{name: "shard", stream: true, sharded: true, publish: publishBundle, want: three},
}

func order(body, header string, value any) amqp.Publishing {
	return amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: body, Body: []byte(body), Headers: amqp.Table{header: value}}
}

// publish sends messages in one write, and waits for their confirms.
func (c *incident) publish(exchange string, messages ...amqp.Publishing) {
	var confirms []*amqp.DeferredConfirmation
	c.socket.cork()
	for _, m := range messages {
		confirm, err := c.PublishWithDeferredConfirm(exchange, "", false, false, m)
		c.Must(err)
		confirms = append(confirms, confirm)
	}
	c.Must(c.socket.uncork())
	for _, confirm := range confirms {
		c.WantConfirmed(confirm)
	}
}

func threeOrders() (all []amqp.Publishing) {
	for _, body := range three {
		all = append(all, brokertest.Persistent(body))
	}
	return all
}

func publishThree(c *incident) { c.publish("shop", threeOrders()...) }

// publishBackwards publishes the last message first, with the longest delay.
func publishBackwards(header string) func(*incident) {
	return func(c *incident) {
		c.publish("shop", order("m2", header, longestDelay), order("m1", header, longestDelay/2), brokertest.Persistent("m0"))
	}
}

func publishForTomorrow(c *incident) {
	const day = 24 * 3600 * 1000
	c.publish("shop", order("m1", "x-opt-delivery-delay", day), order("m0", "x-opt-delivery-delay", 2*day))
}

func releaseOneByOne(c *incident) {
	for _, id := range three[:2] {
		c.must(`POST /api/queues/$vhost/orders/waiting/release {"message_ids":["` + id + `"]}`)
		brokertest.LetRealTimePass(2 * time.Millisecond) // turns are in ms
	}
	c.publish("shop", brokertest.Persistent("m2"))
}

// failTwice sends each message twice through a queue whose TTL returns it.
func failTwice(c *incident) {
	c.Must(c.QueueUnbind("dead", "", "amq.fanout", nil))
	c.Bind(c.declare("delay", amqp.Table{"x-message-ttl": 1, "x-dead-letter-exchange": "shop"}), "", "amq.fanout", nil)
	c.reject("orders", 2*len(three))
	c.WantReady("orders", len(three))
	c.Must(c.QueueUnbind("delay", "", "amq.fanout", nil))
	c.Bind("dead", "", "amq.fanout", nil)
}

// dieInTwoQueues gives orders two dead letters of each message. They report different failures, so both must come back.
func dieInTwoQueues(c *incident) {
	sources := []string{"billing", "shipping"}
	for _, name := range sources {
		c.Bind(c.declare(name, amqp.Table{"x-dead-letter-exchange": "shop"}), "", "amq.direct", nil)
	}
	c.publish("amq.direct", threeOrders()...)
	for i, name := range sources {
		c.reject(name, len(three))
		c.WantReady("orders", (i+1)*len(three))
	}
}

// publishBundle writes all messages in one record: to a stream, or to a partition in the second shard.
func publishBundle(c *incident) {
	client := streamtest.Dial(c.t, c.site.broker.StreamAddress(c.t), c.vhost)
	if c.history.sharded {
		c.queue = "orders-1"
		client.Must(streamwire.CreateSuperStream, "orders", []string{"orders-0", "orders-1"}, []string{"0", "1"}, 0)
		c.connect(c.vhost + ".1")
	} else {
		client.Must(streamwire.Create, "orders", 0)
	}
	client.Must(streamwire.DeclarePublisher, uint8(0), "", c.queue)
	client.Publish(streamtest.Numbered(0, len(three))...)
}
