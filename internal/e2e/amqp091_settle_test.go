package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// ACK-04, ACK-07
func TestRequeuedMessagesReturnToTheirPlace(t *testing.T) {
	t.Parallel()
	for name, requeue := range map[string]func(amqp.Delivery) error{
		"nack":   func(d amqp.Delivery) error { return d.Nack(false, true) },
		"reject": func(d amqp.Delivery) error { return d.Reject(true) },
	} {
		t.Run(name, func(t *testing.T) {
			c := brokertest.Shared(t).Connect(t)
			q := c.Queue("q", brokertest.QueueSpec{})
			c.SendAll("", q, "0", "1", "2", "3", "4")
			held := c.WantBodies(q, "0", "1", "2")
			for _, i := range []int{2, 0, 1} {
				check(t, requeue(held[i]))
			}
			c.WantReady(q, 5)
			for i, message := range c.WantBodies(q, "0", "1", "2", "3", "4") {
				if message.Redelivered != (i < 3) {
					t.Errorf("message %d: redelivered is %v", i, message.Redelivered)
				}
			}
		})
	}
}

// ACK-04, with a consumer: requeued messages are delivered before those still waiting.
func TestRequeuedMessageGoesBeforeTheWaitingOnes(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Prefetch(1)
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
	c.SendAll("", q, "first", "second")
	check(t, consumer.WantBodies("first")[0].Nack(false, true))
	again := consumer.WantBodies("first")[0]
	if !again.Redelivered {
		t.Error("not marked as redelivered")
	}
	check(t, again.Ack(false))
	if consumer.WantBodies("second")[0].Redelivered {
		t.Error("a first delivery is marked as redelivered")
	}
}

// ACK-03
func TestSettlingSeveralAtOnce(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	cases := map[string]struct {
		settle func(*brokertest.Chan, []amqp.Delivery) error
		left   []string // after the channel closed
	}{
		"nack multiple with requeue": {
			func(_ *brokertest.Chan, held []amqp.Delivery) error { return held[2].Nack(true, true) },
			[]string{"0", "1", "2", "3", "4"},
		},
		"nack multiple": {
			func(_ *brokertest.Chan, held []amqp.Delivery) error { return held[2].Nack(true, false) },
			[]string{"3", "4"},
		},
		"ack multiple": {
			func(_ *brokertest.Chan, held []amqp.Delivery) error { return held[2].Ack(true) },
			[]string{"3", "4"},
		},
		"ack one, then multiple": {
			func(_ *brokertest.Chan, held []amqp.Delivery) error {
				if err := held[1].Ack(false); err != nil {
					return err
				}
				return held[3].Ack(true)
			},
			[]string{"4"},
		},
		"tag 0 is everything": {
			func(ch *brokertest.Chan, _ []amqp.Delivery) error { return ch.Ack(0, true) },
			nil,
		},
		"tag 0 of nothing": {
			func(ch *brokertest.Chan, _ []amqp.Delivery) error {
				if err := ch.Ack(0, true); err != nil {
					return err
				}
				return ch.Ack(0, true)
			},
			nil,
		},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			c := b.Connect(t)
			q := c.Declare("settle "+name, brokertest.QueueSpec{})
			c.SendAll("", q, "0", "1", "2", "3", "4")
			settler := c.NewChannel()
			held := settler.WantBodies(q, "0", "1", "2", "3", "4")
			check(t, row.settle(settler, held))
			check(t, settler.Close())
			c.WantReady(q, len(row.left))
			c.WantBodies(q, row.left...)
		})
	}
}

// ACK-03: deliveries with higher tags stay unacked.
func TestNackMultipleLeavesTheLaterOnes(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "0", "1", "2", "3")
	held := c.WantBodies(q, "0", "1", "2", "3")
	check(t, held[1].Nack(true, true))
	c.WantReady(q, 2)
	for _, message := range c.WantBodies(q, "0", "1") {
		if !message.Redelivered {
			t.Errorf("%s is not marked as redelivered", message.Body)
		}
	}
}

// ACK-05
func TestRejectWithoutRequeueDiscards(t *testing.T) {
	t.Parallel()
	c := brokertest.Shared(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "rejected", "nacked", "kept")
	held := c.WantBodies(q, "rejected", "nacked")
	check(t, held[0].Reject(false))
	check(t, held[1].Nack(false, false))
	check(t, c.Close())
	c.Chan = c.NewChannel()
	c.WantBodies(q, "kept")
	c.WantReady(q, 0)
}

// ACK-02, ACK-03, ACK-09
func TestUnknownDeliveryTags(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	cases := map[string]struct {
		settle func(*brokertest.Chan) error
		tag    string
	}{
		"never given":              {func(ch *brokertest.Chan) error { return ch.Ack(5, false) }, "5"},
		"never given, nack":        {func(ch *brokertest.Chan) error { return ch.Nack(5, false, true) }, "5"},
		"never given, reject":      {func(ch *brokertest.Chan) error { return ch.Reject(5, true) }, "5"},
		"never given, multiple":    {func(ch *brokertest.Chan) error { return ch.Ack(5, true) }, "5"},
		"tag 0, not multiple":      {func(ch *brokertest.Chan) error { return ch.Ack(0, false) }, "0"},
		"settled before":           {settleTwice(q, false, false), "1"},
		"settled before, multiple": {settleTwice(q, false, true), "1"},
		"of a get without ack":     {settleTwice(q, true, false), "1"},
	}
	for name, row := range cases {
		t.Run(name, func(t *testing.T) {
			c.Send("", q, "body")
			ch := c.NewChannel()
			check(t, row.settle(ch))
			ch.WantClosed(406, "PRECONDITION_FAILED - unknown delivery tag "+row.tag)
		})
	}
}

// settleTwice gets a message and acks its tag once too often.
func settleTwice(queue string, noAck, multiple bool) func(*brokertest.Chan) error {
	return func(ch *brokertest.Chan) error {
		message, _, err := ch.Get(queue, noAck)
		if err != nil {
			return err
		}
		if !noAck {
			err = ch.Ack(message.DeliveryTag, false)
		}
		if err != nil {
			return err
		}
		return ch.Ack(message.DeliveryTag, multiple)
	}
}

// ACK-06
func TestRecoverRequeuesWhatTheChannelHolds(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	c := b.Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.SendAll("", q, "0", "1", "2")
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
	consumer.WantBodies("0", "1", "2")
	//lint:ignore SA1019 old programs use basic.recover
	c.Must(c.Recover(true))
	for _, message := range consumer.WantBodies("0", "1", "2") {
		if !message.Redelivered {
			t.Errorf("%s is not marked as redelivered", message.Body)
		}
	}
	//lint:ignore SA1019 see above
	brokertest.WantError(t, b.Connect(t).Recover(false), 540, "NOT_IMPLEMENTED - requeue=false")
}

// ERR-05, ERR-09: a channel's unacked messages are requeued no matter how the channel ends.
func TestEndedChannelGivesItsMessagesBack(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	watcher := b.Connect(t)
	for name, end := range map[string]func(*brokertest.Client, *tap){
		"channel closed":    func(c *brokertest.Client, _ *tap) { _ = c.Close() },
		"channel error":     func(c *brokertest.Client, _ *tap) { _ = c.Ack(77, false) },
		"connection closed": func(c *brokertest.Client, _ *tap) { c.Disconnect() },
		"connection lost":   func(_ *brokertest.Client, tapped *tap) { _ = tapped.Conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			q := watcher.Declare("ended "+name, brokertest.QueueSpec{})
			watcher.SendAll("", q, "0", "1", "2")
			c, tapped := connectTapped(t, b, amqp.Config{})
			c.Prefetch(2)
			consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
			consumer.WantBodies("0", "1")
			end(c, tapped)
			watcher.WantReady(q, 3)
			for i, message := range watcher.WantBodies(q, "0", "1", "2") {
				if message.Redelivered != (i < 2) {
					t.Errorf("message %d: redelivered is %v", i, message.Redelivered)
				}
			}
		})
	}
}
