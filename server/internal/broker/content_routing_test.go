package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func selects(text string) amqp.Table { return amqp.Table{"x-selector": text} }

// bindSelecting declares a durable queue and binds it with a selector.
func (c *client) bindSelecting(exchange, name, text string) {
	c.f.Helper()
	c.durable(name)
	c.f.succeeds(c.BindQueue(exchange, name, "", selects(text)))
}

// postNumbers publishes {"n":1}, {"n":2} and so on, all with the same key.
func (c *client) postNumbers(exchange, key string, last int) {
	c.f.Helper()
	for n := 1; n <= last; n++ {
		c.stage(c.ch, exchange, key, persistent, fmt.Sprintf(`{"n":%d}`, n))
	}
	c.flush()
}

func TestRoutingByContentSurvivesAndIsExplained(t *testing.T) {
	inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
		f := open(t)
		c := f.client()
		c.exchange(topology.ExchangeDeclaration{
			Name: "x", Type: router.Selector, Durable: true, Arguments: amqp.Table{"alternate-exchange": "amq.fanout"},
		})
		f.succeeds(c.BindExchange("amq.topic", "x", "#", nil))
		c.durableBound("amq.fanout", "rest", "")
		c.bindSelecting("x", "even", "body.n % 2 = 0 AND routing_key = 'k' AND exchange = 'amq.topic'")
		end(f)

		c = f.client()
		c.postNumbers("amq.topic", "k", 4)
		_, err := c.ch.Publish(publication("amq.topic", "k", persistent, `{"n`, `":1`, `0}`))
		f.succeeds(err)
		c.flush()
		want(t, "even", c.drain("even"), `{"n":2} {"n":4} {"n":10}`)
		want(t, "rest", c.drain("rest"), `{"n":1} {"n":3}`)
		f.stop()
		f.readPast(1) // compares the explanation of each route with its record
	})
}

func TestDeadAndDelayedMessagesAreRoutedByContent(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.exchange(topology.ExchangeDeclaration{Name: "x", Type: router.DelayedMessage, Arguments: amqp.Table{"x-delayed-type": router.Selector}})
	c.bindSelecting("x", "dead", `body.n = 2 AND "x-first-death-reason" = 'expired'`)
	c.bindSelecting("x", "due", "body.n = 4")
	c.deadLettering("q", "x", amqp.Table{"x-message-ttl": int32(0)})
	c.postNumbers("", "q", 2)
	c.post("x", "", delay(1, nil), `{"n":3}`)
	c.post("x", "", delay(1, nil), `{"n":4}`)
	want(t, "dead", c.settleNext("dead", queue.Acked), `{"n":2}`)
	want(t, "due", c.settleNext("due", queue.Acked), `{"n":4}`)
}

func TestBackfillAndRescueRouteByContent(t *testing.T) {
	c := withHistory(t)
	c.durableExchange("x", router.Selector)
	c.postNumbers("x", "", 4)
	c.bindSelecting("x", "rescued", "body.n = 1")
	c.rescueAll()
	want(t, "rescued", c.drain("rescued"), `{"n":1}`)
	c.durable("filled")
	c.f.succeeds(c.BindQueue("x", "filled", "", amqp.Table{"x-selector": "body.n > 2", "x-backfill-from": "first"}))
	want(t, "backfilled", c.drain("filled"), `{"n":3} {"n":4}`)
}

func TestSelectorsThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	c.durableExchange("x", router.Selector)
	c.durable("q")
	wantError(t, c.BindQueue("x", "q", "", selects("a == 1")), refusal.Precondition,
		"invalid arg 'x-selector' for binding from exchange 'x': at position 3: write = instead of ==")
	wantError(t, c.BindExchange("amq.topic", "x", "#", selects("a = 1")), refusal.Precondition,
		"invalid arg 'x-selector' for binding from exchange 'amq.topic' of type topic: use an exchange of type x-selector")
	c.f.succeeds(c.BindQueue("amq.headers", "q", "", amqp.Table{"x-match": "all-with-x", "x-selector": "the value of a header"}))
}

// The large messages end the reader's turns early, so it must resume in the middle of what it took.
func TestReadersSkipWhatTheirSelectorRejects(t *testing.T) {
	c := withHistory(t)
	f := c.f
	c.stream("stream", nil)
	c.bind("amq.fanout", "stream", "")
	c.durableBound("amq.fanout", "q", "")
	const text = "body.wanted OR headers.wanted"
	padding := strings.Repeat(" ", 400<<10)
	for n := range 8 {
		c.post("amq.fanout", "", persistent, fmt.Sprintf(`{"n":%d,%s"wanted":%t}`, n, padding, n%3 == 0))
	}
	for range 1200 {
		c.stage(c.ch, "amq.fanout", "", persistent, "other")
	}
	c.post("amq.fanout", "", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"wanted": true}}, "last")

	for name, arguments := range map[string]amqp.Table{"replay": {"x-replay-from": "first"}, "browse": {"x-browse": true}} {
		reader := f.client()
		arguments["x-selector"] = text
		reader.consume("q", queue.Consumer{Tag: "c", Arguments: arguments})
		var got []string
		for len(got) < 4 {
			for word := range strings.FieldsSeq(reader.offsets(1)) {
				_, body, _ := strings.Cut(word, "=")
				got = append(got, body)
			}
		}
		want(t, name, strings.Join(got, " "), `{"n":0, {"n":3, {"n":6, last`)
	}

	first := f.client()
	first.consume("stream", queue.Consumer{Tag: "worker", Limit: 1, Arguments: amqp.Table{"x-selector": text, "x-stream-offset": int64(3)}})
	want(t, "from an offset", first.offsets(1), `3={"n":3,`)
	first.ack(1, false)
	want(t, "then", first.offsets(1), `6={"n":6,`)
	first.ack(2, false)
	want(t, "after a long stretch", first.offsets(1), "1208=last")
}

func TestAStreamRemembersTheOffsetOfASelectingConsumer(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", nil)
	worker := queue.Consumer{Tag: "worker", Limit: 10, Arguments: selects("body.n % 3 = 0")}
	c.consume("s", worker)
	f.client().postNumbers("", "s", 10)
	want(t, "at first", c.offsets(3), `2={"n":3} 5={"n":6} 8={"n":9}`)
	c.ack(1, false)
	c.close()
	f.restart()
	c = f.client()
	c.consume("s", worker)
	want(t, "after a restart", c.offsets(2), `5={"n":6} 8={"n":9}`)
}
