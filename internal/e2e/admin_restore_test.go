package e2e_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// ownBroker starts a broker, and connects with confirms.
func ownBroker(t *testing.T, flags ...string) (*brokertest.Broker, *brokertest.Client) {
	t.Helper()
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), flags...)
	c := b.Connect(t)
	c.ConfirmMode()
	return b, c
}

// wantDone runs a command against the broker and checks that it prints the
// given texts.
func wantDone(t *testing.T, b *brokertest.Broker, command string, texts ...string) {
	t.Helper()
	if o := brokertest.Run(t, append(strings.Fields(command), "--data", b.Dir)...); o.Code != 0 || !containsAll(o.Stdout, texts...) {
		t.Fatalf("%s: %+v, want %q", command, o, texts)
	}
}

// wantNumbered takes the messages m<from>, m<from+1>, … and acknowledges them.
func wantNumbered(c *brokertest.Consumer, from, to int) {
	c.T.Helper()
	for i := from; i < to; i++ {
		m := c.Next()
		if string(m.Body) != fmt.Sprint("m", i) {
			c.T.Fatalf("message %d is %q", i, m.Body)
		}
		if i%100 == 0 || i == to-1 {
			_ = m.Ack(true)
		}
	}
}

func stored(body string) amqp.Publishing {
	return amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent}
}

func TestAfterAnUndonePurgeComesWhatWouldHaveCome(t *testing.T) {
	b, c := ownBroker(t)
	q := c.Declare("q", brokertest.QueueSpec{})
	purged := testsize.Pick(15_000, 15_000, 150_000) // several restore records
	filled, counted := 2000+purged, fmt.Sprint(purged, " messages")
	fillQueue(c.Chan, q, 0, filled)
	reader := observe(c, q, 1000, nil)
	wantNumbered(reader, 0, 1000)
	brokertest.Eventually(t, "the consumer holds the next thousand", func() bool { return c.Ready(q) == purged })
	wantDone(t, b, "queue purge q", fmt.Sprint(purged))
	fillQueue(c.Chan, q, filled, filled+100)
	wantDone(t, b, "undo --queue q", counted, "nothing was changed")
	c.WantReady(q, 100)
	wantDone(t, b, "undo --queue q --yes", counted, "Done")
	wantNumbered(reader, 1000, filled+100)
	brokertest.Run(t, "undo", "--queue", q, "--yes", "--data", b.Dir).WantRefusal(t, 1, "already undone")
	c.WantReady(q, 0)
}

func TestUndoneDeletionSurvivesACrashWithBindingsAndArguments(t *testing.T) {
	b, c := ownBroker(t)
	spec := brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": int32(5)}}
	q, x := c.Declare("q", spec), c.Exchange("x", "topic", brokertest.ExchangeSpec{Durable: true, AutoDelete: true})
	c.Bind(q, "order.*", x, nil)
	c.SendConfirmed(x, "order.low", stored("low"))
	c.SendConfirmed(x, "order.high", amqp.Publishing{Body: []byte("high"), DeliveryMode: 2, Priority: 3, Expiration: "600000", Headers: amqp.Table{"a": "b"}})
	before := c.Fetch(q)
	wantDone(t, b, "queue delete q")
	wantDone(t, b, "undo --queue q --yes", "2 messages", "1 binding restored")
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	c.Declare(q, spec)
	c.Send(x, "order.new", "new")
	after := c.WantBodies(q, "high", "low", "new")
	before.Acknowledger, before.MessageCount, before.Redelivered = after[0].Acknowledger, 2, true
	if !reflect.DeepEqual(after[0], before) || after[1].Redelivered {
		t.Errorf("got %+v, want %+v and then one that is not redelivered", after, before)
	}
}

func TestUndoneDeletionOfAStreamKeepsItsOffsets(t *testing.T) {
	b, c := ownBroker(t)
	q := declareStream(c.Chan, "s", nil)
	fillQueue(c.Chan, q, 0, 50)
	wantDone(t, b, "queue delete "+q)
	wantDone(t, b, "undo --yes --queue "+q, "50 messages")
	fillQueue(c.Chan, q, 50, 60)
	wantStream(readStream(c, q, int64(20)), 20, 60)
}

func TestUndoneRejectionsTakeTheirDeadLettersBack(t *testing.T) {
	b, c := ownBroker(t)
	dead := c.Declare("dead", brokertest.QueueSpec{Durable: true})
	q := c.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}})
	c.SendConfirmed("", q, amqp.Publishing{Body: []byte("expired"), Expiration: "0"})
	fillQueue(c.Chan, q, 0, 4)
	c.Must(c.WantBodies(q, "m0", "m1", "m2")[2].Nack(true, false))
	brokertest.Eventually(t, "dead letters", func() bool { return c.Ready(dead) == 4 })
	wantDone(t, b, "undo --queue q --yes", "3 messages", `3 dead letters taken back from queue "dead"`)
	if m := c.WantBodies(q, "m0", "m1", "m2", "m3")[0]; !m.Redelivered || m.Headers != nil {
		t.Errorf("came back as %+v", m)
	}
	wantDone(t, b, "queue purge dead", "1 message")
	wantDone(t, b, "undo --queue dead --yes")
	if m := c.WantBodies(dead, "expired")[0]; m.Headers["x-death"] == nil {
		t.Errorf("came back as %+v", m)
	}
}

func TestBackfillHasNoSeamWhileOthersPublish(t *testing.T) {
	b, c := ownBroker(t)
	const messages, queues = 6000, 6
	publisher, progress := b.Connect(t), make(chan error, queues)
	go func() {
		for i := range messages {
			if err := publisher.Publish("amq.topic", fmt.Sprint("k.", i%2), false, false, stored(fmt.Sprint("m", i))); i%(messages/queues) == 0 {
				progress <- err
			}
		}
	}()
	for i := range queues {
		c.Must(<-progress)
		q := c.Declare(fmt.Sprint("q", i), brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-backfill-from": "1h"}})
		c.Bind(q, "k.1", "amq.topic", nil)
		c.Bind(q, "k.*", "amq.topic", nil)
	}
	brokertest.Eventually(t, "all messages", func() bool { return c.Ready("q0") == messages })
	b.Kill()
	c = brokertest.Start(t, b.Dir).Connect(t)
	for i := range queues {
		c.WantReady(fmt.Sprint("q", i), messages)
		wantNumbered(observe(c, fmt.Sprint("q", i), 1000, nil), 0, messages)
	}
}

func TestBackfillTakesInATransactionThatWasRoutedBeforeIt(t *testing.T) {
	_, c := ownBroker(t)
	front := c.Exchange("front", "fanout", brokertest.ExchangeSpec{})
	c.Must(c.ExchangeBind("amq.direct", "", front, false, nil))
	c.SendConfirmed(front, "other", amqp.Publishing{Body: []byte("copy"), Headers: amqp.Table{"CC": []any{"k"}}})
	tx := c.NewChannel()
	tx.Must(tx.Tx())
	tx.Send(front, "k", "late")
	q := c.Declare("q", brokertest.QueueSpec{Args: amqp.Table{"x-backfill-from": time.Now().Add(-time.Hour)}})
	c.Bind(q, "k", "amq.direct", nil)
	tx.Must(tx.TxCommit())
	c.WantBodies(q, "copy", "late")
}

func TestRestoresThatMakeNoSense(t *testing.T) {
	b, c := ownBroker(t)
	q, stream, random := c.Declare("q", brokertest.QueueSpec{}), declareStream(c.Chan, "s", nil), c.Exchange("x", "x-random", brokertest.ExchangeSpec{})
	full := c.Declare("full", brokertest.QueueSpec{Args: amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"}})
	c.SendConfirmed("amq.fanout", "", stored("m"))
	declare := func(args amqp.Table) error {
		_, err := c.NewChannel().QueueDeclare("new", true, false, false, false, args)
		return err
	}
	bind := func(queue, exchange string, args amqp.Table) error {
		return c.NewChannel().QueueBind(queue, "", exchange, false, args)
	}
	for text, err := range map[string]error{
		`an age such as "10m"`:    declare(amqp.Table{"x-backfill-from": "yesterday"}),
		"the log ends at":         declare(amqp.Table{"x-backfill-from": int64(1e9)}),
		"use a classic":           declare(amqp.Table{"x-backfill-from": "first", "x-queue-type": "stream"}),
		"offsets must not change": bind(stream, "amq.fanout", amqp.Table{"x-rescue": true}),
		"needs a direct":          bind(q, random, amqp.Table{"x-backfill-from": "first"}),
		"true or false":           bind(q, "amq.fanout", amqp.Table{"x-rescue": "please"}),
		"used together":           bind(q, "amq.fanout", amqp.Table{"x-rescue": true, "x-backfill-from": "1h"}),
		"raise the limits":        bind(full, "amq.fanout", amqp.Table{"x-rescue": true}),
	} {
		if reply, ok := errors.AsType[*amqp.Error](err); !ok || reply.Code != amqp.PreconditionFailed || !strings.Contains(reply.Reason, text) {
			t.Errorf("got %v, want 406 with %q", err, text)
		}
	}
	brokertest.Run(t, "undo", "--data", b.Dir, "--queue", q).WantRefusal(t, 1, "no purge, deletion or rejection")
	brokertest.Run(t, "undo", "--data", b.Dir, "1").WantRefusal(t, 1, "record 1 is not a purge")
	brokertest.Run(t, "undo", "--data", b.Dir, "99999").WantRefusal(t, 1, "not in the log")
}

func TestUnroutableMessagesAreRescuedOnce(t *testing.T) {
	b, c := ownBroker(t)
	for _, key := range []string{"a1", "b1", "a2", "c1"} {
		c.SendConfirmed("amq.direct", key[:1], stored(key))
	}
	q := c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.Bind(q, "a", "amq.direct", nil)
	c.SendConfirmed("amq.direct", "a", stored("a3"))
	c.WantReady(q, 1)
	wantDone(t, b, "log cat --unroutable -o raw --separator ,", "a1,b1,a2,c1")
	wantDone(t, b, "rescue --yes", `2 messages rescued into queue "q"`, "2 messages left unroutable")
	b.Kill()
	b = brokertest.Start(t, b.Dir)
	c = b.Connect(t)
	c.Bind(q, "b", "amq.direct", amqp.Table{"x-rescue": true})
	wantDone(t, b, "log queue q -o raw --separator ,", "a1,b1,a2,a3")
	c.Must(c.WantBodies(q, "a1", "b1", "a2", "a3")[3].Ack(true))
	other := c.Declare("other", brokertest.QueueSpec{})
	c.Bind(other, "a", "amq.direct", amqp.Table{"x-rescue": true})
	wantDone(t, b, "rescue --yes", "1 message left unroutable")
	c.WantReady(q, 0)
	c.WantReady(other, 0)
}

func TestUnroutableMessagesCanBeLeftOut(t *testing.T) {
	b, c := ownBroker(t, "--keep-unroutable=false")
	c.SendConfirmed("amq.direct", "a", stored("m"))
	wantDone(t, b, "rescue", "nothing would change")
}
