package broker_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// The tests in this file check that the log has every outcome of a delivery: guarantees 5 and 8.

func wantReturns(c *coretest.Client, name string, failures, acquisitions int64) {
	c.F.Helper()
	r := c.TakeOne(name).Returns
	coretest.Want(c.F, "failures and acquisitions", []int64{r.Failures(), r.Acquisitions()}, []int64{failures, acquisitions})
}

func TestDeliveryCountsSurvive(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		c := f.Client()
		c.DurableWith("q", amqp.Table{"x-queue-type": "quorum"})
		c.SendConfirmed("q", "poison")
		c.GiveBack("q", queue.Failed, queue.Returned)
		f.Checkpoint()
		c.GiveBack("q", queue.Failed, queue.Failed)
		end(f)
		wantReturns(f.Client(), "q", 3, 4)
	})
}

func TestCompactionKeepsOnlyTheLatestDeliveryCounts(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-queue-type": "quorum"})
		c.SendConfirmed("q", "poison")
		for range 10 {
			c.GiveBack("q", queue.Failed)
			f.FlushJournal()
		}
		f.Traffic(1000)
		f.Pass()
		marks := 0
		err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			if s, err := r.Settle(); err == nil && s.Mark != 0 {
				marks++
			}
		})
		if err != nil || marks != 1 {
			f.Errorf("%d records have counts; error %v", marks, err)
		}
	}, func(f *coretest.Fixture, c *coretest.Client) { wantReturns(c, "q", 10, 10) })
}

func TestCleanStopCountsNoFailedDelivery(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableWith("q", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1})
	c.SendConfirmed("q", "slow")
	for range 3 {
		wantReturns(f.Client(), "q", 0, 0)
		f.Broker.Stop()
		f.Restart()
	}
	coretest.Want(t, "messages", f.Client().Drain("q"), "slow+")
}

func TestCleanStopKeepsRejectionsThatWaitForDeadLettering(t *testing.T) {
	for name, between := range map[string]func(*coretest.Fixture){
		"with the index":    func(*coretest.Fixture) {},
		"without the index": func(f *coretest.Fixture) { coretest.LoseIndex(f.Config.Data) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			c := f.Client()
			c.Durable("dead")
			c.DurableWith("q", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead", "x-max-priority": 2})
			var bodies []string
			for i := range 5000 {
				bodies = append(bodies, strconv.Itoa(i))
			}
			c.SendConfirmed("q", append(slices.Clone(bodies), "stays")...)
			c.Drain("q")
			f.Broker.StopWorkers()
			c.Ch.Settle(0, queue.Tag(len(bodies)), true, queue.Rejected)
			c.MustFlush()
			f.Stop()
			between(f)
			f.Start()

			c = f.Client()
			coretest.Want(t, "in the queue", c.Drain("q"), "stays+")
			f.Eventually("all dead letters", func() bool { return c.Ready("dead") >= len(bodies) })
			f.Restart()
			coretest.Want(t, "dead letters", f.Client().Ready("dead"), len(bodies))
		})
	}
}

// The broker has stopped its workers, so the log has only what the commit itself wrote.
func TestCommitLogsRejectionsAndDeliveryCounts(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("dead")
	toDead := amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}
	c.DurableWith("rejected", toDead)
	c.DurableWith("exhausted", toDead)
	c.DurableWith("dropped", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	c.DurableWith("counted", amqp.Table{"x-queue-type": "quorum"})
	outcomes := map[string]queue.Outcome{"rejected": queue.Rejected, "exhausted": queue.Failed, "dropped": queue.Failed, "counted": queue.Failed}
	for name := range outcomes {
		c.Send(name, name)
	}
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	for name, o := range outcomes {
		c.Ch.Settle(0, c.TakeOne(name).Tag, false, o)
		c.MustFlush()
	}
	f.Broker.StopWorkers()
	if err := c.Ch.Commit(); err != nil {
		t.Fatal(err)
	}
	f.Crash()

	c = f.Client()
	for _, name := range []string{"rejected", "exhausted", "dropped"} {
		coretest.Want(t, "messages in "+name, c.Drain(name), "")
	}
	wantReturns(c, "counted", 1, 1)
	f.Eventually("both dead letters", func() bool { return c.Ready("dead") == 2 })
}
