package e2e_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// A confirmed message survives a kill and reaches a consumer. Once acked, it is gone for good.
func TestSmokeAMQP091(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	c.Bind(q, "order.*", "amq.topic", nil)
	c.ConfirmMode()
	c.SendConfirmed("amq.topic", "order.created", brokertest.Persistent("hello"))
	b.Kill()

	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	c.Must(c.NewConsumer(q, brokertest.ConsumerSpec{}).WantBodies("hello")[0].Ack(false))
	c.WantReady(q, 0) // the reply comes after the broker has read the ack
	c.Disconnect()
	b.Restart(t).Connect(t).WantReady(q, 0)
}
