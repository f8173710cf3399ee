package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// waiting describes the messages that wait: body, state, attempts and hours left.
func waiting(c *coretest.Client, name string) string {
	c.F.Helper()
	list, err := c.ListWaiting(c.F.Context(), name, broker.WaitingQuery{States: coretest.AnyWait}, 100)
	coretest.Want(c.F, "list", err, nil)
	var words []string
	for _, m := range list {
		state := map[broker.WaitState]string{broker.Scheduled: "scheduled", broker.Retrying: "retrying", broker.Parked: "parked"}[m.State]
		left := (time.Duration(m.Until-c.F.Broker.Now()) * time.Millisecond).Round(time.Hour)
		words = append(words, fmt.Sprintf("%s:%s:%d:%dh", c.Body(m.LSN), state, m.Attempts, left/time.Hour))
	}
	return strings.Join(words, " ")
}

// prepareWaits leaves a message in each state, and one that was released and one that was dropped.
func prepareWaits(f *coretest.Fixture, c *coretest.Client) {
	c.DurableWith("q", amqp.Table{"x-retry-delays": "1h,2h"})
	c.SendWith("q", "parked", nil)
	for range 2 {
		c.GiveBack("q", queue.Rejected)
		c.MustRelease("q", "parked")
	}
	c.GiveBack("q", queue.Rejected)
	c.SendWith("q", "retried", nil)
	c.GiveBack("q", queue.Rejected)
	c.MustRelease("q", "retried")
	c.GiveBack("q", queue.Rejected)
	c.SendWith("q", "released", coretest.DelayedBy(aDay))
	c.SendWith("q", "dropped", coretest.DelayedBy(aDay))
	c.SendWith("q", "later", coretest.DelayedBy(3*time.Hour))
	c.SendWith("q", "before", nil)
	c.MustRelease("q", "released")
	c.SendWith("q", "after", nil)
	n, err := c.DropWaiting(f.Context(), "q", broker.WaitingQuery{States: broker.Scheduled, MessageIDs: []string{"dropped", "parked"}})
	coretest.Want(f, "dropped", []any{n, err}, []any{1, nil})
}

func checkWaits(f *coretest.Fixture, c *coretest.Client) {
	coretest.Want(f, "waiting", waiting(c, "q"), "parked:parked:2:0h retried:retrying:2:2h later:scheduled:0:3h")
	coretest.Want(f, "ready", strings.ReplaceAll(c.Drain("q"), "+", ""), "before released after")
	c.MustRelease("q", "parked", "retried")
	coretest.Want(f, "retries", []uint8{c.TakeOne("q").Retries, c.TakeOne("q").Retries}, []uint8{0, 2})
}

func TestWaitsSurvive(t *testing.T) { coretest.AfterEach(t, prepareWaits, checkWaits) }

func TestWaitsSurviveCompaction(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		f.Traffic(100)
		prepareWaits(f, c)
		f.Traffic(300)
		f.Pass()
	}, checkWaits)
}

func TestCancelByIDReadsEachIDOnceAndFindsRestoredMessages(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Durable("q")
	for _, id := range []string{"twice", "a", "", "twice", "b", "c"} {
		c.SendWith("q", id, coretest.DelayedBy(aDay))
	}
	cancel := func() int {
		n, err := c.DropWaiting(t.Context(), "q", broker.WaitingQuery{States: coretest.AnyWait, MessageIDs: []string{"twice"}})
		coretest.Want(t, "cancel", err, nil)
		return n
	}
	coretest.Want(t, "cancelled", []int{cancel(), cancel()}, []int{2, 0})
	coretest.Want(t, "records to read", c.UnreadIDs(), 0)
	c.UndoLast("q", past.Cancellation)
	coretest.Want(t, "records to read after the undo", c.UnreadIDs(), 2)
	c.SendWith("q", "twice", coretest.DelayedBy(aDay))
	coretest.Want(t, "cancelled after the undo", cancel(), 3)
}

func TestCommittedRetrySurvives(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-retry-delays": "1h", "x-delayed-retry-type": "all", "x-delayed-retry-min": (2 * time.Hour).Milliseconds()})
		c.Send("q", "rejected", "requeued")
		coretest.Want(f, "select", c.Ch.SelectTx(), nil)
		c.GiveBack("q", queue.Rejected, queue.Returned)
		coretest.Want(f, "commit", c.Ch.Commit(), nil)
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "waiting", waiting(c, "q"), "rejected:retrying:1:1h requeued:retrying:0:2h")
	})
}

func TestWaitsEndByTheClockAfterACrash(t *testing.T) {
	t.Parallel()
	var machine coretest.Clocks
	f := coretest.OpenOn(t, &machine, 0)
	c := f.Client()
	c.DurableWith("q", amqp.Table{"x-queue-type": "quorum", "x-retry-delays": "1h"})
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	c.SendWith("q", "second", amqp.Table{"x-opt-delivery-time": f.Broker.Now() + (3 * time.Hour).Milliseconds(), "x-opt-delivery-delay": int32(1)})
	c.SendWith("q", "first", coretest.DelayedBy(2*time.Hour))
	c.SendWith("q", "retried", coretest.DelayedBy(-time.Hour))
	coretest.Want(t, "at once", c.Received(1), "retried")
	c.Reject(1)
	f.Crash()
	c = f.Client()
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	machine.Slept.Store(int64(90 * time.Minute))
	coretest.Want(t, "the retry", c.Received(1), "retried+")
	machine.Set(4 * time.Hour)
	machine.Slept.Store(int64(4 * time.Hour))
	coretest.Want(t, "the scheduled ones, which nobody has seen", c.Received(2), "first second")
}

func TestUndoOfAPurgeSchedulesAgain(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-message-groups": true})
		c.SendWith("q", "later", coretest.DelayedBy(3*time.Hour))
		c.SendWith("q", "a1", amqp.Table{"x-group-id": "a"})
		c.SendWith("q", "a2", amqp.Table{"x-group-id": "a"})
		n, err := c.Purge("q")
		coretest.Want(f, "purged", []any{n, err}, []any{3, nil})
		c.UndoLast("q", past.Purge)
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "waiting", waiting(c, "q"), "later:scheduled:0:3h")
		coretest.Want(f, "deliverable", c.Drain("q"), "a1")
	})
}

func TestScheduleThatMakesNoSenseIsRefused(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.Durable("q")
	for text, headers := range map[string]amqp.Table{
		"invalid header 'x-opt-delivery-delay': expected an integer with milliseconds, got longstr":                       {"x-opt-delivery-delay": "5s"},
		"invalid header 'x-opt-delivery-time': expected an integer with milliseconds since 1970, at most ten years ahead": {"x-opt-delivery-time": time.Now().UnixMicro()},
	} {
		_, err := c.Ch.Publish(coretest.Publication("", "q", amqp.Properties{Headers: headers}, "body"))
		coretest.WantError(t, err, refusal.Precondition, text)
	}
}

func TestPolicyAppliesKeysToTheBacklog(t *testing.T) {
	for name, test := range map[string]struct {
		definition amqp.Table
		want       string
	}{
		"groups":     {amqp.Table{"message-groups": true}, "a1 free b1"},
		"last value": {amqp.Table{"last-value-key": "x-group-id"}, "free a2 b2"},
	} {
		t.Run(name, func(t *testing.T) {
			coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
				c.Durable("q")
				c.SendWith("q", "a1", amqp.Table{"x-group-id": "7"})
				c.SendWith("q", "free", nil)
				c.SendWith("q", "a2", amqp.Table{"x-group-id": int8(7)})
				c.SendWith("q", "b1", amqp.Table{"x-group-id": "b"})
				f.Checkpoint()
				f.Policy("^q$", test.definition)
				c.SendWith("q", "b2", amqp.Table{"x-group-id": "b"})
			}, func(f *coretest.Fixture, c *coretest.Client) {
				coretest.Want(f, "deliverable", c.Drain("q"), test.want)
			})
		})
	}
}

func TestConsumerGetsWhatItsSelectorMatches(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.Durable("q")
	for _, color := range []string{"red", "blue", "green"} {
		c.SendWith("q", color, amqp.Table{"color": color})
	}
	c.MustConsume("q", queue.Consumer{Tag: "c", Arguments: amqp.Table{"x-selector": "color <> 'blue'"}})
	coretest.Want(t, "selected", c.Received(2), "red green")
	c.SendWith("q", "black", amqp.Table{"color": "black"})
	coretest.Want(t, "selected later", c.Received(1), "black")
	coretest.Want(t, "left", c.Drain("q"), "blue")
}

func TestPolicyWithGroupsCancelsConsumersWithSelectors(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "selects", Arguments: amqp.Table{"x-selector": "color = 'red'"}})
	c.MustConsume("q", queue.Consumer{Tag: "plain"})
	f.Policy("^q$", amqp.Table{"message-groups": true})
	c.Sink.Await(t, "the cancellation", func() bool { return slices.Equal(c.Sink.Mu.Cancels, []string{"1:selects"}) })
	c.SendWith("q", "red", amqp.Table{"color": "red", "x-group-id": "a"})
	coretest.Want(t, "delivered", c.Received(1), "red")
}
