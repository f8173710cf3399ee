package broker_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// The tests in this file check that the log has every outcome of a delivery: guarantees 5 and 8.

func (c *client) durableWith(name string, arguments amqp.Table) {
	c.f.Helper()
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: arguments})
}

// takeOne gets the next message of a queue and leaves it unsettled.
func (c *client) takeOne(name string) queue.Delivery {
	c.f.Helper()
	if found, err := c.Take(name, c.ch, false); !found || err != nil {
		c.f.Fatalf("get from %q: found %v, error %v", name, found, err)
	}
	c.sink.await(c.f, "a delivery", func() bool { return len(c.sink.mu.deliveries) > 0 })
	d := c.sink.take()[0]
	c.Outlet.Sent(1, int64(d.Size))
	return d
}

// giveBack gets the next message of a queue once for each outcome.
func (c *client) giveBack(name string, outcomes ...queue.Outcome) {
	c.f.Helper()
	for _, o := range outcomes {
		c.ch.Settle(0, c.takeOne(name).Tag, false, o)
		c.flush()
	}
}

func (c *client) wantReturns(name string, failures, acquisitions int64) {
	c.f.Helper()
	r := c.takeOne(name).Returns
	want(c.f, "failures and acquisitions", []int64{r.Failures(), r.Acquisitions()}, []int64{failures, acquisitions})
}

func TestDeliveryCountsSurvive(t *testing.T) {
	inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
		f := open(t)
		c := f.client()
		c.durableWith("q", amqp.Table{"x-queue-type": "quorum"})
		c.sendConfirmed("q", "poison")
		c.giveBack("q", queue.Failed, queue.Returned)
		f.checkpoint()
		c.giveBack("q", queue.Failed, queue.Failed)
		end(f)
		f.client().wantReturns("q", 3, 4)
	})
}

func TestCompactionKeepsOnlyTheLatestDeliveryCounts(t *testing.T) {
	afterEachRelocation(t, func(f *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-queue-type": "quorum"})
		c.sendConfirmed("q", "poison")
		for range 10 {
			c.giveBack("q", queue.Failed)
			f.broker.FlushJournal()
		}
		f.traffic(1000)
		f.pass()
		marks := 0
		err := f.broker.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			if s, err := r.Settle(); err == nil && s.Mark != 0 {
				marks++
			}
		})
		if err != nil || marks != 1 {
			f.Errorf("%d records have counts; error %v", marks, err)
		}
	}, func(f *fixture, c *client) { c.wantReturns("q", 10, 10) })
}

func TestCleanStopCountsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durableWith("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	c.sendConfirmed("q", "slow")
	for range 3 {
		f.client().wantReturns("q", 0, 0)
		f.broker.Stop()
		f.restart()
	}
	want(t, "messages", f.client().drain("q"), "slow+")
}

func TestCleanStopKeepsRejectionsThatWaitForDeadLettering(t *testing.T) {
	for name, between := range map[string]func(*fixture){
		"with the index":    func(*fixture) {},
		"without the index": func(f *fixture) { loseIndex(f.cfg.Data) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			c := f.client()
			c.durable("dead")
			c.durableWith("q", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-priority": 2})
			var bodies []string
			for i := range 5000 {
				bodies = append(bodies, strconv.Itoa(i))
			}
			c.sendConfirmed("q", append(slices.Clone(bodies), "stays")...)
			c.drain("q")
			f.broker.StopWorkers()
			c.ch.Settle(0, queue.Tag(len(bodies)), true, queue.Rejected)
			c.flush()
			f.stop()
			between(f)
			f.start()

			c = f.client()
			want(t, "in the queue", c.drain("q"), "stays+")
			f.eventually("all dead letters", func() bool { return c.ready("dead") >= len(bodies) })
			f.restart()
			want(t, "dead letters", f.client().ready("dead"), len(bodies))
		})
	}
}

// The broker has stopped its workers, so the log has only what the commit itself wrote.
func TestCommitLogsRejectionsAndDeliveryCounts(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("dead")
	toDead := amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	c.durableWith("rejected", toDead)
	c.durableWith("exhausted", toDead)
	c.durableWith("dropped", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	c.durableWith("counted", amqp.Table{"x-queue-type": "quorum"})
	outcomes := map[string]queue.Outcome{"rejected": queue.Rejected, "exhausted": queue.Failed, "dropped": queue.Failed, "counted": queue.Failed}
	for name := range outcomes {
		c.send(name, name)
	}
	if err := c.ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	for name, o := range outcomes {
		c.ch.Settle(0, c.takeOne(name).Tag, false, o)
		c.flush()
	}
	f.broker.StopWorkers()
	if err := c.ch.Commit(); err != nil {
		t.Fatal(err)
	}
	f.crash()

	c = f.client()
	for _, name := range []string{"rejected", "exhausted", "dropped"} {
		want(t, "messages in "+name, c.drain(name), "")
	}
	c.wantReturns("counted", 1, 1)
	f.eventually("both dead letters", func() bool { return c.ready("dead") == 2 })
}
