package broker_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// autoAcked returns the unsent deliveries of three messages to an auto-ack consumer of the queue q. It runs in a bubble.
func (c *client) autoAcked() []queue.Delivery {
	c.sendConfirmed(c.durable("q"), "a", "b", "c")
	c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
	passTime()
	return c.sink.take()
}

func TestAutoAckInAClusterLeavesUnreadMessagesToTheNextLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		ds := c.autoAcked()
		c.Outlet.Sending(1)
		c.f.broker.Drain(t.Context())
		cluster.EndTerm()
		want(t, "dropped by the old leader", c.Outlet.LeftToNextLeader(&ds[1]), true)
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "b+ c+")
	})
}

func TestAutoAckInAClusterRetriesOnlyTheUnreadableMessage(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		ds := c.autoAcked()
		want(t, "kept", c.Unreadable(&ds[1], false), true)
		c.described(ds)
		time.Sleep(time.Minute) // pause: fake time
		want(t, "the retry", c.received(1), "b+")
		c.f.broker.Drain(t.Context())
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "")
	})
}

func TestAutoAckInAClusterLeavesNothingInFlightAfterItsConnection(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		c.autoAcked()
		c.Gone()
		c.f.client().sendConfirmed("q", "late")
		passTime()
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "")
	})
}

func TestAutoAckInAClusterHoldsUpNoMessageGroup(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		declareQ(amqp.Table{"x-message-groups": true, "x-group-header": "group"})(c)
		c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
		for range 2 {
			for _, body := range []string{"a", "b", "c"} {
				c.post("", "q", amqp.Properties{Headers: amqp.Table{"group": "g"}}, body)
			}
			want(t, "deliveries", c.received(3), "a b c")
		}
	})
}

func TestAutoAckAfterADrainIsLeftToTheNextLeader(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, _ *grouptest.Cluster) {
		ds := c.autoAcked()
		c.Outlet.Sending(1)
		c.f.broker.Drain(t.Context())
		for i := 1; i < len(ds); i++ {
			want(t, "dropped before the term ends", c.Outlet.LeftToNextLeader(&ds[i]), true)
		}
		c.described(ds)
		c.f.restart()
		want(t, "the next leader", c.f.client().drain("q"), "b+ c+")
	})
}
