package e2e_test

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// withDLQ declares a queue and its dead-letter queue.
func withDLQ(c *brokertest.Chan, args amqp.Table) (q, dlq string) {
	c.T.Helper()
	dlx := c.Exchange("dlx", "fanout", brokertest.ExchangeSpec{Durable: true})
	dlq = c.Queue("dlq", brokertest.QueueSpec{Durable: true})
	c.Bind(dlq, "", dlx, nil)
	all := amqp.Table{"x-dead-letter-exchange": dlx}
	for key, value := range args {
		all[key] = value
	}
	return c.Queue("q", brokertest.QueueSpec{Durable: true, Args: all}), dlq
}

// buried waits for the next dead letter.
func buried(c *brokertest.Chan, dlq string) amqp.Delivery { return awaitGet(c, dlq, true) }

func awaitGet(c *brokertest.Chan, q string, autoAck bool) (got amqp.Delivery) {
	c.T.Helper()
	brokertest.Eventually(c.T, "a message in "+q, func() (ok bool) {
		var err error
		got, ok, err = c.Get(q, autoAck)
		c.Must(err)
		return ok
	})
	return got
}

// wantDeath checks the newest entry of x-death (DLX-05, DLX-06).
func wantDeath(t testing.TB, d amqp.Delivery, reason, queue string, count int64) amqp.Table {
	t.Helper()
	deaths, _ := d.Headers["x-death"].([]any)
	if len(deaths) == 0 {
		t.Fatalf("no x-death in %v", d.Headers)
	}
	death, _ := deaths[0].(amqp.Table)
	if death["reason"] != reason || death["queue"] != queue || death["count"] != count {
		t.Errorf("x-death %v, want reason %s, queue %s, count %d", death, reason, queue, count)
	}
	return death
}

// DLX-01, DLX-02, DLX-06, DLX-07: a rejected message.
func TestRejectedMessageIsDeadLettered(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, nil)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), MessageId: "id", Headers: amqp.Table{"k": "v"}})
	c.Must(c.Fetch(q).Reject(false))
	got := buried(c.Chan, dlq)
	death := wantDeath(t, got, "rejected", q, 1)
	if death["exchange"] != "" || got.MessageId != "id" || string(got.Body) != "m" || got.Headers["k"] != "v" {
		t.Errorf("dead letter %+v, death %v", got, death)
	}
	if keys, _ := death["routing-keys"].([]any); len(keys) != 1 || keys[0] != q {
		t.Errorf("routing keys %v", death["routing-keys"])
	}
	if got.Headers["x-first-death-reason"] != "rejected" || got.Headers["x-first-death-queue"] != q {
		t.Errorf("first death %v", got.Headers)
	}
	if got.RoutingKey != q || got.Exchange != c.Name("dlx") {
		t.Errorf("published to %q with key %q", got.Exchange, got.RoutingKey)
	}
	c.WantReady(q, 0)
}

// DLX-07, DLX-09: x-first-death headers set by a publisher are overwritten.
func TestDeathsThatAPublisherMadeUpAreNotTold(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, nil)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{
		"x-first-death-queue": "made up", "x-first-death-reason": "expired", "x-first-death-exchange": "made up",
	}})
	c.Must(c.Fetch(q).Reject(false))
	got := buried(c.Chan, dlq)
	wantDeath(t, got, "rejected", q, 1)
	for what, want := range map[string]string{"queue": q, "reason": "rejected", "exchange": ""} {
		if first := got.Headers["x-first-death-"+what]; first != want {
			t.Errorf("first death's %s is %v, want %q", what, first, want)
		}
	}
}

// DLX-09, as in RabbitMQ 4: a publisher's own x-death header is passed on until the message is dead-lettered, and is
// then ignored.
func TestDeathsOfAPublisherDoNotCount(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, nil)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), Headers: amqp.Table{"x-death": []any{
		amqp.Table{"count": int64(7), "reason": "rejected", "queue": q, "exchange": "", "routing-keys": []any{q}, "time": time.Unix(1700000000, 0)},
	}}})
	alive := c.Fetch(q)
	wantDeath(t, alive, "rejected", q, 7)
	c.Must(alive.Reject(false))
	got := buried(c.Chan, dlq)
	wantDeath(t, got, "rejected", q, 1)
	if deaths, _ := got.Headers["x-death"].([]any); len(deaths) != 1 {
		t.Errorf("deaths %v", deaths)
	}
}

// TTL-01, DLX-03: queue TTL and message TTL. The expiration property is removed and recorded in x-death.
func TestExpiredMessageIsDeadLettered(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, amqp.Table{"x-message-ttl": int32(50)})
	c.SendMessage("", q, amqp.Publishing{Body: []byte("queue's")})
	wantDeath(t, buried(c.Chan, dlq), "expired", q, 1)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("its own"), Expiration: "20"})
	got := buried(c.Chan, dlq)
	if death := wantDeath(t, got, "expired", q, 1); death["original-expiration"] != "20" || got.Expiration != "" {
		t.Errorf("expiration %q, death %v", got.Expiration, death)
	}
	c.WantReady(q, 0)
}

// TTL-02, unlike RabbitMQ: a message expires on time even behind an unexpired one. RabbitMQ waits until it reaches the
// head.
func TestMessageExpiresBehindOthers(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Send("", q, "stays")
	c.SendMessage("", q, amqp.Publishing{Body: []byte("goes"), Expiration: "20"})
	c.Send("", q, "stays too")
	brokertest.Eventually(t, "expiry", func() bool { return c.Ready(q) == 2 })
	c.WantBodies(q, "stays", "stays too")
}

// TTL-04: a message with TTL 0 is delivered only if a consumer can take it immediately.
func TestMessageWithoutTimeIsDeliveredAtOnceOrNever(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-message-ttl": int32(0)}})
	c.Send("", q, "nobody is there")
	brokertest.Eventually(t, "expiry", func() bool { return c.Ready(q) == 0 })
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	c.Send("", q, "somebody is")
	consumer.WantBodies("somebody is")
}

// TTL-05: the TTL of a requeued message still counts from when it was first enqueued.
func TestReturnedMessageExpiresFromItsFirstEntry(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, nil)
	c.SendMessage("", q, amqp.Publishing{Body: []byte("m"), Expiration: "100"})
	c.Must(c.Fetch(q).Nack(false, true))
	wantDeath(t, buried(c.Chan, dlq), "expired", q, 1)
}

// LEN-01, LEN-02: the oldest messages are dropped.
func TestQueueThatIsTooLongGivesUpItsOldest(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q, dlq := withDLQ(c.Chan, amqp.Table{"x-max-length": int32(2)})
	c.SendAll("", q, "1", "2", "3", "4")
	for _, body := range []string{"1", "2"} {
		got := buried(c.Chan, dlq)
		wantDeath(t, got, "maxlen", q, 1)
		if string(got.Body) != body {
			t.Errorf("gave up %q, want %q", got.Body, body)
		}
	}
	c.WantBodies(q, "3", "4")

	bytes := c.Queue("bytes", brokertest.QueueSpec{Args: amqp.Table{"x-max-length-bytes": int32(10)}})
	c.SendAll("", bytes, "123456", "abc", "defg")
	c.WantBodies(bytes, "abc", "defg")
	c.Send("", bytes, "more than fits") // evicts every message, including itself
	c.WantReady(bytes, 0)
}

// LEN-03, CONF-05: a full queue rejects the publish; other queues keep their copy.
func TestFullQueueRefusesAndThePublisherLearnsIt(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	args := amqp.Table{"x-max-length": int32(2), "x-overflow": "reject-publish"}
	full, other := c.Queue("full", brokertest.QueueSpec{Durable: true, Args: args}), c.Queue("other", brokertest.QueueSpec{Durable: true})
	e := c.Exchange("e", "fanout", brokertest.ExchangeSpec{})
	c.Bind(full, "", e, nil)
	c.Bind(other, "", e, nil)
	c.ConfirmMode()
	confirms := c.NotifyPublish(make(chan amqp.Confirmation, 8))
	for _, body := range []string{"1", "2", "3", "4"} {
		c.SendMessage(e, "", brokertest.Persistent(body))
	}
	for i := range 4 {
		got := brokertest.Await(t, "confirm", confirms).Value
		if want := got.DeliveryTag <= 2; got.Ack != want {
			t.Errorf("confirm %d of %d: ack %v", i, got.DeliveryTag, got.Ack)
		}
	}
	c.WantBodies(full, "1", "2")
	c.WantBodies(other, "1", "2", "3", "4")
}

// DLX-08: a dead-letter cycle is broken unless it includes a rejection.
func TestDeathCircles(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	self := c.Queue("self", brokertest.QueueSpec{Args: amqp.Table{
		"x-dead-letter-exchange": "", "x-message-ttl": int32(20),
	}})
	c.Send("", self, "m")
	brokertest.Eventually(t, "the end of the circle", func() bool { return c.Ready(self) == 0 })

	again := c.Queue("again", brokertest.QueueSpec{Args: amqp.Table{"x-dead-letter-exchange": ""}})
	c.Send("", again, "m")
	for count := range int64(3) {
		d := buriedHeld(c.Chan, again)
		if count > 0 {
			wantDeath(t, d, "rejected", again, count)
		}
		c.Must(d.Reject(false))
	}
}

// buriedHeld waits for a message and leaves it unacked.
func buriedHeld(c *brokertest.Chan, q string) amqp.Delivery { return awaitGet(c, q, false) }

// DLX-04, Millrace's own guarantee: a dead letter is in either the source or the target queue, even after a crash.
func TestDeadMessagesSurviveACrash(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	b := brokertest.New(t)
	c := b.Connect(t)
	q, dlq := withDLQ(c.Chan, amqp.Table{"x-message-ttl": int32(30)})
	c.ConfirmMode()
	for _, body := range []string{"1", "2", "3"} {
		c.SendConfirmed("", q, brokertest.Persistent(body))
	}
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	for _, body := range []string{"1", "2", "3"} {
		if got := buried(c.Chan, dlq); string(got.Body) != body {
			t.Errorf("found %q, want %q", got.Body, body)
		}
	}
	c.WantReady(q, 0)
}

// TTL-06: an unused queue expires.
func TestUnusedQueueExpires(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Args: amqp.Table{"x-expires": int32(200)}})
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{Tag: "c", NoAck: true})
	c.Send("", q, "m")
	consumer.WantBodies("m")
	c.Must(c.Cancel("c", false))
	returns := c.NotifyReturn(make(chan amqp.Return, 1000))
	brokertest.Eventually(t, "the queue's end", func() bool { // poll by publishing: a declare would keep the queue alive
		check(t, c.Publish("", q, true, false, amqp.Publishing{}))
		return len(returns) > 0
	})
}

// TTL-06: a queue that never had a consumer expires too.
func TestQueueThatNobodyEverUsedExpires(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-expires": int32(150)}})
	returns := c.NotifyReturn(make(chan amqp.Return, 1000))
	brokertest.Eventually(t, "the queue's end", func() bool {
		check(t, c.Publish("", q, true, false, amqp.Publishing{}))
		return len(returns) > 0
	})
}
