package partstest_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// evacuated declares the queue q with the messages a and b. They go to the queue "rest" when q is deleted.
func evacuated(c *coretest.Client) *queue.Queue {
	c.F.Helper()
	c.Send(c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": c.Durable("rest"), "x-dead-letter-on-delete": true,
	}}), "a", "b")
	return c.VHost().QueueNamed("q")
}

func TestDeletionMovesWhatAPreparedBranchHasAccepted(t *testing.T) {
	t.Parallel()
	for name, decide := range map[string]func(*coretest.Client, ...string){"commit": (*coretest.Client).CommitEach, "rollback": (*coretest.Client).RollBackEach} {
		t.Run(name, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			evacuated(c)
			c.PrepareAs("x", c.AcceptNext(c.VHost().NewWork(), "q", 1))
			_, err := c.DeleteQueue("q", false, false)
			f.Succeeds(err)
			f.Crash(coretest.LoseIndex)
			c = f.Client()
			decide(c, "x")
			coretest.Want(t, "branches", c.BranchTable(), "")
			coretest.Want(t, "the queue exists", c.Exists("q"), false)
			coretest.Want(t, "moved", c.InOrder("rest"), "a b")
		})
	}
}

func TestQueueStaysIfItIsUsedDuringItsEvacuation(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	q := evacuated(c)
	c.VHost().DeleteIf(q, func() bool { return q.Ready() > 0 }) // holds only before the evacuation
	coretest.Want(t, "the queue exists", c.Exists("q"), true)
	coretest.Want(t, "moved", c.Ready("rest"), 2)
}

type noSubscribers struct{}

func (noSubscribers) Join(*queue.Queue)        {}
func (noSubscribers) Joined(*queue.Queue) bool { return false }

func TestSubscriptionDoesNotEndWithoutItsEvacuation(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	q := evacuated(c)
	c.F.Succeeds(c.BindQueue("amq.topic", "q", "other", nil))
	_, err := c.Subscribe(topology.Subscription{Queue: "q", Address: "a", Durable: true, Exchange: "amq.topic", Key: "k"}, noSubscribers{})
	coretest.WantError(t, err, refusal.Precondition,
		"subscription 'q' in vhost '/' was prepared with another topic or selector; unbind its queue to keep it, or unsubscribe to delete it")
	c.F.Succeeds(c.Unsubscribe(q, noSubscribers{}))
	coretest.Want(t, "the queue exists", c.Exists("q"), false)
	coretest.Want(t, "moved", c.Ready("rest"), 2)
}
