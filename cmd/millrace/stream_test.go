package main_test

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// stream declares a stream.
func (c *channel) stream(word string, args amqp.Table) string {
	c.t.Helper()
	all := amqp.Table{"x-queue-type": "stream"}
	maps.Copy(all, args)
	return c.queue(word, queueSpec{durable: true, args: all})
}

// fill publishes messages with the texts m0, m1, … and waits until they are safe.
func (c *channel) fill(queue string, from, to int) {
	c.t.Helper()
	var last *amqp.DeferredConfirmation
	for i := from; i < to; i++ {
		var err error
		last, err = c.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: fmt.Appendf(nil, "m%d", i)})
		c.must(err)
	}
	c.wantConfirmed(last)
}

// wantStream takes the messages from one offset to another, which are as fill made them, and acknowledges them.
func (c *consumer) wantStream(from, to int) {
	c.t.Helper()
	for i := from; i < to; i++ {
		message := c.next()
		if offset := message.Headers["x-stream-offset"]; offset != int64(i) || string(message.Body) != fmt.Sprint("m", i) || message.Redelivered {
			c.t.Fatalf("delivery of offset %d: %q with offset %v, redelivered %v", i, message.Body, offset, message.Redelivered)
		}
		if err := message.Ack(false); err != nil {
			c.t.Fatal(err)
		}
	}
}

// readStream subscribes on a channel of its own, from an offset.
func (c *client) readStream(queue string, offset any) *consumer {
	c.t.Helper()
	ch := c.newChannel()
	ch.qos(10)
	return ch.consumer(queue, consumerSpec{args: amqp.Table{"x-stream-offset": offset}})
}

// STR-01, QUEUE-04, QARG-01, QARG-02
func TestWhatAStreamCannotBe(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	for name, test := range map[string]struct {
		queue string
		spec  queueSpec
		text  string
	}{
		"transient":       {"q", queueSpec{}, "invalid property 'non-durable' for queue '%s' in vhost '/'"},
		"exclusive":       {"q", queueSpec{durable: true, exclusive: true}, "invalid property 'exclusive-owner' for queue '%s' in vhost '/'"},
		"auto-delete":     {"q", queueSpec{durable: true, autoDelete: true}, "invalid property 'auto-delete' for queue '%s' in vhost '/'"},
		"server-named":    {"", queueSpec{durable: true}, "Cannot declare a server-named queue for type rabbit_stream_queue"},
		"with a TTL":      {"q", queueSpec{durable: true, args: amqp.Table{"x-message-ttl": int32(5)}}, "invalid arg 'x-message-ttl' for queue '%s' in vhost '/' of queue type rabbit_stream_queue"},
		"with a max. age": {"q", queueSpec{durable: true, args: amqp.Table{"x-max-age": "5x"}}, "invalid arg 'x-max-age' for queue '%s' in vhost '/': invalid_max_age"},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.connect(t)
			args := amqp.Table{"x-queue-type": "stream"}
			maps.Copy(args, test.spec.args)
			queue, text := test.queue, test.text
			if queue != "" {
				queue = c.name(queue)
				text = fmt.Sprintf(text, queue)
			}
			_, err := c.QueueDeclare(queue, test.spec.durable, test.spec.autoDelete, test.spec.exclusive, false, args)
			wantError(t, err, 406, "PRECONDITION_FAILED - "+text)
		})
	}
}

// STR-02, STR-06, QOS-03
func TestWhatAStreamRefuses(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	for name, test := range map[string]struct {
		do   func(c *client, q string) error
		text string
	}{
		"basic.get":   {func(c *client, q string) error { _, _, err := c.Get(q, false); return err }, "basic.get not supported by stream queues queue '%s' in vhost '/'"},
		"queue.purge": {func(c *client, q string) error { _, err := c.QueuePurge(q, false); return err }, "queue.purge not supported by stream queues queue '%s' in vhost '/'"},
		"no-ack": {func(c *client, q string) error {
			c.qos(5)
			_, err := c.Consume(q, "", true, false, false, false, nil)
			return err
		}, "automatic acknowledgement not supported by stream queues queue '%s' in vhost '/'"},
		"a shared limit": {func(c *client, q string) error {
			c.qos(5)
			c.must(c.Qos(5, 0, true))
			_, err := c.Consume(q, "", false, false, false, false, nil)
			return err
		}, "queue '%s' in vhost '/' does not support global qos"},
	} {
		t.Run(name, func(t *testing.T) {
			c := b.connect(t)
			q := c.stream("q", nil)
			wantError(t, test.do(c, q), 540, "NOT_IMPLEMENTED - "+fmt.Sprintf(test.text, q))
		})
	}
	t.Run("no prefetch", func(t *testing.T) {
		c := b.connect(t)
		q := c.stream("q", nil)
		_, err := c.Consume(q, "", false, false, false, false, nil)
		text := "consumer prefetch count is not set for stream queue '%s' in vhost '/'"
		if b.External() {
			text = "consumer prefetch count is not set for 'queue '%s' in vhost '/''" // of RabbitMQ 3.10
		}
		wantError(t, err, 406, "PRECONDITION_FAILED - "+fmt.Sprintf(text, q))
	})
}

// STR-03: RabbitMQ 3.10 answers with 541.
func TestOffsetsThatMakeNoSense(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 crashes")
	}
	for offset, text := range map[any]string{
		"yesterday": `{longstr,<<"yesterday">>}`,
		true:        `{bool,true}`,
	} {
		c := b.connect(t)
		q := c.stream("q", nil)
		c.qos(5)
		_, err := c.Consume(q, "", false, false, false, false, amqp.Table{"x-stream-offset": offset})
		wantError(t, err, 406, fmt.Sprintf("PRECONDITION_FAILED - invalid arg 'x-stream-offset' for queue '%s' in vhost '/': {invalid_stream_offset_arg,%s}", q, text))
	}
}

// STR-03, STR-04, STR-05, STR-08, STR-10
func TestEachConsumerOfAStreamGetsAllFromWhereItAsks(t *testing.T) {
	t.Parallel()
	c := newBroker(t).connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	c.fill(q, 0, 100)
	c.wantReady(q, 100)
	next := c.readStream(q, "next")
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
		c.readStream(q, test.offset).wantStream(test.from, 100)
	}
	if last := c.readStream(q, "last").next(); last.Headers["x-stream-offset"].(int64) > 99 {
		t.Errorf("the last message is %v", last.Headers)
	}
	c.fill(q, 100, 130)
	next.wantStream(100, 130)
	c.wantReady(q, 130)
}

// STR-03
func TestOffsetBeyondTheEndOfAStreamIsItsEnd(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 delivers nothing before there is that offset")
	}
	c := b.connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	c.fill(q, 0, 10)
	late := c.readStream(q, int64(1000))
	c.fill(q, 10, 20)
	late.wantStream(10, 20)
}

// STR-04, STR-05: nothing that a consumer says of a message takes it away or brings it back.
func TestWhatIsSaidOfAMessageOfAStreamOnlyGivesCredit(t *testing.T) {
	t.Parallel()
	c := newBroker(t).connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	x := c.exchange("x", "fanout", exchangeSpec{})
	c.bind(q, "", x, nil)
	c.sendConfirmed(x, "key", amqp.Publishing{Body: []byte("m0"), MessageId: "id", Expiration: "0", Headers: amqp.Table{"own": "kept", "x-stream-offset": int64(7)}})
	c.fill(q, 1, 20)
	ch := c.newChannel()
	ch.qos(2)
	reader := ch.consumer(q, consumerSpec{exclusive: true, args: amqp.Table{"x-stream-offset": "first"}})
	for i := range 20 {
		m := reader.next()
		if string(m.Body) != fmt.Sprint("m", i) || m.Headers["x-stream-offset"] != int64(i) || m.Redelivered {
			t.Fatalf("delivery %d: %+v", i, m)
		}
		switch i % 4 {
		case 0:
			c.must(m.Nack(false, true))
		case 1:
			c.must(m.Reject(i%8 == 1))
		case 3:
			c.must(m.Ack(true)) // and the one before
		}
		if i == 0 && (m.Exchange != x || m.RoutingKey != "key" || m.MessageId != "id" || m.Headers["own"] != "kept") {
			t.Errorf("first message: %+v", m)
		}
	}
	c.wantReady(q, 20)
}

// STR-07
func TestFilterOfAStream(t *testing.T) {
	t.Parallel()
	b := newBroker(t)
	if b.External() {
		t.Skip("RabbitMQ 3.10 has no filters")
	}
	c := b.connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	const rounds = 700 // more than are looked through at once
	for i := range rounds {
		for _, value := range []string{"a", "b", ""} {
			m := amqp.Publishing{Body: fmt.Appendf(nil, "%s%d", value, i)}
			if value != "" {
				m.Headers = amqp.Table{"x-stream-filter-value": value}
			}
			c.sendMessage("", q, m)
		}
	}
	c.wantReady(q, 3*rounds)
	for name, test := range map[string]struct {
		args amqp.Table
		want []int // of each three
	}{
		"one":        {amqp.Table{"x-stream-filter": "a"}, []int{0}},
		"several":    {amqp.Table{"x-stream-filter": []any{"c", "b", "a"}}, []int{0, 1}},
		"unfiltered": {amqp.Table{"x-stream-filter": "b", "x-stream-match-unfiltered": true}, []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			ch := b.connect(t)
			ch.qos(10)
			test.args["x-stream-offset"] = "first"
			reader := ch.consumer(q, consumerSpec{args: test.args})
			for i := range rounds {
				for _, k := range test.want {
					m := reader.next()
					if want := int64(3*i + k); m.Headers["x-stream-offset"] != want {
						t.Fatalf("%q with offset %v, want %d", m.Body, m.Headers["x-stream-offset"], want)
					}
					if m.DeliveryTag != uint64(i*len(test.want)+1) && k == test.want[0] { // ACK-01
						t.Fatalf("delivery tag %d", m.DeliveryTag)
					}
					ch.must(m.Ack(false))
				}
			}
		})
	}
}

// A consumer that names no offset goes on where the last one of its tag stood, also after a crash.
func TestStreamRemembersItsConsumers(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir())
	c := b.connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	subscribe := func(c *client, tag string) (*channel, *consumer) {
		ch := c.newChannel()
		ch.qos(10)
		return ch, ch.consumer(q, consumerSpec{tag: tag})
	}
	first, reader := subscribe(c, "worker")
	c.fill(q, 0, 100)
	reader.wantStream(0, 40)
	c.must(first.Close()) // it holds some that it has not acknowledged
	second, reader := subscribe(c, "worker")
	reader.wantStream(40, 60)
	held := reader.next()
	c.must(second.Cancel("worker", false))
	c.must(held.Ack(false)) // it still can
	c.must(second.Close())
	_, reader = subscribe(c, "worker")
	reader.wantStream(61, 70)
	subscribe(c, "other")

	// The log hears of a place within a second; so wait until a new consumer would go on there.
	eventually(t, "the place is in the log", func() bool {
		out := run(t, "log", "cat", "--data", b.Dir, "--kind", "topology", "--json")
		return containsAll(out, `"stream.note"`, `"worker":70`)
	})
	b.Kill()
	c = startBroker(t, b.Dir).connect(t)
	c.confirmMode()
	_, reader = subscribe(c, "worker")
	reader.wantStream(70, 100)
	_, other := subscribe(c, "other") // it never had anything
	c.fill(q, 100, 101)
	other.wantStream(100, 101)
	reader.wantStream(100, 101)
}

// pika requeues what it has fetched ahead when a consumer is cancelled.
func TestStreamRemembersWhatAConsumerHasRequeued(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	c := startBroker(t, t.TempDir()).connect(t)
	c.confirmMode()
	for name, test := range map[string]struct {
		settle func(*channel, amqp.Delivery) error
		goesOn int
	}{
		"reject": {func(_ *channel, d amqp.Delivery) error { return d.Reject(true) }, 3},
		"nack":   {func(_ *channel, d amqp.Delivery) error { return d.Nack(true, true) }, 3},
		//lint:ignore SA1019 old programs still use basic.recover
		"recover": {func(ch *channel, _ amqp.Delivery) error { return ch.Recover(true) }, 3},
		"discard": {func(_ *channel, d amqp.Delivery) error { return d.Reject(false) }, 4},
	} {
		q, ch := c.stream(name, nil), c.newChannel()
		ch.qos(10)
		reader := ch.consumer(q, consumerSpec{tag: "worker"})
		c.fill(q, 0, 6)
		reader.wantStream(0, 3)
		c.must(test.settle(ch, reader.next()))
		c.must(ch.Close())
		ch = c.newChannel()
		ch.qos(10)
		ch.consumer(q, consumerSpec{tag: "worker"}).wantStream(test.goesOn, 6)
	}
}

// STR-09, PUB-10: all of it, whatever its publisher says.
func TestStreamSurvivesACrashWhole(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	b := startBroker(t, t.TempDir())
	c := b.connect(t)
	c.confirmMode()
	q := c.stream("q", nil)
	const messages = 30_000
	for round := range 3 {
		c.fill(q, round*messages/3, (round+1)*messages/3)
		if round == 1 {
			b = b.restart(t)
		} else {
			b.Kill()
			b = startBroker(t, b.Dir)
		}
		c = b.connect(t)
		c.confirmMode()
		c.wantReady(q, (round+1)*messages/3)
	}
	c.readStream(q, "first").wantStream(0, messages)
	c.readStream(q, int64(messages/2)).wantStream(messages/2, messages/2+100)
}

// The message with offset n is the n-th that was published, whatever crashes, retention, compaction and a lost index do.
func TestOffsetsOfAStreamOutlastEverything(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	dir := t.TempDir()
	b := startBroker(t, dir)
	c := b.connect(t)
	q := c.stream("q", amqp.Table{"x-max-length-bytes": int64(300_000), "x-stream-max-segment-size-bytes": int64(50_000)})
	next := 0
	for round := range 12 {
		c.confirmMode()
		for range 8 {
			c.fill(q, next, next+2500)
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
			if err := os.RemoveAll(filepath.Join(dir, "index")); err != nil {
				t.Fatal(err)
			}
		}
		b = startBroker(t, dir)
		c = b.connect(t)
		left := c.ready(q)
		if left < min(next, 240_000/7) || left > min(next, 300_000/5) {
			t.Fatalf("round %d: %d messages are left", round, left)
		}
		c.readStream(q, "first").wantStream(next-left, next-left+500)
		c.readStream(q, int64(next-500)).wantStream(next-500, next)
	}
}

// LEN-06: a segment at a time, and never the last one. Offsets stay, also where neither the index nor the old files are there.
func TestStreamGivesUpItsOldestMessages(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	for name, args := range map[string]amqp.Table{
		"too long": {"x-max-length-bytes": int64(50_000), "x-stream-max-segment-size-bytes": int64(10_000)},
		"too old":  {"x-max-age": "1s", "x-stream-max-segment-size-bytes": int64(10_000)},
	} {
		t.Run(name, func(t *testing.T) {
			b := startBroker(t, t.TempDir())
			c := b.connect(t)
			c.confirmMode()
			q, other := c.stream("q", args), c.queue("other", queueSpec{durable: true})
			c.sendConfirmed("", other, amqp.Publishing{Body: []byte("stays"), DeliveryMode: amqp.Persistent})
			const messages = 30_000 // of 2 to 6 bytes
			c.fill(q, 0, messages)
			least, most := 40_000/6, 50_000/6
			if name == "too old" {
				least, most = 1, 10_000/6+1
			}
			eventually(t, "the oldest are gone", func() bool { return c.ready(q) <= most })
			left := c.ready(q)
			if left < least {
				t.Errorf("only %d messages are left: the last segment must stay", left)
			}
			c.readStream(q, "first").wantStream(messages-left, messages)
			c.readStream(q, int64(5)).wantStream(messages-left, messages-left+1)
			b.Kill()
			b = startBroker(t, b.Dir)
			c = b.connect(t)
			c.readStream(q, int64(messages-100)).wantStream(messages-100, messages)
			b = b.restart(t)
			c = b.connect(t)
			c.wantReady(q, left)
			c.readStream(q, "first").wantStream(messages-left, messages)
			if c.ready(other) != 1 {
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

// The examples in Python print what stands below them.
func TestExamplesOfPagesPrintWhatTheyShow(t *testing.T) {
	t.Parallel()
	needsProcess(t)
	python := "/usr/bin/python3" // Debian's, which has Debian's pika
	if err := exec.Command(python, "-c", "import pika").Run(); err != nil {
		t.Skip("python3-pika is not installed")
	}
	for _, name := range []string{"streams.md", "replay.md", "backfill.md"} {
		page, err := os.ReadFile(filepath.Join("../../docs", name))
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(page), "```python\n")
		program, rest, _ := strings.Cut(rest, "```\n")
		_, rest, _ = strings.Cut(rest, "```\n")
		want, _, _ := strings.Cut(rest, "```\n")
		cmd := exec.Command(python, "-c", program)
		cmd.Env = append(os.Environ(), "URL="+startBroker(t, t.TempDir()).URL)
		if got, err := cmd.CombinedOutput(); err != nil || string(got) != want || want == "" {
			t.Errorf("the example of %s prints (%v)\n%s\nwant\n%s", name, err, got, want)
		}
	}
}
