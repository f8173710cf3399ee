package e2e_test

import (
	"fmt"
	"maps"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// declareQuorum declares a quorum queue.
func declareQuorum(c *brokertest.Chan, word string, args amqp.Table) string {
	c.T.Helper()
	all := amqp.Table{"x-queue-type": "quorum"}
	for key, value := range args {
		all[key] = value
	}
	return c.Queue(word, brokertest.QueueSpec{Durable: true, Args: all})
}

// QQ-01, QQ-08, QUEUE-04, QARG-01, QARG-02
func TestWhatAQuorumQueueCannotBe(t *testing.T) {
	t.Parallel()
	wantDeclarationsRefused(t, brokertest.Shared(t), "quorum", map[string]amqp.Table{
		"invalid arg 'x-max-priority' for queue '%s' in vhost '/' of queue type rabbit_quorum_queue": {"x-max-priority": int32(5)},
	})
}

// wantDeclarationsRefused checks that a queue of the given type must be durable, shared and named. badArguments maps further error texts to
// the arguments that cause them.
func wantDeclarationsRefused(t *testing.T, b *brokertest.Broker, kind string, badArguments map[string]amqp.Table) {
	specs := map[string]brokertest.QueueSpec{
		"invalid property 'non-durable' for queue '%s' in vhost '/'":     {},
		"invalid property 'auto-delete' for queue '%s' in vhost '/'":     {Durable: true, AutoDelete: true},
		"invalid property 'exclusive-owner' for queue '%s' in vhost '/'": {Durable: true, Exclusive: true},
	}
	for text, args := range badArguments {
		specs[text] = brokertest.QueueSpec{Durable: true, Args: args}
	}
	for text, spec := range specs {
		c, args := b.Connect(t), amqp.Table{"x-queue-type": kind}
		maps.Copy(args, spec.Args)
		queue := c.Name("q")
		_, err := c.QueueDeclare(queue, spec.Durable, spec.AutoDelete, spec.Exclusive, false, args)
		brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(text, queue))
	}
	_, err := b.Connect(t).QueueDeclare("", true, false, false, false, amqp.Table{"x-queue-type": kind})
	brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - Cannot declare a server-named queue for type rabbit_"+kind+"_queue")
}

// QUEUE-08: the type is compared like every other argument.
func TestQueueTypeIsComparedAtRedeclaration(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := declareQuorum(c.Chan, "q", nil)
	c.Declare(q, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "quorum"}})
	_, err := b.Connect(t).QueueDeclare(q, true, false, false, false, amqp.Table{"x-queue-type": "classic"})
	brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - inequivalent arg 'x-queue-type' for queue '%s' in vhost '/': "+
		"received 'classic' but current is 'quorum'", q))
}

// count returns the value of a delivery-count header, or -1 if the header is absent.
func count(message amqp.Delivery, header string) int64 {
	value, ok := message.Headers[header]
	if !ok {
		return -1
	}
	return value.(int64)
}

// QQ-02, QQ-04
func TestQuorumQueueCountsFailedDeliveries(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	c := b.Connect(t)
	q := declareQuorum(c.Chan, "q", nil)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"own": "kept"}, MessageId: "id"})
	for round := range int64(4) {
		message := c.WantBodies(q, "m")[0]
		failures := count(message, "x-delivery-count")
		if round == 0 && b.External() {
			failures = max(failures, 0) - 1 // RabbitMQ 3.10 sends 0 on the first delivery
		}
		want := round
		if round == 0 {
			want = -1
		}
		if failures != want || message.Redelivered != (round > 0) || message.Headers["own"] != "kept" || message.MessageId != "id" {
			t.Errorf("delivery %d: %+v", round+1, message)
		}
		if !b.External() && round > 0 && count(message, "x-acquired-count") != round { // a RabbitMQ 4 header
			t.Errorf("delivery %d: %v", round+1, message.Headers)
		}
		switch round {
		case 0, 1:
			c.Must(message.Reject(true))
		default: // closing the channel counts too
			ch := c.NewChannel()
			c.Must(c.Close())
			c.Chan = ch
		}
		c.WantReady(q, 1)
	}
}

// QQ-04: a nack does not count, as in RabbitMQ 4.3.
func TestNackIsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 counts it")
	}
	c := b.Connect(t)
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-delivery-limit": int32(0)})
	c.Send("", q, "m")
	for round := range int64(3) {
		message := c.WantBodies(q, "m")[0]
		acquired := round
		if round == 0 {
			acquired = -1
		}
		if count(message, "x-delivery-count") != -1 || count(message, "x-acquired-count") != acquired {
			t.Errorf("delivery %d: %v", round+1, message.Headers)
		}
		c.Must(message.Nack(false, true))
	}
}

// QQ-04: programs written for RabbitMQ 3.8 to 4.2 rely on the delivery limit to end a nack loop.
func TestNackCountsWhereItIsAskedFor(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	c := brokertest.Start(t, t.TempDir(), "--quorum-nack-counts").Connect(t)
	dead := c.Queue("dead", brokertest.QueueSpec{})
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-delivery-limit": int32(2), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	c.Send("", q, "poison")
	for round := range int64(3) {
		message := c.WantBodies(q, "poison")[0]
		if got := max(count(message, "x-delivery-count"), 0); got != round {
			t.Errorf("delivery %d says that %d failed", round+1, got)
		}
		if round == 1 {
			//lint:ignore SA1019 old programs call it
			c.Must(c.Recover(true))
		} else {
			c.Must(message.Nack(false, true))
		}
	}
	if letter := c.WantBodies(dead, "poison")[0]; letter.Headers["x-first-death-reason"] != "delivery_limit" {
		t.Errorf("dead letter: %v", letter.Headers)
	}
	c.WantReady(q, 0)
}

// QQ-03, DLX-01
func TestDeliveryLimit(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	dead := c.Queue("dead", brokertest.QueueSpec{})
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-delivery-limit": int32(2), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
	c.Send("", q, "poison")
	for range 3 {
		c.Must(c.WantBodies(q, "poison")[0].Reject(true))
	}
	letter := c.WantBodies(dead, "poison")[0]
	if letter.Headers["x-first-death-reason"] != "delivery_limit" || count(letter, "x-delivery-count") != -1 {
		t.Errorf("dead letter: %v", letter.Headers)
	}
	c.WantReady(q, 0)
}

// QOS-03
func TestQuorumQueueRefusesASharedLimit(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	text := "NOT_IMPLEMENTED - queue '%s' in vhost '/' does not support global qos"
	t.Run("before", func(t *testing.T) {
		c := b.Connect(t)
		q := declareQuorum(c.Chan, "q", nil)
		c.Must(c.Qos(5, 0, true))
		_, err := c.Consume(q, "", false, false, false, false, nil)
		brokertest.WantError(t, err, 540, fmt.Sprintf(text, q))
	})
	t.Run("after", func(t *testing.T) {
		c := b.Connect(t)
		q := declareQuorum(c.Chan, "q", nil)
		consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
		c.Must(c.Qos(1, 0, true)) // does not affect the existing consumer
		c.SendAll("", q, "1", "2", "3")
		consumer.WantBodies("1", "2", "3")
	})
}

// CONS-04: quorum queues ignore the exclusive flag.
func TestExclusiveConsumersOfAQuorumQueue(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := declareQuorum(c.Chan, "q", nil)
	c.NewConsumer(q, brokertest.ConsumerSpec{Exclusive: true})
	c.NewChannel().NewConsumer(q, brokertest.ConsumerSpec{Exclusive: true})
}

// SAC-04
func TestGetFromAQuorumQueueWithASingleActiveConsumer(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-single-active-consumer": true})
	_, _, err := c.Get(q, false)
	brokertest.WantError(t, err, 405, fmt.Sprintf("RESOURCE_LOCKED - cannot obtain access to locked queue '%s' in vhost '/'. "+
		"basic.get operations are not supported by quorum queues with single active consumer", q))
}

// SAC-02: on a quorum queue, a new consumer with a higher priority takes over.
func TestSingleActiveConsumerOfAQuorumQueueGivesWay(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("of RabbitMQ 4")
	}
	c := b.Connect(t)
	q := declareQuorum(c.Chan, "q", amqp.Table{"x-single-active-consumer": true})
	first, second := c.NewChannel(), c.NewChannel()
	one := first.NewConsumer(q, brokertest.ConsumerSpec{})
	c.SendAll("", q, "1", "2")
	held := one.WantBodies("1", "2")
	two := second.NewConsumer(q, brokertest.ConsumerSpec{Args: amqp.Table{"x-priority": int32(5)}})
	c.Send("", q, "3")
	c.WantReady(q, 1)
	c.Must(held[0].Ack(false))
	c.WantReady(q, 1) // no handover until the active consumer has settled all its deliveries
	one.WantNothing()
	c.Must(held[1].Ack(false))
	two.WantBodies("3")
}

// CONS-05
func TestConsumerArguments(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	for name, test := range map[string]struct {
		args amqp.Table
		text string
	}{
		"priority":       {amqp.Table{"x-priority": "5"}, "invalid arg 'x-priority' for queue '%s' in vhost '/': \"expected integer, got longstr\""},
		"failover":       {amqp.Table{"x-cancel-on-ha-failover": "yes"}, "invalid arg 'x-cancel-on-ha-failover' for queue '%s' in vhost '/': {unacceptable_type,longstr}"},
		"of a stream":    {amqp.Table{"x-stream-offset": "first"}, "invalid arg 'x-stream-offset' for queue '%s' in vhost '/' of queue type rabbit_classic_queue"},
		"priority first": {amqp.Table{"x-stream-offset": "first", "x-priority": "5"}, "invalid arg 'x-priority' for queue '%s' in vhost '/': \"expected integer, got longstr\""},
		"unknown":        {amqp.Table{"x-unknown": int32(1), "x-priority": int32(-5)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.Connect(t)
			q := c.Queue("q", brokertest.QueueSpec{})
			_, err := c.Consume(q, "", false, false, false, false, test.args)
			if test.text == "" {
				c.Must(err)
				return
			}
			brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(test.text, q))
		})
	}
	// The queue is looked up before the arguments are checked.
	_, err := b.Connect(t).Consume("missing", "", false, false, false, false, amqp.Table{"x-priority": "5"})
	brokertest.WantError(t, err, 404, "NOT_FOUND - no queue 'missing' in vhost '/'")
}

// QQ-05, QUEUE-12
func TestConditionsOfADeletion(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	for _, kind := range []string{"classic", "quorum"} {
		t.Run(kind, func(t *testing.T) {
			if b.External() && kind == "quorum" {
				t.Skip("540 there")
			}
			c := b.Connect(t)
			q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": kind}})
			for _, test := range []struct {
				consumed, ifUnused, ifEmpty bool
				text                        string
			}{
				{true, true, false, "in use"},
				{false, true, true, "not empty"},
				{false, false, true, "not empty"},
			} {
				other := b.Connect(t)
				if test.consumed {
					other.Prefetch(1)
					other.SendAll("", q, "held", "ready")
					other.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies("held")
				}
				_, err := c.NewChannel().QueueDelete(q, test.ifUnused, test.ifEmpty, false)
				brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - queue '%s' in vhost '/' %s", q, test.text))
				other.Disconnect()
				c.WantReady(q, max(c.Ready(q), 2))
				if test.consumed {
					_, err := c.QueuePurge(q, false)
					c.Must(err)
					c.SendAll("", q, "ready", "ready")
				}
			}
			if !b.External() { // if both conditions fail, RabbitMQ 3.10 reports the other one
				other := b.Connect(t)
				other.Prefetch(1)
				other.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies("ready")
				_, err := other.NewChannel().QueueDelete(q, true, true, false)
				brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - queue '%s' in vhost '/' in use", q))
				other.Disconnect()
			}
			_, err := c.QueuePurge(q, false)
			c.Must(err)
			if _, err := c.QueueDelete(q, true, true, false); err != nil {
				t.Error(err)
			}
		})
	}
}
