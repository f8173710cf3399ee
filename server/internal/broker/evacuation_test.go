package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// evacuated declares the queue q with the messages a and b. They go to the queue "rest" when q is deleted.
func (c *client) evacuated() *queue.Queue {
	c.f.Helper()
	c.send(c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": c.durable("rest"), "x-dead-letter-on-delete": true,
	}}), "a", "b")
	return c.VHost().QueueNamed("q")
}

func TestDeletionMovesWhatAPreparedBranchHasAccepted(t *testing.T) {
	t.Parallel()
	for name, decide := range map[string]func(*client, ...string){"commit": (*client).commitEach, "rollback": (*client).rollBackEach} {
		t.Run(name, func(t *testing.T) {
			f := open(t)
			c := f.client()
			c.evacuated()
			c.prepareAs("x", c.acceptNext(c.VHost().NewWork(), "q", 1))
			_, err := c.DeleteQueue("q", false, false)
			f.succeeds(err)
			f.crash(loseIndex)
			c = f.client()
			decide(c, "x")
			want(t, "branches", c.branchTable(), "")
			want(t, "the queue exists", c.exists("q"), false)
			want(t, "moved", c.inOrder("rest"), "a b")
		})
	}
}

func TestQueueStaysIfItIsUsedDuringItsEvacuation(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	q := c.evacuated()
	c.VHost().DeleteIf(q, func() bool { return q.Ready() > 0 }) // holds only before the evacuation
	want(t, "the queue exists", c.exists("q"), true)
	want(t, "moved", c.ready("rest"), 2)
}

type noSubscribers struct{}

func (noSubscribers) Join(*queue.Queue)        {}
func (noSubscribers) Joined(*queue.Queue) bool { return false }

func TestSubscriptionDoesNotEndWithoutItsEvacuation(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	q := c.evacuated()
	c.f.succeeds(c.BindQueue("amq.topic", "q", "other", nil))
	_, err := c.Subscribe(topology.Subscription{Queue: "q", Address: "a", Durable: true, Exchange: "amq.topic", Key: "k"}, noSubscribers{})
	wantError(t, err, refusal.Precondition,
		"subscription 'q' in vhost '/' was prepared with another topic or selector; unbind its queue to keep it, or unsubscribe to delete it")
	c.f.succeeds(c.Unsubscribe(q, noSubscribers{}))
	want(t, "the queue exists", c.exists("q"), false)
	want(t, "moved", c.ready("rest"), 2)
}
