package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// CONS-08
func TestWorkQueueSharesMessagesBetweenConsumers(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("work", brokertest.QueueSpec{})
	one, two := c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true}), c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	c.SendAll("", q, "1", "2", "3", "4", "5", "6")
	one.WantBodies("1", "3", "5")
	two.WantBodies("2", "4", "6")
}

// QOS-02, QOS-04: a busy consumer gets no more messages; the idle one gets the rest.
func TestPrefetchGivesTheWorkToTheFreeConsumer(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("work", brokertest.QueueSpec{})
	slowChannel, fastChannel := c.NewChannel(), c.NewChannel()
	slowChannel.Prefetch(1)
	fastChannel.Prefetch(1)
	slow := slowChannel.NewConsumer(q, brokertest.ConsumerSpec{})
	c.Send("", q, "a long job")
	held := slow.WantBodies("a long job")[0]
	fast := fastChannel.NewConsumer(q, brokertest.ConsumerSpec{})
	for i := range 10 {
		c.Send("", q, fmt.Sprint("job ", i))
	}
	for i := range 10 {
		job := fast.WantBodies(fmt.Sprint("job ", i))[0]
		check(t, job.Ack(false))
	}
	slow.WantNothing()
	check(t, held.Ack(false))
	c.SendAll("", q, "last", "last") // one each: both are free again
	slow.WantBodies("last")
	fast.WantBodies("last")
}

// QOS-02: a limit applies separately to each consumer started after it was set.
func TestPrefetchIsPerConsumer(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	work := c.NewChannel()
	work.Prefetch(2)
	one := work.NewConsumer(q, brokertest.ConsumerSpec{})
	work.Prefetch(3)
	two := work.NewConsumer(q, brokertest.ConsumerSpec{})
	for i := range 10 {
		c.Send("", q, fmt.Sprint(i))
	}
	c.WantReady(q, 5)
	for range 2 {
		one.Next()
	}
	for range 3 {
		two.Next()
	}
	one.WantNothing()
	two.WantNothing()
}

// QOS-03, QOS-05: one limit for all consumers of the channel.
func TestGlobalPrefetchIsSharedByTheChannel(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	work := c.NewChannel()
	one, two := work.NewConsumer(q, brokertest.ConsumerSpec{}), work.NewConsumer(q, brokertest.ConsumerSpec{})
	check(t, work.Qos(3, 0, true))
	for i := range 10 {
		c.Send("", q, fmt.Sprint(i))
	}
	c.WantReady(q, 7)
	check(t, work.Qos(5, 0, true))
	c.WantReady(q, 5)
	for range 5 {
		select {
		case <-one.Deliveries:
		case <-two.Deliveries:
		}
	}
	one.WantNothing()
	two.WantNothing()
}

// QOS-04
func TestPrefetchDoesNotLimitConsumersWithoutAcks(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Prefetch(1)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	c.SendAll("", q, "1", "2", "3")
	consumer.WantBodies("1", "2", "3")
}

// CONS-01, CONS-04
func TestConsumeRefusals(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	t.Run("tag in use", func(t *testing.T) {
		// The library would close its own consumer with that tag, so send a raw frame.
		own, tapped := connectTapped(t, b, amqp.Config{})
		own.NewConsumer(q, brokertest.ConsumerSpec{Tag: "t1"})
		payload := fmt.Sprintf("\x00\x3c\x00\x14\x00\x00%c%s\x02t1\x00\x00\x00\x00\x00", len(q), q)
		tapped.inject(t, frameMethod, 1, []byte(payload)...)
		own.WantConnectionClosed(530, "NOT_ALLOWED - attempt to reuse consumer tag 't1'")
	})
	t.Run("exclusive use", func(t *testing.T) {
		inUse := "ACCESS_REFUSED - queue '" + q + "' in vhost '/' in exclusive use"
		own := b.Connect(t)
		own.NewConsumer(q, brokertest.ConsumerSpec{Tag: "only", Exclusive: true})
		_, err := own.NewChannel().Consume(q, "", false, false, false, false, nil)
		brokertest.WantError(t, err, 403, inUse)
		c.Send("", q, "a get is allowed")
		check(t, own.Cancel("only", false))
		own.NewConsumer(q, brokertest.ConsumerSpec{})
		_, err = own.NewChannel().Consume(q, "", false, true, false, false, nil)
		brokertest.WantError(t, err, 403, inUse)
	})
}

// CONS-06
func TestCancelledConsumerKeepsWhatItHolds(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Prefetch(1)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "tag"})
	c.SendAll("", q, "held", "next")
	held := consumer.WantBodies("held")[0]
	for range 2 { // the second time the tag is unknown, which is no error
		check(t, c.Cancel("tag", false))
	}
	consumer.WantEnded()
	check(t, held.Ack(false))
	c.WantReady(q, 1)
	c.WantBodies(q, "next")
}

// QUEUE-13, CONS-07
// php-amqp's test of basic.recover relies on this.
func TestAcksBeforeACancelStillBringDeliveries(t *testing.T) {
	t.Parallel()
	c := brokertest.Start(t, t.TempDir()).Connect(t)
	c.Prefetch(5)
	for _, name := range strings.Split("abcde", "") {
		q := c.Queue(name, brokertest.QueueSpec{Durable: true})
		c.SendAll("", q, strings.Split("0123456789", "")...)
		for _, d := range c.NewConsumer(q, brokertest.ConsumerSpec{Tag: name}).WantBodies("0", "1") {
			check(t, d.Ack(false))
		}
		check(t, c.Cancel(name, false))
		if ready := c.Ready(q); ready != 3 {
			t.Fatalf("%d messages are ready, want 3", ready)
		}
	}
}

func TestDeletedQueueCancelsItsConsumers(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c, other := b.Connect(t), b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	cancelled := c.NotifyCancel(make(chan string, 1))
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "tag"})
	c.Send("", q, "held")
	held := consumer.WantBodies("held")[0]
	if _, err := other.QueueDelete(q, false, false, false); err != nil {
		t.Fatal(err)
	}
	if tag := brokertest.Await(t, "basic.cancel", cancelled).Value; tag != "tag" {
		t.Errorf("cancelled %q", tag)
	}
	consumer.WantEnded()
	check(t, held.Ack(false))
	c.Queue("another", brokertest.QueueSpec{}) // the channel is still open, so the ack was not an error
}

// CONS-01
func TestServerNamesAConsumerWithoutATag(t *testing.T) {
	t.Parallel()
	c, tapped := connectTapped(t, brokertest.Shared(t), amqp.Config{})
	q := c.Queue("q", brokertest.QueueSpec{})
	// The library generates its own tags, so send a raw frame with nowait. Read the tag from the tap, because the library
	// drops the delivery.
	c.Send("", q, "body")
	tags := make(chan string, 1)
	report := func(tag string) { tags <- tag }
	tapped.onDeliver.Store(&report)
	payload := fmt.Sprintf("\x00\x3c\x00\x14\x00\x00%c%s\x00\x0a\x00\x00\x00\x00", len(q), q)
	tapped.inject(t, frameMethod, 1, []byte(payload)...)
	tag := brokertest.Await(t, "delivery", tags).Value
	if rest, ok := strings.CutPrefix(tag, "amq.ctag-"); !ok || len(rest) != 22 {
		t.Errorf("consumer tag %q", tag)
	}
}

// CONS-11, ACK-01
func TestGetTellsWhatIsLeft(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	if _, ok, err := c.Get(q, false); ok || err != nil {
		t.Fatalf("get from an empty queue: %v, %v", ok, err)
	}
	c.SendAll("", q, "one", "two", "three")
	first := c.WantBodies(q, "one")[0]
	if first.MessageCount != 2 || first.DeliveryTag != 1 || first.Redelivered || first.Exchange != "" || first.RoutingKey != q {
		t.Errorf("first get: %+v", first)
	}
	second, ok, err := c.Get(q, true)
	if err != nil || !ok || string(second.Body) != "two" || second.MessageCount != 1 || second.DeliveryTag != 2 {
		t.Errorf("second get: %+v, %v, %v", second, ok, err)
	}
	check(t, c.Close())
	c.Chan = c.NewChannel()
	c.WantBodies(q, "one", "three") // the second was settled by the get
}

// RPC with a reply queue that the client declares.
func TestRemoteCallsWithAReplyQueue(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	server := b.Connect(t)
	requests := server.Queue("double", brokertest.QueueSpec{})
	calls := server.NewConsumer(requests, brokertest.ConsumerSpec{})
	go answerCalls(server, calls)

	caller := b.Connect(t)
	replies := caller.Declare("", brokertest.QueueSpec{Exclusive: true})
	answers := caller.NewConsumer(replies, brokertest.ConsumerSpec{NoAck: true})
	callAll(t, caller, requests, replies, answers)
}

// REPLY-01 to REPLY-03
func TestRemoteCallsWithDirectReplyTo(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)

	server := b.Connect(t)
	requests := server.Queue("double", brokertest.QueueSpec{})
	calls := server.NewConsumer(requests, brokertest.ConsumerSpec{})
	go answerCalls(server, calls)

	caller := b.Connect(t)
	const pseudo = "amq.rabbitmq.reply-to"
	answers := caller.NewConsumer(pseudo, brokertest.ConsumerSpec{NoAck: true})
	callAll(t, caller, requests, pseudo, answers)

	_, err := caller.NewChannel().Consume(pseudo, "", false, false, false, false, nil)
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - reply consumer cannot acknowledge")
	without := caller.NewChannel()
	without.SendMessage("", requests, amqp.Publishing{ReplyTo: pseudo})
	without.WantClosed(406, "PRECONDITION_FAILED - fast reply consumer does not exist")
}

func answerCalls(server *brokertest.Client, calls *brokertest.Consumer) {
	for call := range calls.Deliveries {
		answer := amqp.Publishing{CorrelationId: call.CorrelationId, Body: append(call.Body, call.Body...)}
		if server.Publish("", call.ReplyTo, false, false, answer) != nil || call.Ack(false) != nil {
			return
		}
	}
}

func callAll(t *testing.T, caller *brokertest.Client, requests, replyTo string, answers *brokertest.Consumer) {
	t.Helper()
	for i := range 20 {
		text, id := fmt.Sprint("call ", i), fmt.Sprint("id ", i)
		caller.SendMessage("", requests, amqp.Publishing{ReplyTo: replyTo, CorrelationId: id, Body: []byte(text)})
		if answer := answers.WantBodies(text + text)[0]; answer.CorrelationId != id {
			t.Fatalf("answer to %q, want %q", answer.CorrelationId, id)
		}
	}
}

// CONS-08
func TestConsumerOfHigherPriorityIsServedFirst(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Prefetch(2)
	low := c.NewConsumer(q, brokertest.ConsumerSpec{})
	high := c.NewConsumer(q, brokertest.ConsumerSpec{Args: amqp.Table{"x-priority": int32(10)}})
	c.SendAll("", q, "1", "2", "3")
	high.WantBodies("1", "2")
	low.WantBodies("3")
}

func TestRequeuesAddNoHeaderInAClassicQueue(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Send("", q, "m")
	for n := range 5 {
		d := c.Fetch(q)
		if len(d.Headers) > 0 {
			t.Errorf("after %d requeues: %v", n, d.Headers)
		}
		c.Must(d.Reject(true))
	}
}
