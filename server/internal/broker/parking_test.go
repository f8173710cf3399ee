package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestParkingAtTheDeliveryLimitAndItsReleaseSurvive(t *testing.T) {
	afterEach(t, func(_ *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-queue-type": "quorum", "x-retry-delays": "1h", "x-delivery-limit": int32(0), "x-max-length": int32(1)})
		for _, body := range []string{"a", "b", "c"} {
			c.sendWith("q", body, nil)
			c.giveBack("q", queue.Failed)
		}
		c.releaseWaiting("q", "a", "b")
	}, func(f *fixture, c *client) {
		want(f, "waiting", c.waiting("q"), "c:parked:0:0h")
		want(f, "ready", strings.ReplaceAll(c.drain("q"), "+", ""), "a b")
	})
}

func TestReleasedMessageHasNoTTLAfterACrash(t *testing.T) {
	t.Parallel()
	var machine clocks
	f := openOn(t, &machine, 0)
	c := f.client()
	c.durableWith("q", amqp.Table{"x-retry-delays": "1d", "x-message-ttl": time.Hour.Milliseconds()})
	c.sendWith("q", "released", nil)
	c.sendWith("q", "untried", nil)
	c.giveBack("q", queue.Rejected)
	c.releaseWaiting("q", "released")
	machine.set(2 * time.Hour)
	f.crash()
	want(t, "ready", f.client().drain("q"), "released+")
}

func TestLoggedDeathIsParkedIfItsDeadLetterGoesNowhere(t *testing.T) {
	afterEachRelocation(t, func(f *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-retry-delays": "1h", "x-dead-letter-exchange": "missing"})
		for _, body := range []string{"stays", "released"} {
			c.sendWith("q", body, nil)
			c.giveBack("q", queue.Rejected)
			c.releaseWaiting("q", body)
			f.succeeds(c.get("q"))
			c.received(1)
			var tx broker.Transaction
			tx.Settle(c.ch.Last(), queue.Rejected)
			f.succeeds(c.ch.CommitTransaction(&tx))
			f.eventually("parking", func() bool { return strings.Contains(c.waiting("q"), body+":parked") })
			f.traffic(300)
		}
		c.releaseWaiting("q", "released")
		f.traffic(300)
		f.pass()
	}, func(f *fixture, c *client) {
		want(f, "waiting", c.waiting("q"), "stays:parked:1:0h")
		c.releaseWaiting("q", "stays")
		want(f, "messages", c.inOrder("q"), "stays released")
	})
}
