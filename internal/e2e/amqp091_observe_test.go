package e2e_test

import (
	"fmt"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// observe subscribes on a new channel.
func observe(c *brokertest.Client, queue string, prefetch int, args amqp.Table) *brokertest.Consumer {
	c.T.Helper()
	ch := c.NewChannel()
	ch.Prefetch(prefetch)
	return ch.NewConsumer(queue, brokertest.ConsumerSpec{Args: args})
}

// wantCopies expects copies of the messages m<from>, m<from+1>, … and returns the record number of the last one.
func wantCopies(c *brokertest.Consumer, from, to int, replayed bool) (record int64) {
	c.T.Helper()
	for i := from; i < to; i++ {
		m := c.Next()
		mark, _ := m.Headers["x-replayed"].(bool)
		if string(m.Body) != fmt.Sprint("m", i) || mark != replayed || m.Headers["x-record"].(int64) <= record {
			c.T.Fatalf("copy %d: %q %v after record %d", i, m.Body, m.Headers, record)
		}
		record = m.Headers["x-record"].(int64)
		check(c.T, m.Ack(false))
	}
	return record
}

func TestReplayShowsWhatWasConsumedAndGoesOnWithWhatComes(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	q, other := c.Queue("q", brokertest.QueueSpec{Durable: true}), c.Queue("other", brokertest.QueueSpec{Durable: true})
	fillQueue(c.Chan, q, 0, 600)
	fillQueue(c.Chan, other, 0, 600)
	for i := range 300 {
		c.Must(c.WantBodies(q, fmt.Sprint("m", i))[0].Ack(false))
	}
	replay := observe(c, q, 7, amqp.Table{"x-replay-from": "1h"})
	record := wantCopies(replay, 0, 600, true)
	fillQueue(c.Chan, q, 600, 650)
	wantCopies(replay, 600, 650, false)
	if got := c.WantBodies(q, "m300")[0]; got.Redelivered {
		t.Error("the replay has taken a message of the queue")
	}
	// Replay from a given record and stop at the end.
	again := observe(c, q, 100, amqp.Table{"x-replay-from": record - 9, "x-replay-ends": true})
	wantCopies(again, 590, 650, true)
	again.WantEnded()
	c.WantReady(q, 349)
}

// A replay makes a single pass over the log, so no message is lost or duplicated where history meets live traffic.
func TestReplayHasNoSeam(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	const messages = 20_000
	published := make(chan struct{})
	publisher := b.Connect(t)
	go func() {
		defer close(published)
		for i := range messages {
			if err := publisher.Publish("", q, false, false, amqp.Publishing{Body: fmt.Appendf(nil, "m%d", i)}); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	taker := b.Connect(t).NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	for range 1000 {
		taker.Next()
	}
	var replays []*brokertest.Consumer
	for range 5 {
		replays = append(replays, observe(c, q, 50, amqp.Table{"x-replay-from": "first"}))
		for range 2000 {
			taker.Next()
		}
	}
	for _, replay := range replays {
		for i := range messages {
			m := replay.Next()
			if string(m.Body) != fmt.Sprint("m", i) {
				t.Fatalf("copy %d is %q", i, m.Body)
			}
			c.Must(m.Ack(false))
		}
	}
	<-published
}

func TestBrowsingShowsAQueueInOrderAndTakesNothing(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	c := brokertest.Start(t, t.TempDir()).Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": int32(5)}})
	for i, priority := range []uint8{1, 3, 0, 3, 1} {
		c.SendConfirmed("", q, amqp.Publishing{Body: fmt.Append(nil, i), Priority: priority})
	}
	held := c.WantBodies(q, "1")[0]
	for range 2 {
		browser := observe(c, q, 1, amqp.Table{"x-browse": true})
		for _, want := range []string{"1", "3", "0", "4", "2"} {
			m := browser.Next()
			if string(m.Body) != want {
				t.Fatalf("saw %q, want %q", m.Body, want)
			}
			c.Must(m.Reject(false)) // has no effect
		}
		browser.WantEnded()
	}
	c.Must(held.Ack(false))
	c.WantBodies(q, "3", "0", "4", "2")
}

func TestObserversThatMakeNoSense(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	for name, test := range map[string]struct {
		args   amqp.Table
		stream bool
		text   string
	}{
		"time":   {amqp.Table{"x-replay-from": "yesterday"}, false, `invalid arg 'x-replay-from' for queue '%s' in vhost '/': "expected \"first\", a record number, a timestamp, or an age such as \"10m\""`},
		"stream": {amqp.Table{"x-browse": true}, true, "invalid arg 'x-browse' for queue '%s' in vhost '/' of queue type rabbit_stream_queue"},
		"both":   {amqp.Table{"x-browse": true, "x-replay-from": "1h"}, false, "x-browse and x-replay-from cannot be used together for queue '%s' in vhost '/'"},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.Connect(t)
			c.Prefetch(5)
			q := c.Name("q")
			if test.stream {
				q = declareStream(c.Chan, "q", nil)
			} else {
				c.Declare(q, brokertest.QueueSpec{Durable: true})
			}
			_, err := c.Consume(q, "", false, false, false, false, test.args)
			brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(test.text, q))
		})
	}
}

// A replay of history that retention has deleted fails with the missing record numbers. A running replay ends if it
// falls behind retention.
func TestReplayTellsWhichHistoryIsGone(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir(), "--retain-bytes", "1MiB", "--retain-time", "0s")
	c := b.Connect(t)
	c.ConfirmMode()
	q := c.Queue("q", brokertest.QueueSpec{Durable: true})
	taker := b.Connect(t).NewConsumer(q, brokertest.ConsumerSpec{NoAck: true})
	body := make([]byte, 10_000)
	send := func(megabytes int) {
		for range megabytes * 100 {
			c.SendConfirmed("", q, amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent})
			taker.Next()
		}
	}
	// Each replay has its own connection, which is closed if a file is deleted while one of its messages is being sent.
	slow := observe(b.Connect(t), q, 1, amqp.Table{"x-replay-from": "first"})
	c.SendConfirmed("", q, stored("first"))
	taker.Next()
	first := slow.Next()
	send(12)
	replay := func(from any) (<-chan amqp.Delivery, error) {
		own := b.Connect(t)
		own.Prefetch(1)
		return own.Consume(q, "", false, false, false, false, amqp.Table{"x-replay-from": from})
	}
	brokertest.Eventually(t, "old files go", func() bool {
		send(1)
		_, err := replay(int64(1))
		reply, ok := err.(*amqp.Error)
		return ok && reply.Code == 406 && containsAll(reply.Reason, "records 1 to ", " are no longer in the log. The complete history starts at record ", "use 'first'")
	})
	deadline := time.After(brokertest.Timeout)
	brokertest.Eventually(t, "a replay of what is left", func() (delivered bool) {
		if deliveries, err := replay("first"); err == nil {
			select {
			case _, delivered = <-deliveries:
			case <-deadline:
				t.Fatal("'first' brings nothing")
			}
		}
		return delivered
	})
	c.Must(first.Ack(false))
	for ended := false; !ended; {
		select {
		case m, ok := <-slow.Deliveries:
			if ended = !ok; ok {
				_ = m.Ack(false)
			}
		case <-deadline:
			t.Fatal("a replay goes on behind what is gone")
		}
	}
}
