package contract

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var queueCases = []defaultsCase{
	{name: "no delivery limit", inCell: queueKeepsFailingMessages},
	{name: "single active consumer", inCell: queueSlowsItsSingleConsumer},
	{name: "no queue for the dead letter", inCell: queueParksAtTheDefaultLimit},
	{name: "counting of RabbitMQ 4.3", inCell: queueCountsFailures},
	{name: "old last value", inCell: queueDropsAnOldValue},
	{name: "delay on a stream", inCell: queueRefusesADelayOnAStream},
	{name: "new TTL policy", alone: queueSparesItsBacklog},
}

// declareQuorum declares a quorum queue with one message, whose body is "order".
func (c *cell) declareQuorum(name string, arguments amqp.Table) {
	arguments["x-queue-type"] = "quorum"
	c.Declare(name, brokertest.QueueSpec{Durable: true, Args: arguments})
	c.SendConfirmed("", name, brokertest.Persistent("order"))
}

func queueKeepsFailingMessages(c *cell) {
	c.declareQuorum("orders", amqp.Table{})
	c.wantSlowReturns(20)
}

func queueSlowsItsSingleConsumer(c *cell) {
	c.Declare("orders", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-single-active-consumer": true}})
	c.SendConfirmed("", "orders", brokertest.Persistent("order"))
	c.wantSlowReturns(21) // a classic queue does not count the first return
}

// wantSlowReturns keeps rejecting the message in the queue "orders", four times more than the queue allows without a pause.
func (c *cell) wantSlowReturns(free int) {
	worker, began := c.NewConsumer("orders", brokertest.ConsumerSpec{}), time.Now()
	for range free + 4 {
		c.Must(worker.WantBodies("order")[0].Reject(true))
	}
	worker.WantBodies("order")
	if took := time.Since(began); took < 900*time.Millisecond { // the last four returns wait 100 to 400 ms
		c.t.Errorf("the message spins: %d returns in %v", free+4, took)
	}
}

func queueParksAtTheDefaultLimit(c *cell) {
	c.declareQuorum("orders", amqp.Table{"x-dead-letter-exchange": "amq.fanout"})
	worker := c.NewConsumer("orders", brokertest.ConsumerSpec{})
	for range 21 {
		c.Must(worker.WantBodies("order")[0].Reject(true))
	}
	brokertest.Eventually(c.t, "the parked message", func() bool {
		return c.number(c.must("GET /api/queues/$vhost/orders"), "messages_parked") == 1
	})
}

// queueCountsFailures follows the table "When is delivery count incremented?" of RabbitMQ 4.3's guide to quorum queues. The rows of
// AMQP 1.0 are in package protocoltest: A1-OUT-12 to 14.
func queueCountsFailures(c *cell) {
	for name, row := range map[string]struct {
		giveBack func(*brokertest.Chan, *brokertest.Consumer, amqp.Delivery)
		failures any
	}{
		"nack":    {func(_ *brokertest.Chan, _ *brokertest.Consumer, d amqp.Delivery) { c.Must(d.Nack(false, true)) }, nil},
		"reject":  {func(_ *brokertest.Chan, _ *brokertest.Consumer, d amqp.Delivery) { c.Must(d.Reject(true)) }, int64(1)},
		"close":   {func(ch *brokertest.Chan, _ *brokertest.Consumer, _ amqp.Delivery) { c.Must(ch.Close()) }, int64(1)},
		"timeout": {func(_ *brokertest.Chan, w *brokertest.Consumer, _ amqp.Delivery) { w.WantEnded() }, nil},
	} {
		arguments := amqp.Table{}
		if name == "timeout" {
			arguments["x-consumer-timeout"] = 1000
		}
		c.declareQuorum(name, arguments)
		ch := c.NewChannel()
		worker := ch.NewConsumer(name, brokertest.ConsumerSpec{})
		row.giveBack(ch, worker, worker.Next())
		if name == "close" || name == "timeout" {
			worker = c.NewConsumer(name, brokertest.ConsumerSpec{})
		}
		again := worker.Next()
		if again.Headers["x-delivery-count"] != row.failures || again.Headers["x-acquired-count"] != int64(1) {
			c.t.Errorf("after %s: headers %v", name, again.Headers)
		}
		c.Must(again.Ack(false))
	}
}

func queueDropsAnOldValue(c *cell) {
	c.Declare("prices", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-last-value-key": "symbol"}})
	worker := c.NewConsumer("prices", brokertest.ConsumerSpec{})
	deliver := func(price, symbol string) amqp.Delivery {
		c.SendConfirmed("", "prices", amqp.Publishing{Body: []byte(price), Headers: amqp.Table{"symbol": symbol}})
		return worker.WantBodies(price)[0]
	}
	old := deliver("101", "ACME")
	c.Must(deliver("102", "ACME").Ack(false))
	c.Must(old.Reject(true))
	deliver("7", "OTHER")
}

func queueRefusesADelayOnAStream(c *cell) {
	c.Declare("events", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
	ch := c.NewChannel()
	ch.SendMessage("", "events", amqp.Publishing{Headers: amqp.Table{"x-opt-delivery-delay": 3600000}})
	brokertest.WantError(c.t, brokertest.ErrorOf(brokertest.Await(c.t, "channel.close", ch.ChanClosed)), 406,
		"PRECONDITION_FAILED - stream 'events' cannot delay a message; publish it to a delayed exchange with x-delay")
}

func queueSparesItsBacklog(t *testing.T) {
	b, c := protocolStart(t, nil)
	c.SendConfirmed("", "orders", brokertest.Persistent("old"))
	b.Operate(t, "policy", "set", "ttl", "^orders$", "message-ttl=1")
	wantOnlyOld := func() {
		c.SendConfirmed("", "orders", brokertest.Persistent("new"))
		c.WantReady("orders", 1)
		c.NewConsumer("orders", brokertest.ConsumerSpec{}).WantBodies("old")
		c.Disconnect()
	}
	wantOnlyOld()
	for _, lost := range []string{"nothing", "index"} {
		b.Stop()
		c.Must(os.RemoveAll(filepath.Join(b.Dir, lost)))
		b = brokertest.Start(t, b.Dir)
		c = b.Connect(t)
		c.ConfirmMode()
		wantOnlyOld()
	}
}
