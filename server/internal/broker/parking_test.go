package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestParkingAtTheDeliveryLimitAndItsReleaseSurvive(t *testing.T) {
	coretest.AfterEach(t, func(_ *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-queue-type": "quorum", "x-retry-delays": "1h", "x-delivery-limit": int32(0), "x-max-length": int32(1)})
		for _, body := range []string{"a", "b", "c"} {
			c.SendWith("q", body, nil)
			c.GiveBack("q", queue.Failed)
		}
		c.MustRelease("q", "a", "b")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "waiting", waiting(c, "q"), "c:parked:0:0h")
		coretest.Want(f, "ready", strings.ReplaceAll(c.Drain("q"), "+", ""), "a b")
	})
}

func TestUnparkedMessageHasNoTTLAfterACrash(t *testing.T) {
	t.Parallel()
	var machine coretest.Clocks
	f := coretest.OpenOn(t, &machine, 0)
	c := f.Client()
	c.DurableWith("q", amqp.Table{"x-retry-delays": "1d", "x-message-ttl": time.Hour.Milliseconds()})
	c.SendWith("q", "released", nil)
	c.SendWith("q", "untried", nil)
	c.GiveBack("q", queue.Rejected)
	c.MustRelease("q", "released")
	machine.Set(2 * time.Hour)
	f.Crash()
	coretest.Want(t, "ready", f.Client().Drain("q"), "released+")
}

func TestLoggedDeathIsParkedIfItsDeadLetterGoesNowhere(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-retry-delays": "1h", "x-dead-letter-exchange": "missing"})
		for _, body := range []string{"stays", "released"} {
			c.SendWith("q", body, nil)
			c.GiveBack("q", queue.Rejected)
			c.MustRelease("q", body)
			f.Succeeds(c.Get("q"))
			c.Received(1)
			var tx broker.Transaction
			tx.Settle(c.Ch.Last(), queue.Rejected)
			f.Succeeds(c.Ch.CommitTransaction(&tx))
			f.Eventually("parking", func() bool { return strings.Contains(waiting(c, "q"), body+":parked") })
			f.Traffic(300)
		}
		c.MustRelease("q", "released")
		f.Traffic(300)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "waiting", waiting(c, "q"), "stays:parked:1:0h")
		c.MustRelease("q", "stays")
		coretest.Want(f, "messages", c.InOrder("q"), "stays released")
	})
}
