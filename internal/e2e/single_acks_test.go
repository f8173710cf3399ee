package e2e_test

import (
	"fmt"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// The broker gathers the acks of such a consumer. Its last few acks, and a request after them, must not wait for more.
func TestALongRunOfSingleAcksEndsAtAnyPoint(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	publisher, c := b.Connect(t), b.Connect(t)
	q := publisher.Queue("q", brokertest.QueueSpec{})
	c.Prefetch(90)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
	for _, run := range []int{257, 700, 2001} {
		for i := range run + 100 {
			publisher.Send("", q, fmt.Sprint(i))
		}
		ack := func(from, to int) {
			for i := from; i < to; i++ {
				d := consumer.Next()
				if string(d.Body) != fmt.Sprint(i) {
					t.Fatalf("got message %s, want %d", d.Body, i)
				}
				c.Must(d.Ack(false))
			}
		}
		ack(0, run)
		publisher.WantReady(q, 10)
		ack(run, run+1)
		publisher.WantReady(q, 9)
		ack(run+1, run+100)
		c.WantReady(q, 0)
	}
}

// The dead-letter worker reuses the route and the memory of the previous letter.
func TestMessagesThatDieTogetherKeepTheirOwnRoutes(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	for _, kind := range []string{"direct", "headers"} {
		in, dead := c.Exchange(kind+".in", "fanout", brokertest.ExchangeSpec{}), c.Exchange(kind, kind, brokertest.ExchangeSpec{})
		source := c.Queue(kind, brokertest.QueueSpec{Args: amqp.Table{"x-dead-letter-exchange": dead}})
		a, b := c.Queue(kind+".a", brokertest.QueueSpec{}), c.Queue(kind+".b", brokertest.QueueSpec{})
		c.Bind(source, "", in, nil)
		c.Bind(a, "a", dead, amqp.Table{"to": "a"})
		c.Bind(b, "b", dead, amqp.Table{"to": "b"})
		var last amqp.Delivery
		for i, m := range []struct {
			key     string
			headers amqp.Table
		}{{"a", amqp.Table{"to": "a"}}, {"a", amqp.Table{"to": "b", "CC": []any{"b"}}}, {"a", amqp.Table{"to": "b"}}, {"b", amqp.Table{"to": "a"}}} {
			c.SendMessage(in, m.key, amqp.Publishing{Headers: m.headers, Body: fmt.Append(nil, i)})
			last = c.Fetch(source)
		}
		c.Must(last.Nack(true, false))
		if kind == "direct" {
			c.WantBodies(a, "0", "1", "2")
			c.WantBodies(b, "1", "3")
		} else {
			c.WantBodies(a, "0", "3")
			c.WantBodies(b, "1", "2")
		}
	}
}
