package main_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// ownBroker starts a broker, and connects with confirms.
func ownBroker(t *testing.T, flags ...string) (*Broker, *client) {
	t.Helper()
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir(), flags...)
	c := b.connect(t)
	c.confirmMode()
	return b, c
}

// wantDone runs a command on the broker, which must print some texts.
func (b *Broker) wantDone(t *testing.T, command string, texts ...string) {
	t.Helper()
	if o := millrace(t, append(strings.Fields(command), "--data", b.Dir)...); o.code != 0 || !containsAll(o.stdout, texts...) {
		t.Fatalf("%s: %+v, want %q", command, o, texts)
	}
}

// wantNumbered takes the messages m<from>, m<from+1>, … and acknowledges them.
func (c *consumer) wantNumbered(from, to int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		m := c.next()
		if string(m.Body) != fmt.Sprint("m", i) {
			c.t.Fatalf("message %d is %q", i, m.Body)
		}
		if i%100 == 0 || i == to-1 {
			_ = m.Ack(true)
		}
	}
}

func stored(body string) amqp.Publishing {
	return amqp.Publishing{Body: []byte(body), DeliveryMode: amqp.Persistent}
}

// The messages are transient, so the log has no word of those that were consumed.
func TestAfterAnUndonePurgeComesWhatWouldHaveCome(t *testing.T) {
	b, c := ownBroker(t)
	q := c.declare("q", queueSpec{})
	c.fill(q, 0, 152_000)
	reader := c.observe(q, 1000, nil)
	reader.wantNumbered(0, 1000)
	eventually(t, "the consumer holds the next thousand", func() bool { return c.ready(q) == 150_000 })
	b.wantDone(t, "queue purge q", "150000")
	c.fill(q, 152_000, 152_100)
	b.wantDone(t, "undo --queue q", "150000 messages", "Nothing was changed")
	c.wantReady(q, 100)
	b.wantDone(t, "undo --queue q --yes", "150000 messages", "Done")
	reader.wantNumbered(1000, 152_100)
	millrace(t, "undo", "--queue", q, "--yes", "--data", b.Dir).wantRefusal(t, 1, "undone already")
	c.wantReady(q, 0)
}

func TestUndoneDeletionSurvivesACrashWithBindingsAndArguments(t *testing.T) {
	b, c := ownBroker(t)
	spec := queueSpec{durable: true, args: amqp.Table{"x-max-priority": int32(5)}}
	q, x := c.declare("q", spec), c.exchange("x", "topic", exchangeSpec{durable: true, autoDelete: true})
	c.bind(q, "order.*", x, nil)
	c.sendConfirmed(x, "order.low", stored("low"))
	c.sendConfirmed(x, "order.high", amqp.Publishing{Body: []byte("high"), DeliveryMode: 2, Priority: 3, Expiration: "600000", Headers: amqp.Table{"a": "b"}})
	before := c.fetch(q)
	b.wantDone(t, "queue delete q")
	b.wantDone(t, "undo --queue q --yes", "2 messages", "bindings made again: 1")
	b.Kill()
	b = startBroker(t, b.Dir)
	c = b.connect(t)
	c.declare(q, spec)
	c.send(x, "order.new", "new")
	after := c.wantBodies(q, "high", "low", "new")
	before.Acknowledger, before.MessageCount, before.Redelivered = after[0].Acknowledger, 2, true
	if !reflect.DeepEqual(after[0], before) || after[1].Redelivered {
		t.Errorf("got %+v, want %+v and then one that is not redelivered", after, before)
	}
}

func TestUndoneDeletionOfAStreamKeepsItsOffsets(t *testing.T) {
	b, c := ownBroker(t)
	q := c.stream("s", nil)
	c.fill(q, 0, 50)
	b.wantDone(t, "queue delete "+q)
	b.wantDone(t, "undo --yes --queue "+q, "50 messages")
	c.fill(q, 50, 60)
	c.readStream(q, int64(20)).wantStream(20, 60)
}

func TestUndoneRejectionsTakeTheirDeadLettersBack(t *testing.T) {
	b, c := ownBroker(t)
	dead := c.declare("dead", queueSpec{durable: true})
	q := c.declare("q", queueSpec{durable: true, args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}})
	c.sendConfirmed("", q, amqp.Publishing{Body: []byte("expired"), Expiration: "0"})
	c.fill(q, 0, 4)
	c.must(c.wantBodies(q, "m0", "m1", "m2")[2].Nack(true, false))
	eventually(t, "dead letters", func() bool { return c.ready(dead) == 4 })
	b.wantDone(t, "undo --queue q --yes", "3 messages", "dead letters removed from their queues: 3")
	if m := c.wantBodies(q, "m0", "m1", "m2", "m3")[0]; !m.Redelivered || m.Headers != nil {
		t.Errorf("came back as %+v", m)
	}
	b.wantDone(t, "queue purge dead", "1 message")
	b.wantDone(t, "undo --queue dead --yes")
	if m := c.wantBodies(dead, "expired")[0]; m.Headers["x-death"] == nil {
		t.Errorf("came back as %+v", m)
	}
}

func TestBackfillHasNoSeamWhileOthersPublish(t *testing.T) {
	b, c := ownBroker(t)
	const messages, queues = 6000, 6
	publisher, progress := b.connect(t), make(chan error, queues)
	go func() {
		for i := range messages {
			if err := publisher.Publish("amq.topic", fmt.Sprint("k.", i%2), false, false, stored(fmt.Sprint("m", i))); i%(messages/queues) == 0 {
				progress <- err
			}
		}
	}()
	for i := range queues {
		c.must(<-progress)
		q := c.declare(fmt.Sprint("q", i), queueSpec{durable: true, args: amqp.Table{"x-backfill-from": "1h"}})
		c.bind(q, "k.1", "amq.topic", nil)
		c.bind(q, "k.*", "amq.topic", nil)
	}
	eventually(t, "all messages", func() bool { return c.ready("q0") == messages })
	b.Kill()
	c = startBroker(t, b.Dir).connect(t)
	for i := range queues {
		c.wantReady(fmt.Sprint("q", i), messages)
		c.observe(fmt.Sprint("q", i), 1000, nil).wantNumbered(0, messages)
	}
}

func TestBackfillTakesInATransactionThatWasRoutedBeforeIt(t *testing.T) {
	_, c := ownBroker(t)
	front := c.exchange("front", "fanout", exchangeSpec{})
	c.must(c.ExchangeBind("amq.direct", "", front, false, nil))
	c.sendConfirmed(front, "other", amqp.Publishing{Body: []byte("copy"), Headers: amqp.Table{"CC": []any{"k"}}})
	tx := c.newChannel()
	tx.must(tx.Tx())
	tx.send(front, "k", "late")
	q := c.declare("q", queueSpec{args: amqp.Table{"x-backfill-from": time.Now().Add(-time.Hour)}})
	c.bind(q, "k", "amq.direct", nil)
	tx.must(tx.TxCommit())
	c.wantBodies(q, "copy", "late")
}

func TestRestoresThatMakeNoSense(t *testing.T) {
	b, c := ownBroker(t)
	q, stream, random := c.declare("q", queueSpec{}), c.stream("s", nil), c.exchange("x", "x-random", exchangeSpec{})
	full := c.declare("full", queueSpec{args: amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"}})
	c.sendConfirmed("amq.fanout", "", stored("m"))
	declare := func(args amqp.Table) error {
		_, err := c.newChannel().QueueDeclare("new", true, false, false, false, args)
		return err
	}
	bind := func(queue, exchange string, args amqp.Table) error {
		return c.newChannel().QueueBind(queue, "", exchange, false, args)
	}
	for text, err := range map[string]error{
		`an age such as "10m"`:    declare(amqp.Table{"x-backfill-from": "yesterday"}),
		"the last record":         declare(amqp.Table{"x-backfill-from": int64(1e9)}),
		"use a classic":           declare(amqp.Table{"x-backfill-from": "first", "x-queue-type": "stream"}),
		"offsets must not change": bind(stream, "amq.fanout", amqp.Table{"x-rescue": true}),
		"needs a direct":          bind(q, random, amqp.Table{"x-backfill-from": "first"}),
		"true or false":           bind(q, "amq.fanout", amqp.Table{"x-rescue": "please"}),
		"one of them":             bind(q, "amq.fanout", amqp.Table{"x-rescue": true, "x-backfill-from": "1h"}),
		"raise them first":        bind(full, "amq.fanout", amqp.Table{"x-rescue": true}),
	} {
		if reply, ok := errors.AsType[*amqp.Error](err); !ok || reply.Code != amqp.PreconditionFailed || !strings.Contains(reply.Reason, text) {
			t.Errorf("got %v, want 406 with %q", err, text)
		}
	}
	millrace(t, "undo", "--data", b.Dir, "--queue", q).wantRefusal(t, 1, "no purge, deletion or rejection")
	millrace(t, "undo", "--data", b.Dir, "1").wantRefusal(t, 1, "record 1 is no purge")
	millrace(t, "undo", "--data", b.Dir, "99999").wantRefusal(t, 1, "not in the log")
}

func TestUnroutableMessagesAreRescuedOnce(t *testing.T) {
	b, c := ownBroker(t)
	for _, key := range []string{"a1", "b1", "a2", "c1"} {
		c.sendConfirmed("amq.direct", key[:1], stored(key))
	}
	q := c.declare("q", queueSpec{durable: true})
	c.bind(q, "a", "amq.direct", nil)
	c.sendConfirmed("amq.direct", "a", stored("a3"))
	c.wantReady(q, 1)
	b.wantDone(t, "log cat --unroutable -o raw --separator ,", "a1,b1,a2,c1")
	b.wantDone(t, "rescue --yes", "to queue q: 2 messages", "still unroutable: 2")
	b.Kill()
	b = startBroker(t, b.Dir)
	c = b.connect(t)
	c.bind(q, "b", "amq.direct", amqp.Table{"x-rescue": true})
	b.wantDone(t, "log queue q -o raw --separator ,", "a1,b1,a2,a3")
	c.must(c.wantBodies(q, "a1", "b1", "a2", "a3")[3].Ack(true))
	other := c.declare("other", queueSpec{})
	c.bind(other, "a", "amq.direct", amqp.Table{"x-rescue": true})
	b.wantDone(t, "rescue --yes", "still unroutable: 1")
	c.wantReady(q, 0)
	c.wantReady(other, 0)
}

func TestUnroutableMessagesCanBeLeftOut(t *testing.T) {
	b, c := ownBroker(t, "--keep-unroutable=false")
	c.sendConfirmed("amq.direct", "a", stored("m"))
	b.wantDone(t, "rescue", "still unroutable: 0")
}
