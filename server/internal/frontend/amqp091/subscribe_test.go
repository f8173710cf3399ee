package amqp091_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Consumers that subscribe together start together: the first must not fill the
// connection before the broker registers the others.
func TestConsumersThatSubscribeTogetherTakeTurnsFromTheStart(t *testing.T) { // CONS-08, FLOW-03
	t.Parallel()
	const queues, waiting, atOnce = 3, 3000, 64
	p := newOwnServer(t).connect(t)
	var subscriptions []amqp.Method
	for i := range queues {
		name := fmt.Sprint("q", i)
		p.declare(1, name)
		one := message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", name)}, amqp.Properties{}, "m")
		p.raw([]byte(strings.Repeat(string(one), waiting)))
		subscriptions = append(subscriptions, &amqp.BasicConsume{Queue: name, ConsumerTag: name, NoAck: true, NoWait: true})
	}
	p.expectReady(1, fmt.Sprint("q", queues-1), waiting, 0) // all messages are queued
	p.send(1, subscriptions...)
	got := map[string]int{}
	for range waiting {
		consumer, _, _ := strings.Cut(p.delivery(1), ":")
		got[consumer]++
	}
	least, most := waiting, 0
	for i := range queues {
		n := got[fmt.Sprint("q", i)]
		least, most = min(least, n), max(most, n)
	}
	if most-least > atOnce {
		t.Errorf("of the first %d deliveries the consumers have %v", waiting, got)
	}
}

// A message that a consumer can take immediately does not expire, even if more
// consumers may be about to subscribe (TTL-04).
func TestMessageForAConsumerOfTheSameReadDoesNotExpire(t *testing.T) {
	t.Parallel()
	const messages = 200
	p := newOwnServer(t).connect(t)
	p.declare(1, "q")
	together := encode(1, &amqp.BasicConsume{Queue: "q", ConsumerTag: "c", NoAck: true, NoWait: true})
	var want []string
	for i := range messages {
		body := fmt.Sprint("m", i)
		together = append(together, message(1, &amqp.BasicPublish{Keys: amqp.MakeKeys("", "q")}, amqp.Properties{Expiration: "0"}, body)...)
		want = append(want, fmt.Sprintf("c:%d:%s", i+1, body))
	}
	p.raw(together)
	p.expectDeliveries(1, want...)
}
