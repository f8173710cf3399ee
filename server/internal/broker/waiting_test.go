package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

const anyWait = broker.Scheduled | broker.Retrying | broker.Parked

// sendWith publishes a persistent message whose id is its body.
func (c *client) sendWith(name, body string, headers amqp.Table) {
	c.f.Helper()
	c.sendNow("", name, amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: body, Headers: headers}, body)
}

func delayedBy(d time.Duration) amqp.Table {
	return amqp.Table{"x-opt-delivery-delay": d.Milliseconds()}
}

// waiting describes the messages that wait: body, state, attempts and hours left.
func (c *client) waiting(name string) string {
	c.f.Helper()
	list, err := c.ListWaiting(c.f.Context(), name, broker.WaitingQuery{States: anyWait}, 100)
	want(c.f, "list", err, nil)
	var words []string
	for _, m := range list {
		state := map[broker.WaitState]string{broker.Scheduled: "scheduled", broker.Retrying: "retrying", broker.Parked: "parked"}[m.State]
		left := (time.Duration(m.Until-c.f.broker.Now()) * time.Millisecond).Round(time.Hour)
		words = append(words, fmt.Sprintf("%s:%s:%d:%dh", c.body(m.LSN), state, m.Attempts, left/time.Hour))
	}
	return strings.Join(words, " ")
}

func (c *client) releaseWaiting(name string, ids ...string) {
	c.f.Helper()
	n, err := c.ReleaseWaiting(c.f.Context(), name, broker.WaitingQuery{States: anyWait, MessageIDs: ids})
	want(c.f, "released", []any{n, err}, []any{len(ids), nil})
}

// prepareWaits leaves a message in each state, and one that was released and one that was dropped.
func prepareWaits(f *fixture, c *client) {
	c.durableWith("q", amqp.Table{"x-retry-delays": "1h,2h"})
	c.sendWith("q", "parked", nil)
	for range 2 {
		c.giveBack("q", queue.Rejected)
		c.releaseWaiting("q", "parked")
	}
	c.giveBack("q", queue.Rejected)
	c.sendWith("q", "retried", nil)
	c.giveBack("q", queue.Rejected)
	c.releaseWaiting("q", "retried")
	c.giveBack("q", queue.Rejected)
	c.sendWith("q", "released", delayedBy(aDay))
	c.sendWith("q", "dropped", delayedBy(aDay))
	c.sendWith("q", "later", delayedBy(3*time.Hour))
	c.sendWith("q", "before", nil)
	c.releaseWaiting("q", "released")
	c.sendWith("q", "after", nil)
	n, err := c.DropWaiting(f.Context(), "q", broker.WaitingQuery{States: broker.Scheduled, MessageIDs: []string{"dropped", "parked"}})
	want(f, "dropped", []any{n, err}, []any{1, nil})
}

func checkWaits(f *fixture, c *client) {
	want(f, "waiting", c.waiting("q"), "parked:parked:2:0h retried:retrying:2:2h later:scheduled:0:3h")
	want(f, "ready", strings.ReplaceAll(c.drain("q"), "+", ""), "before released after")
	c.releaseWaiting("q", "parked", "retried")
	want(f, "retries", []uint8{c.takeOne("q").Retries, c.takeOne("q").Retries}, []uint8{0, 2})
}

func TestWaitsSurvive(t *testing.T) { afterEach(t, prepareWaits, checkWaits) }

func TestWaitsSurviveCompaction(t *testing.T) {
	afterEachRelocation(t, func(f *fixture, c *client) {
		f.traffic(100)
		prepareWaits(f, c)
		f.traffic(300)
		f.pass()
	}, checkWaits)
}

func TestCancelByIDReadsEachIDOnceAndFindsRestoredMessages(t *testing.T) {
	c := withHistory(t)
	c.durable("q")
	for _, id := range []string{"twice", "a", "", "twice", "b", "c"} {
		c.sendWith("q", id, delayedBy(aDay))
	}
	cancel := func() int {
		n, err := c.DropWaiting(t.Context(), "q", broker.WaitingQuery{States: anyWait, MessageIDs: []string{"twice"}})
		want(t, "cancel", err, nil)
		return n
	}
	want(t, "cancelled", []int{cancel(), cancel()}, []int{2, 0})
	want(t, "records to read", c.UnreadIDs(), 0)
	c.undoLast("q", past.Cancellation)
	want(t, "records to read after the undo", c.UnreadIDs(), 2)
	c.sendWith("q", "twice", delayedBy(aDay))
	want(t, "cancelled after the undo", cancel(), 3)
}

func TestCommittedRetrySurvives(t *testing.T) {
	afterEach(t, func(f *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-retry-delays": "1h", "x-delayed-retry-type": "all", "x-delayed-retry-min": (2 * time.Hour).Milliseconds()})
		c.send("q", "rejected", "requeued")
		want(f, "select", c.ch.SelectTx(), nil)
		c.giveBack("q", queue.Rejected, queue.Returned)
		want(f, "commit", c.ch.Commit(), nil)
	}, func(f *fixture, c *client) {
		want(f, "waiting", c.waiting("q"), "rejected:retrying:1:1h requeued:retrying:0:2h")
	})
}

func TestWaitsEndByTheClockAfterACrash(t *testing.T) {
	t.Parallel()
	var machine clocks
	f := openOn(t, &machine, 0)
	c := f.client()
	c.durableWith("q", amqp.Table{"x-queue-type": "quorum", "x-retry-delays": "1h"})
	c.consume("q", queue.Consumer{Tag: "c"})
	c.sendWith("q", "second", amqp.Table{"x-opt-delivery-time": f.broker.Now() + (3 * time.Hour).Milliseconds(), "x-opt-delivery-delay": int32(1)})
	c.sendWith("q", "first", delayedBy(2*time.Hour))
	c.sendWith("q", "retried", delayedBy(-time.Hour))
	want(t, "at once", c.received(1), "retried")
	c.reject(1)
	f.crash()
	c = f.client()
	c.consume("q", queue.Consumer{Tag: "c"})
	machine.slept.Store(int64(90 * time.Minute))
	want(t, "the retry", c.received(1), "retried+")
	machine.slept.Store(int64(4 * time.Hour))
	want(t, "the scheduled ones, which nobody has seen", c.received(2), "first second")
}

func TestUndoOfAPurgeSchedulesAgain(t *testing.T) {
	afterEach(t, func(f *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-message-groups": true})
		c.sendWith("q", "later", delayedBy(3*time.Hour))
		c.sendWith("q", "a1", amqp.Table{"x-group-id": "a"})
		c.sendWith("q", "a2", amqp.Table{"x-group-id": "a"})
		n, err := c.Purge("q")
		want(f, "purged", []any{n, err}, []any{3, nil})
		c.undoLast("q", past.Purge)
	}, func(f *fixture, c *client) {
		want(f, "waiting", c.waiting("q"), "later:scheduled:0:3h")
		want(f, "deliverable", c.drain("q"), "a1")
	})
}

func TestScheduleThatMakesNoSenseIsRefused(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.durable("q")
	for text, headers := range map[string]amqp.Table{
		"invalid header 'x-opt-delivery-delay': expected an integer with milliseconds, got longstr":                       {"x-opt-delivery-delay": "5s"},
		"invalid header 'x-opt-delivery-time': expected an integer with milliseconds since 1970, at most ten years ahead": {"x-opt-delivery-time": time.Now().UnixMicro()},
	} {
		_, err := c.ch.Publish(publication("", "q", amqp.Properties{Headers: headers}, "body"))
		wantError(t, err, refusal.Precondition, text)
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
			afterEach(t, func(f *fixture, c *client) {
				c.durable("q")
				c.sendWith("q", "a1", amqp.Table{"x-group-id": "7"})
				c.sendWith("q", "free", nil)
				c.sendWith("q", "a2", amqp.Table{"x-group-id": int8(7)})
				c.sendWith("q", "b1", amqp.Table{"x-group-id": "b"})
				f.checkpoint()
				f.policy("^q$", test.definition)
				c.sendWith("q", "b2", amqp.Table{"x-group-id": "b"})
			}, func(f *fixture, c *client) {
				want(f, "deliverable", c.drain("q"), test.want)
			})
		})
	}
}

func TestConsumerGetsWhatItsSelectorMatches(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.durable("q")
	for _, color := range []string{"red", "blue", "green"} {
		c.sendWith("q", color, amqp.Table{"color": color})
	}
	c.consume("q", queue.Consumer{Tag: "c", Arguments: amqp.Table{"x-selector": "color <> 'blue'"}})
	want(t, "selected", c.received(2), "red green")
	c.sendWith("q", "black", amqp.Table{"color": "black"})
	want(t, "selected later", c.received(1), "black")
	want(t, "left", c.drain("q"), "blue")
}

func TestPolicyWithGroupsCancelsConsumersWithSelectors(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("q")
	c.consume("q", queue.Consumer{Tag: "selects", Arguments: amqp.Table{"x-selector": "color = 'red'"}})
	c.consume("q", queue.Consumer{Tag: "plain"})
	f.policy("^q$", amqp.Table{"message-groups": true})
	c.sink.await(t, "the cancellation", func() bool { return slices.Equal(c.sink.mu.cancels, []string{"1:selects"}) })
	c.sendWith("q", "red", amqp.Table{"color": "red", "x-group-id": "a"})
	want(t, "delivered", c.received(1), "red")
}
