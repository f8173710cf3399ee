package broker_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// autoAcked returns the unsent deliveries of three messages to an auto-ack consumer of the queue q. It runs in a bubble.
func autoAcked(c *coretest.Client) []queue.Delivery {
	c.SendConfirmed(c.Durable("q"), "a", "b", "c")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	passTime()
	return c.Sink.Take()
}

func TestAutoAckInAClusterLeavesUnreadMessagesToTheNextLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		ds := autoAcked(c)
		c.Outlet.Sending(1)
		c.F.Broker.Drain(t.Context())
		cluster.EndTerm()
		coretest.Want(t, "dropped by the old leader", c.Outlet.LeftToNextLeader(&ds[1]), true)
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "b+ c+")
	})
}

func TestAutoAckInAClusterRetriesOnlyTheUnreadableMessage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		ds := autoAcked(c)
		coretest.Want(t, "kept", c.Unreadable(&ds[1], false), true)
		c.Described(ds)
		time.Sleep(time.Minute) // pause: fake time
		coretest.Want(t, "the retry", c.Received(1), "b+")
		c.F.Broker.Drain(t.Context())
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "")
	})
}

func TestAutoAckInAClusterLeavesNothingInFlightAfterItsConnection(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		autoAcked(c)
		c.Gone()
		c.F.Client().SendConfirmed("q", "late")
		passTime()
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "")
	})
}

func TestAutoAckInAClusterHoldsUpNoMessageGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		declareQ(amqp.Table{"x-message-groups": true, "x-group-header": "group"})(c)
		c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
		for range 2 {
			for _, body := range []string{"a", "b", "c"} {
				c.Post("", "q", amqp.Properties{Headers: amqp.Table{"group": "g"}}, body)
			}
			coretest.Want(t, "deliveries", c.Received(3), "a b c")
		}
	})
}

func TestAutoAckAfterADrainIsLeftToTheNextLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, _ *grouptest.Cluster) {
		ds := autoAcked(c)
		c.Outlet.Sending(1)
		c.F.Broker.Drain(t.Context())
		for i := 1; i < len(ds); i++ {
			coretest.Want(t, "dropped before the term ends", c.Outlet.LeftToNextLeader(&ds[i]), true)
		}
		c.Described(ds)
		c.F.Restart()
		coretest.Want(t, "the next leader", c.F.Client().Drain("q"), "b+ c+")
	})
}
