package main_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// observe subscribes on a channel of its own.
func (c *client) observe(queue string, prefetch int, args amqp.Table) *consumer {
	c.t.Helper()
	ch := c.newChannel()
	ch.qos(prefetch)
	return ch.consumer(queue, consumerSpec{args: args})
}

// wantCopies takes copies of the messages m<from>, m<from+1>, … and returns the record of the last.
func (c *consumer) wantCopies(from, to int, replayed bool) (record int64) {
	c.t.Helper()
	for i := from; i < to; i++ {
		m := c.next()
		mark, _ := m.Headers["x-replayed"].(bool)
		if string(m.Body) != fmt.Sprint("m", i) || mark != replayed || m.Headers["x-record"].(int64) <= record {
			c.t.Fatalf("copy %d: %q %v after record %d", i, m.Body, m.Headers, record)
		}
		record = m.Headers["x-record"].(int64)
		if err := m.Ack(false); err != nil {
			c.t.Fatal(err)
		}
	}
	return record
}

func TestReplayShowsWhatWasConsumedAndGoesOnWithWhatComes(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir())
	c := b.connect(t)
	c.confirmMode()
	q, other := c.queue("q", queueSpec{durable: true}), c.queue("other", queueSpec{durable: true})
	c.fill(q, 0, 600)
	c.fill(other, 0, 600)
	for i := range 300 {
		c.must(c.wantBodies(q, fmt.Sprint("m", i))[0].Ack(false))
	}
	replay := c.observe(q, 7, amqp.Table{"x-replay-from": "1h"})
	record := replay.wantCopies(0, 600, true)
	c.fill(q, 600, 650)
	replay.wantCopies(600, 650, false)
	if got := c.wantBodies(q, "m300")[0]; got.Redelivered {
		t.Error("the replay has taken a message of the queue")
	}
	// From a record on, and to the end only.
	again := c.observe(q, 100, amqp.Table{"x-replay-from": record - 9, "x-replay-ends": true})
	again.wantCopies(590, 650, true)
	again.wantEnded()
	c.wantReady(q, 349)
}

// There is one walk through the log, so nothing is missing or doubled between what was and what comes.
func TestReplayHasNoSeam(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir())
	c := b.connect(t)
	c.confirmMode()
	q := c.queue("q", queueSpec{durable: true})
	const messages = 20_000
	published := make(chan struct{})
	publisher := b.connect(t)
	go func() {
		defer close(published)
		for i := range messages {
			if err := publisher.Publish("", q, false, false, amqp.Publishing{Body: fmt.Appendf(nil, "m%d", i)}); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	taker := b.connect(t).consumer(q, consumerSpec{noAck: true})
	for range 1000 {
		taker.next()
	}
	var replays []*consumer
	for range 5 {
		replays = append(replays, c.observe(q, 50, amqp.Table{"x-replay-from": "first"}))
		for range 2000 {
			taker.next()
		}
	}
	for _, replay := range replays {
		for i := range messages {
			m := replay.next()
			if string(m.Body) != fmt.Sprint("m", i) {
				t.Fatalf("copy %d is %q", i, m.Body)
			}
			c.must(m.Ack(false))
		}
	}
	<-published
}

func TestBrowsingShowsAQueueInOrderAndTakesNothing(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	c := startBroker(t, t.TempDir()).connect(t)
	c.confirmMode()
	q := c.queue("q", queueSpec{durable: true, args: amqp.Table{"x-max-priority": int32(5)}})
	for i, priority := range []uint8{1, 3, 0, 3, 1} {
		c.sendConfirmed("", q, amqp.Publishing{Body: fmt.Append(nil, i), Priority: priority})
	}
	held := c.wantBodies(q, "1")[0]
	for range 2 {
		browser := c.observe(q, 1, amqp.Table{"x-browse": true})
		for _, want := range []string{"1", "3", "0", "4", "2"} {
			m := browser.next()
			if string(m.Body) != want {
				t.Fatalf("saw %q, want %q", m.Body, want)
			}
			c.must(m.Reject(false)) // means nothing
		}
		browser.wantEnded()
	}
	c.must(held.Ack(false))
	c.wantBodies(q, "3", "0", "4", "2")
}

func TestObserversThatMakeNoSense(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir())
	for name, test := range map[string]struct {
		args   amqp.Table
		stream bool
		text   string
	}{
		"time":   {amqp.Table{"x-replay-from": "yesterday"}, false, `invalid arg 'x-replay-from' for queue '%s' in vhost '/': "expected \"first\", the number of a record, a timestamp, or an age such as \"10m\""`},
		"stream": {amqp.Table{"x-browse": true}, true, "invalid arg 'x-browse' for queue '%s' in vhost '/' of queue type rabbit_stream_queue"},
		"both":   {amqp.Table{"x-browse": true, "x-replay-from": "1h"}, false, "x-browse shows what queue '%s' in vhost '/' has, and x-replay-from what it had: ask for one of them"},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.connect(t)
			c.qos(5)
			q := c.name("q")
			if test.stream {
				q = c.stream("q", nil)
			} else {
				c.declare(q, queueSpec{durable: true})
			}
			_, err := c.Consume(q, "", false, false, false, false, test.args)
			wantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(test.text, q))
		})
	}
}

// What retention has taken is refused by its numbers, and a replay that falls behind it ends.
func TestReplayTellsWhichHistoryIsGone(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir(), "--retain-bytes", "1MiB", "--retain-time", "0s")
	c := b.connect(t)
	c.confirmMode()
	q := c.queue("q", queueSpec{durable: true})
	taker := b.connect(t).consumer(q, consumerSpec{noAck: true})
	body := make([]byte, 10_000)
	send := func(megabytes int) {
		for range megabytes * 100 {
			c.sendConfirmed("", q, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent})
			taker.next()
		}
	}
	// Each replay has its own connection: it loses that if a file goes while a message of it is on its way.
	slow := b.connect(t).observe(q, 1, amqp.Table{"x-replay-from": "first"})
	c.sendConfirmed("", q, stored("first"))
	taker.next()
	first := slow.next()
	send(12)
	replay := func(from any) (<-chan amqp.Delivery, error) {
		own := b.connect(t)
		own.qos(1)
		return own.Consume(q, "", false, false, false, false, amqp.Table{"x-replay-from": from})
	}
	eventually(t, "old files go", func() bool {
		send(1)
		_, err := replay(int64(1))
		reply, ok := err.(*amqp.Error)
		return ok && reply.Code == 406 && containsAll(reply.Reason, "records 1 to ", " are gone. The history is complete from record ", "'first' begins there")
	})
	deadline := time.After(patience)
	eventually(t, "a replay of what is left", func() (delivered bool) {
		if deliveries, err := replay("first"); err == nil {
			select {
			case _, delivered = <-deliveries:
			case <-deadline:
				t.Fatal("'first' brings nothing")
			}
		}
		return delivered
	})
	c.must(first.Ack(false))
	for ended := false; !ended; {
		select {
		case m, ok := <-slow.deliveries:
			if ended = !ok; ok {
				_ = m.Ack(false)
			}
		case <-deadline:
			t.Fatal("a replay goes on behind what is gone")
		}
	}
}
