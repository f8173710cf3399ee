package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// TTL-04: a message that must not wait reaches the consumer of a durable queue, the first one too.
func TestMessageThatMustNotWaitReachesAWaitingConsumer(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(0)}})
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	f.FlushJournal()
	c.Send("q", "m")
	coretest.Want(t, "delivered", c.Received(1), "m")
}
