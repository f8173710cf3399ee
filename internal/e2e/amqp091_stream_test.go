package e2e_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// declareStream declares a stream.
func declareStream(c *brokertest.Chan, word string, args amqp.Table) string {
	c.T.Helper()
	all := amqp.Table{"x-queue-type": "stream"}
	maps.Copy(all, args)
	return c.Queue(word, brokertest.QueueSpec{Durable: true, Args: all})
}

// fillQueue publishes messages with the bodies m0, m1, … and waits for their confirms.
func fillQueue(c *brokertest.Chan, queue string, from, to int) {
	c.T.Helper()
	var last *amqp.DeferredConfirmation
	for i := from; i < to; i++ {
		var err error
		last, err = c.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: fmt.Appendf(nil, "m%d", i)})
		c.Must(err)
	}
	c.WantConfirmed(last)
}

// wantStream expects the messages that fillQueue published in a range of offsets, and acks them.
func wantStream(c *brokertest.Consumer, from, to int) {
	c.T.Helper()
	for i := from; i < to; i++ {
		message := c.Next()
		if offset := message.Headers["x-stream-offset"]; offset != int64(i) || string(message.Body) != fmt.Sprint("m", i) || message.Redelivered {
			c.T.Fatalf("delivery of offset %d: %q with offset %v, redelivered %v", i, message.Body, offset, message.Redelivered)
		}
		check(c.T, message.Ack(false))
	}
}

// readStream subscribes on a new channel, starting at offset.
func readStream(c *brokertest.Client, queue string, offset any) *brokertest.Consumer {
	c.T.Helper()
	ch := c.NewChannel()
	ch.Prefetch(10)
	return ch.NewConsumer(queue, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": offset}})
}

// STR-01, QUEUE-04, QARG-01, QARG-02
func TestWhatAStreamCannotBe(t *testing.T) {
	t.Parallel()
	wantDeclarationsRefused(t, brokertest.New(t), "stream", map[string]amqp.Table{
		"invalid arg 'x-message-ttl' for queue '%s' in vhost '/' of queue type rabbit_stream_queue": {"x-message-ttl": int32(5)},
		"invalid arg 'x-max-age' for queue '%s' in vhost '/': invalid_max_age":                      {"x-max-age": "5x"},
	})
}

// STR-02, STR-06, QOS-03
func TestWhatAStreamRefuses(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	for name, test := range map[string]struct {
		do   func(c *brokertest.Client, q string) error
		text string
	}{
		"basic.get":   {func(c *brokertest.Client, q string) error { _, _, err := c.Get(q, false); return err }, "basic.get not supported by stream queues queue '%s' in vhost '/'"},
		"queue.purge": {func(c *brokertest.Client, q string) error { _, err := c.QueuePurge(q, false); return err }, "queue.purge not supported by stream queues queue '%s' in vhost '/'"},
		"no-ack": {func(c *brokertest.Client, q string) error {
			c.Prefetch(5)
			_, err := c.Consume(q, "", true, false, false, false, nil)
			return err
		}, "automatic acknowledgement not supported by stream queues queue '%s' in vhost '/'"},
		"a shared limit": {func(c *brokertest.Client, q string) error {
			c.Prefetch(5)
			c.Must(c.Qos(5, 0, true))
			_, err := c.Consume(q, "", false, false, false, false, nil)
			return err
		}, "queue '%s' in vhost '/' does not support global qos"},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.Connect(t)
			q := declareStream(c.Chan, "q", nil)
			brokertest.WantError(t, test.do(c, q), 540, "NOT_IMPLEMENTED - "+fmt.Sprintf(test.text, q))
		})
	}
	t.Run("no prefetch", func(t *testing.T) {
		c := b.Connect(t)
		q := declareStream(c.Chan, "q", nil)
		_, err := c.Consume(q, "", false, false, false, false, nil)
		text := "consumer prefetch count is not set for stream queue '%s' in vhost '/'"
		if b.External() && !b.IsRabbitMQ4(t) {
			text = "consumer prefetch count is not set for 'queue '%s' in vhost '/''" // RabbitMQ 3.10's wording
		}
		brokertest.WantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(text, q))
	})
}

// STR-03: RabbitMQ 3.10 answers with 541.
func TestOffsetsThatMakeNoSense(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 crashes")
	}
	for offset, text := range map[any]string{
		"yesterday": `{longstr,<<"yesterday">>}`,
		true:        `{bool,true}`,
	} {
		c := b.Connect(t)
		q := declareStream(c.Chan, "q", nil)
		c.Prefetch(5)
		_, err := c.Consume(q, "", false, false, false, false, amqp.Table{"x-stream-offset": offset})
		brokertest.WantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue '%s' in vhost '/': {invalid_stream_offset_arg,%s}", q, text))
	}
}

// STR-03, STR-04, STR-05, STR-08, STR-10
func TestEachConsumerOfAStreamGetsAllFromWhereItAsks(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	fillQueue(c.Chan, q, 0, 100)
	c.WantReady(q, 100)
	next := readStream(c, q, "next")
	for _, test := range []struct {
		offset any
		from   int
	}{
		{"first", 0},
		{int64(0), 0},
		{int32(70), 70},
		{int64(-5), 0},
		{time.Now().Add(-time.Hour), 0},
		{"1h", 0},
	} {
		wantStream(readStream(c, q, test.offset), test.from, 100)
	}
	if last := readStream(c, q, "last").Next(); last.Headers["x-stream-offset"].(int64) > 99 {
		t.Errorf("the last message is %v", last.Headers)
	}
	fillQueue(c.Chan, q, 100, 130)
	wantStream(next, 100, 130)
	c.WantReady(q, 130)
}

// STR-03
func TestOffsetBeyondTheEndOfAStreamIsItsEnd(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 delivers nothing before there is that offset")
	}
	c := b.Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	fillQueue(c.Chan, q, 0, 10)
	late := readStream(c, q, int64(1000))
	fillQueue(c.Chan, q, 10, 20)
	wantStream(late, 10, 20)
}

// STR-04, STR-05: an ack, nack or reject neither removes nor redelivers a message.
func TestWhatIsSaidOfAMessageOfAStreamOnlyGivesCredit(t *testing.T) {
	t.Parallel()
	c := brokertest.New(t).Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	x := c.Exchange("x", "fanout", brokertest.ExchangeSpec{})
	c.Bind(q, "", x, nil)
	c.SendConfirmed(x, "key", amqp.Publishing{Body: []byte("m0"), MessageId: "id", Expiration: "0", Headers: amqp.Table{"own": "kept", "x-stream-offset": int64(7)}})
	fillQueue(c.Chan, q, 1, 20)
	ch := c.NewChannel()
	ch.Prefetch(2)
	reader := ch.NewConsumer(q, brokertest.ConsumerSpec{Exclusive: true, Args: amqp.Table{"x-stream-offset": "first"}})
	for i := range 20 {
		m := reader.Next()
		if string(m.Body) != fmt.Sprint("m", i) || m.Headers["x-stream-offset"] != int64(i) || m.Redelivered {
			t.Fatalf("delivery %d: %+v", i, m)
		}
		switch i % 4 {
		case 0:
			c.Must(m.Nack(false, true))
		case 1:
			c.Must(m.Reject(i%8 == 1))
		case 3:
			c.Must(m.Ack(true)) // also acks the previous one
		}
		if i == 0 && (m.Exchange != x || m.RoutingKey != "key" || m.MessageId != "id" || m.Headers["own"] != "kept") {
			t.Errorf("first message: %+v", m)
		}
	}
	c.WantReady(q, 20)
}

// STR-07
func TestFilterOfAStream(t *testing.T) {
	t.Parallel()
	b := brokertest.New(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 has no filters")
	}
	c := b.Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	const rounds = 700 // more than the broker scans in one pass
	for i := range rounds {
		for _, value := range []string{"a", "b", ""} {
			m := amqp.Publishing{Body: fmt.Appendf(nil, "%s%d", value, i)}
			if value != "" {
				m.Headers = amqp.Table{"x-stream-filter-value": value}
			}
			c.SendMessage("", q, m)
		}
	}
	c.WantReady(q, 3*rounds)
	for name, test := range map[string]struct {
		args amqp.Table
		want []int // indexes within each group of three
	}{
		"one":        {amqp.Table{"x-stream-filter": "a"}, []int{0}},
		"several":    {amqp.Table{"x-stream-filter": []any{"c", "b", "a"}}, []int{0, 1}},
		"unfiltered": {amqp.Table{"x-stream-filter": "b", "x-stream-match-unfiltered": true}, []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			ch := b.Connect(t)
			ch.Prefetch(10)
			test.args["x-stream-offset"] = "first"
			reader := ch.NewConsumer(q, brokertest.ConsumerSpec{Args: test.args})
			for i := range rounds {
				for _, k := range test.want {
					m := reader.Next()
					if want := int64(3*i + k); m.Headers["x-stream-offset"] != want {
						t.Fatalf("%q with offset %v, want %d", m.Body, m.Headers["x-stream-offset"], want)
					}
					if m.DeliveryTag != uint64(i*len(test.want)+1) && k == test.want[0] { // ACK-01
						t.Fatalf("delivery tag %d", m.DeliveryTag)
					}
					ch.Must(m.Ack(false))
				}
			}
		})
	}
}

// A consumer without an offset resumes where the last consumer with the same tag stopped, even after a crash.
func TestStreamRemembersItsConsumers(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	subscribe := func(c *brokertest.Client, tag string) (*brokertest.Chan, *brokertest.Consumer) {
		ch := c.NewChannel()
		ch.Prefetch(10)
		return ch, ch.NewConsumer(q, brokertest.ConsumerSpec{Tag: tag})
	}
	first, reader := subscribe(c, "worker")
	fillQueue(c.Chan, q, 0, 100)
	wantStream(reader, 0, 40)
	c.Must(first.Close()) // it still has unacked deliveries
	second, reader := subscribe(c, "worker")
	wantStream(reader, 40, 60)
	held := reader.Next()
	c.Must(second.Cancel("worker", false))
	c.Must(held.Ack(false)) // the ack is still valid
	c.Must(second.Close())
	_, reader = subscribe(c, "worker")
	wantStream(reader, 61, 70)
	subscribe(c, "other")

	// A position reaches the log within a second. Wait until a new consumer would resume from it.
	brokertest.Eventually(t, "the place is in the log", func() bool {
		out := run(t, "log", "cat", "--data", b.Dir, "--kind", "topology", "--json")
		return containsAll(out, `"stream.note"`, `"worker":70`)
	})
	b.Kill()
	c = brokertest.Start(t, b.Dir).Connect(t)
	c.ConfirmMode()
	_, reader = subscribe(c, "worker")
	wantStream(reader, 70, 100)
	_, other := subscribe(c, "other") // its position is the end of the stream
	fillQueue(c.Chan, q, 100, 101)
	wantStream(other, 100, 101)
	wantStream(reader, 100, 101)
}

// pika requeues its prefetched messages when a consumer is cancelled.
func TestStreamRemembersWhatAConsumerHasRequeued(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	c := brokertest.Start(t, t.TempDir()).Connect(t)
	c.ConfirmMode()
	for name, test := range map[string]struct {
		settle func(*brokertest.Chan, amqp.Delivery) error
		goesOn int
	}{
		"reject": {func(_ *brokertest.Chan, d amqp.Delivery) error { return d.Reject(true) }, 3},
		"nack":   {func(_ *brokertest.Chan, d amqp.Delivery) error { return d.Nack(true, true) }, 3},
		//lint:ignore SA1019 old programs still use basic.recover
		"recover": {func(ch *brokertest.Chan, _ amqp.Delivery) error { return ch.Recover(true) }, 3},
		"discard": {func(_ *brokertest.Chan, d amqp.Delivery) error { return d.Reject(false) }, 4},
	} {
		q, ch := declareStream(c.Chan, name, nil), c.NewChannel()
		ch.Prefetch(10)
		reader := ch.NewConsumer(q, brokertest.ConsumerSpec{Tag: "worker"})
		fillQueue(c.Chan, q, 0, 6)
		wantStream(reader, 0, 3)
		c.Must(test.settle(ch, reader.Next()))
		c.Must(ch.Close())
		ch = c.NewChannel()
		ch.Prefetch(10)
		wantStream(ch.NewConsumer(q, brokertest.ConsumerSpec{Tag: "worker"}), test.goesOn, 6)
	}
}

// STR-09, PUB-10: every message survives, regardless of its delivery mode.
func TestStreamSurvivesACrashWhole(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	c.ConfirmMode()
	q := declareStream(c.Chan, "q", nil)
	const messages = 30_000
	for round := range 3 {
		fillQueue(c.Chan, q, round*messages/3, (round+1)*messages/3)
		if round == 1 {
			b = b.Restart(t)
		} else {
			b.Kill()
			b = brokertest.Start(t, b.Dir)
		}
		c = b.Connect(t)
		c.ConfirmMode()
		c.WantReady(q, (round+1)*messages/3)
	}
	wantStream(readStream(c, q, "first"), 0, messages)
	wantStream(readStream(c, q, int64(messages/2)), messages/2, messages/2+100)
}

// Offset n always refers to the n-th published message, despite crashes, retention, compaction and a lost index.
func TestOffsetsOfAStreamOutlastEverything(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	dir := t.TempDir()
	b := brokertest.Start(t, dir)
	c := b.Connect(t)
	size := countedSize(t, b)
	q := declareStream(c.Chan, "q", amqp.Table{"x-max-length-bytes": 50_000 * size, "x-stream-max-segment-size-bytes": 8000 * size})
	next := 0
	for round := range 12 {
		c.ConfirmMode()
		for range 8 {
			fillQueue(c.Chan, q, next, next+2500)
			next += 2500
		}
		switch round % 3 {
		case 0:
			b.Kill()
		case 1:
			if code := b.Stop(); code != 0 {
				t.Fatalf("exit code %d", code)
			}
		case 2:
			b.Kill()
			check(t, os.RemoveAll(filepath.Join(dir, "index")))
		}
		b = brokertest.Start(t, dir)
		c = b.Connect(t)
		left := c.Ready(q)
		if left < min(next, 40_000) || left > min(next, 60_000) {
			t.Fatalf("round %d: %d messages are left", round, left)
		}
		wantStream(readStream(c, q, "first"), next-left, next-left+500)
		wantStream(readStream(c, q, int64(next-500)), next-500, next)
	}
}

// countedSize returns what a message of fillQueue with five digits adds to the size of a stream, if its name is as long as the probe's.
func countedSize(t *testing.T, b *brokertest.Broker) int64 {
	c := b.Connect(t)
	c.ConfirmMode()
	name := declareStream(c.Chan, "p", nil)
	fillQueue(c.Chan, name, 10_000, 10_001)
	var probe struct {
		Bytes int64 `json:"message_bytes"`
	}
	check(t, json.Unmarshal([]byte(b.Operate(t, "queue", "show", name, "--json")), &probe))
	_, err := c.QueueDelete(name, false, false, false)
	check(t, err)
	return probe.Bytes
}

// LEN-06: retention drops whole segments, and never the last one. Offsets do not change, even if both the index and the
// old files are gone.
func TestStreamGivesUpItsOldestMessages(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for _, name := range []string{"too long", "too old"} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t, t.TempDir())
			c, size := b.Connect(t), countedSize(t, b)
			c.ConfirmMode()
			args, least, most := amqp.Table{"x-max-length-bytes": 8000 * size}, 6400, 8000
			if name == "too old" {
				args, least, most = amqp.Table{"x-max-age": "1s"}, 100, 1600
			}
			args["x-stream-max-segment-size-bytes"] = 1600 * size
			q, other := declareStream(c.Chan, "q", args), c.Queue("other", brokertest.QueueSpec{Durable: true})
			c.SendConfirmed("", other, amqp.Publishing{Body: []byte("stays"), DeliveryMode: amqp.Persistent})
			const messages = 30_000
			fillQueue(c.Chan, q, 0, messages)
			brokertest.Eventually(t, "the oldest are gone", func() bool { return c.Ready(q) <= most })
			left := c.Ready(q)
			if left < least {
				t.Errorf("only %d messages are left: the last segment must stay", left)
			}
			wantStream(readStream(c, q, "first"), messages-left, messages)
			wantStream(readStream(c, q, int64(5)), messages-left, messages-left+1)
			b.Kill()
			b = brokertest.Start(t, b.Dir)
			c = b.Connect(t)
			wantStream(readStream(c, q, int64(messages-100)), messages-100, messages)
			b = b.Restart(t)
			c = b.Connect(t)
			c.WantReady(q, left)
			wantStream(readStream(c, q, "first"), messages-left, messages)
			if c.Ready(other) != 1 {
				t.Error("retention has taken a message of another queue")
			}
		})
	}
}

func containsAll(text string, parts ...string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}
