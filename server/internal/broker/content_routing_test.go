package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// bindSelecting declares a durable queue and binds it with a selector.
func bindSelecting(c *coretest.Client, exchange, name, text string) {
	c.F.Helper()
	c.Durable(name)
	c.F.Succeeds(c.BindQueue(exchange, name, "", coretest.Selects(text)))
}

// postNumbers publishes {"n":1}, {"n":2} and so on, all with the same key.
func postNumbers(c *coretest.Client, exchange, key string, last int) {
	c.F.Helper()
	for n := 1; n <= last; n++ {
		c.Stage(c.Ch, exchange, key, coretest.Persistent, fmt.Sprintf(`{"n":%d}`, n))
	}
	c.MustFlush()
}

func TestRoutingByContentSurvivesAndIsExplained(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		c := f.Client()
		c.Exchange(topology.ExchangeDeclaration{
			Name: "x", Type: router.Selector, Durable: true, Arguments: amqp.Table{"alternate-exchange": "amq.fanout"},
		})
		f.Succeeds(c.BindExchange("amq.topic", "x", "#", nil))
		c.DurableBound("amq.fanout", "rest", "")
		bindSelecting(c, "x", "even", "body.n % 2 = 0 AND routing_key = 'k' AND exchange = 'amq.topic'")
		end(f)

		c = f.Client()
		postNumbers(c, "amq.topic", "k", 4)
		_, err := c.Ch.Publish(coretest.Publication("amq.topic", "k", coretest.Persistent, `{"n`, `":1`, `0}`))
		f.Succeeds(err)
		c.MustFlush()
		coretest.Want(t, "even", c.Drain("even"), `{"n":2} {"n":4} {"n":10}`)
		coretest.Want(t, "rest", c.Drain("rest"), `{"n":1} {"n":3}`)
		f.Stop()
		readPast(f, 1) // compares the explanation of each route with its record
	})
}

func TestDeadAndDelayedMessagesAreRoutedByContent(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: router.DelayedMessage, Arguments: amqp.Table{"x-delayed-type": router.Selector}})
	bindSelecting(c, "x", "dead", `body.n = 2 AND "x-first-death-reason" = 'expired'`)
	bindSelecting(c, "x", "due", "body.n = 4")
	c.DeadLettering("q", "x", amqp.Table{"x-message-ttl": int32(0)})
	postNumbers(c, "", "q", 2)
	c.Post("x", "", coretest.Delay(1, nil), `{"n":3}`)
	c.Post("x", "", coretest.Delay(1, nil), `{"n":4}`)
	coretest.Want(t, "dead", c.SettleNext("dead", queue.Acked), `{"n":2}`)
	coretest.Want(t, "due", c.SettleNext("due", queue.Acked), `{"n":4}`)
}

func TestBackfillAndRescueRouteByContent(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableExchange("x", router.Selector)
	postNumbers(c, "x", "", 4)
	bindSelecting(c, "x", "rescued", "body.n = 1")
	c.RescueAll()
	coretest.Want(t, "rescued", c.Drain("rescued"), `{"n":1}`)
	c.Durable("filled")
	c.F.Succeeds(c.BindQueue("x", "filled", "", amqp.Table{"x-selector": "body.n > 2", "x-backfill-from": "first"}))
	coretest.Want(t, "backfilled", c.Drain("filled"), `{"n":3} {"n":4}`)
}

func TestSelectorsThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	c.DurableExchange("x", router.Selector)
	c.Durable("q")
	coretest.WantError(t, c.BindQueue("x", "q", "", coretest.Selects("a == 1")), refusal.Precondition,
		"invalid arg 'x-selector' for binding from exchange 'x': at position 3: write = instead of ==")
	coretest.WantError(t, c.BindExchange("amq.topic", "x", "#", coretest.Selects("a = 1")), refusal.Precondition,
		"invalid arg 'x-selector' for binding from exchange 'amq.topic' of type topic: use an exchange of type x-selector")
	c.F.Succeeds(c.BindQueue("amq.headers", "q", "", amqp.Table{"x-match": "all-with-x", "x-selector": "the value of a header"}))
}

// The large messages end the reader's turns early, so it must resume in the middle of what it took.
func TestReadersSkipWhatTheirSelectorRejects(t *testing.T) {
	c := coretest.WithHistory(t)
	f := c.F
	c.Stream("stream", nil)
	c.Bind("amq.fanout", "stream", "")
	c.DurableBound("amq.fanout", "q", "")
	const text = "body.wanted OR headers.wanted"
	padding := strings.Repeat(" ", 400<<10)
	for n := range 8 {
		c.Post("amq.fanout", "", coretest.Persistent, fmt.Sprintf(`{"n":%d,%s"wanted":%t}`, n, padding, n%3 == 0))
	}
	for range 1200 {
		c.Stage(c.Ch, "amq.fanout", "", coretest.Persistent, "other")
	}
	c.Post("amq.fanout", "", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"wanted": true}}, "last")

	for name, arguments := range map[string]amqp.Table{"replay": {"x-replay-from": "first"}, "browse": {"x-browse": true}} {
		reader := f.Client()
		arguments["x-selector"] = text
		reader.MustConsume("q", queue.Consumer{Tag: "c", Arguments: arguments})
		var got []string
		for len(got) < 4 {
			for word := range strings.FieldsSeq(offsets(reader, 1)) {
				_, body, _ := strings.Cut(word, "=")
				got = append(got, body)
			}
		}
		coretest.Want(t, name, strings.Join(got, " "), `{"n":0, {"n":3, {"n":6, last`)
	}

	first := f.Client()
	first.MustConsume("stream", queue.Consumer{Tag: "worker", Limit: 1, Arguments: amqp.Table{"x-selector": text, "x-stream-offset": int64(3)}})
	coretest.Want(t, "from an offset", offsets(first, 1), `3={"n":3,`)
	first.Ack(1, false)
	coretest.Want(t, "then", offsets(first, 1), `6={"n":6,`)
	first.Ack(2, false)
	coretest.Want(t, "after a long stretch", offsets(first, 1), "1208=last")
}

func TestAStreamRemembersTheOffsetOfASelectingConsumer(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", nil)
	worker := queue.Consumer{Tag: "worker", Limit: 10, Arguments: coretest.Selects("body.n % 3 = 0")}
	c.MustConsume("s", worker)
	postNumbers(f.Client(), "", "s", 10)
	coretest.Want(t, "at first", offsets(c, 3), `2={"n":3} 5={"n":6} 8={"n":9}`)
	c.Ack(1, false)
	c.Disconnect()
	f.Restart()
	c = f.Client()
	c.MustConsume("s", worker)
	coretest.Want(t, "after a restart", offsets(c, 2), `5={"n":6} 8={"n":9}`)
}
