package forward_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }

// site is a real broker, and a link from its queue "from" to its exchange "to".
type site struct {
	t        testing.TB
	address  client.Address
	conn     *client.Conn
	meter    forward.Meter
	consumer atomic.Pointer[forward.Consumer]
	backlog  atomic.Int64
}

func newSite(t testing.TB) *site {
	address, err := client.ParseURL(brokertest.Start(t, t.TempDir()).URL, client.TLS{})
	s := &site{t: t, address: address}
	s.check(err)
	s.conn = s.dial()
	s.declare("from", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)})
	return s
}

func (s *site) dial() *client.Conn {
	conn, err := client.Dial(s.t.Context(), s.address, client.Config{})
	s.check(err)
	return conn
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) ask(m amqp.Method, answer amqp.MethodID) amqp.Method {
	s.t.Helper()
	got, err := s.conn.Ask(m, answer)
	s.check(err)
	return got
}

func (s *site) declare(queue string, arguments amqp.Table) {
	s.ask(&amqp.QueueDeclare{Queue: queue, Durable: true, Arguments: arguments}, amqp.QueueDeclareOkID)
}

func (s *site) declareExchange() {
	s.ask(&amqp.ExchangeDeclare{Exchange: "to", Type: "fanout"}, amqp.ExchangeDeclareOkID)
}

func (s *site) bind(queue string) {
	s.ask(&amqp.QueueBind{Queue: queue, Exchange: "to"}, amqp.QueueBindOkID)
}

// fill publishes numbered, persistent messages.
func (s *site) fill(messages, size int) {
	p, err := client.NewPublisher(s.dial(), client.PublisherConfig{})
	s.check(err)
	m := client.Publishing{Keys: amqp.MakeKeys("", "from"), Body: make([]byte, size)}
	m.Header = amqp.AppendHeader(nil, uint64(size), &amqp.Properties{DeliveryMode: 2})
	for n := range uint64(messages) {
		binary.BigEndian.PutUint64(m.Body, n)
		_, err := p.Publish(s.t.Context(), m)
		s.check(err)
	}
	s.check(errors.Join(p.Wait(s.t.Context()), p.Close()))
}

// run is one attempt of the link.
func (s *site) run(ctx context.Context, config forward.ConsumerConfig) error {
	config.Queue, config.Backlog = "from", s.backlog.Store
	source := func(ctx context.Context) (forward.Source, error) {
		conn, err := client.Dial(ctx, s.address, client.Config{Heartbeat: time.Minute})
		if err != nil {
			return nil, err
		}
		consumer, err := forward.Consume(conn, config)
		s.consumer.Store(consumer)
		return consumer, err
	}
	destination := func(ctx context.Context, feedback forward.Feedback) (forward.Destination, error) {
		conn, err := client.Dial(ctx, s.address, client.Config{Heartbeat: time.Minute})
		if err != nil {
			return nil, err
		}
		return forward.Publish(conn, feedback, forward.PublisherConfig{Mandatory: true})
	}
	to := []byte("to")
	return forward.Run(ctx, source, destination, forward.Options{
		Meter: &s.meter, Prefetch: config.Prefetch, Delay: 20 * time.Millisecond,
		Rewrite: func(m *forward.Message) error { m.SetKeys(to, m.Keys.RoutingKey()); return nil },
	})
}

// start runs one attempt until the test ends, and returns a function that waits for its result.
func (s *site) start(config forward.ConsumerConfig) (wait func() error) {
	result := make(chan error, 1)
	go func() { result <- s.run(s.t.Context(), config) }()
	wait = sync.OnceValue(func() error { return <-result })
	s.t.Cleanup(func() { _ = wait() })
	return wait
}

func (s *site) await(what string, holds func(forward.Status) bool) {
	s.t.Helper()
	tick, timeout := time.Tick(2*time.Millisecond), time.After(time.Minute)
	for !holds(s.meter.Status()) {
		select {
		case <-tick:
		case <-timeout:
			s.t.Fatalf("waited for %s: %+v", what, s.meter.Status())
		}
	}
}

func (s *site) awaitCause(cause string) {
	s.t.Helper()
	s.await(cause, func(got forward.Status) bool { return strings.Contains(got.Cause, cause) })
}

func (s *site) awaitForwarded(n int64) {
	s.t.Helper()
	s.await(fmt.Sprint(n, " messages"), func(got forward.Status) bool { return got.Forwarded == n })
}

// want consumes a queue, which must have exactly the first n messages, in order.
func (s *site) want(queue string, n, size int) {
	s.t.Helper()
	c, err := forward.Consume(s.dial(), forward.ConsumerConfig{Queue: queue, NoAck: true})
	s.check(err)
	defer c.Close()
	var m forward.Message
	for i := range uint64(n) {
		s.check(c.Receive(&m))
		if len(m.Body) != size || binary.BigEndian.Uint64(m.Body) != i {
			s.t.Fatalf("message %d has number %d and %d bytes", i, binary.BigEndian.Uint64(m.Body), len(m.Body))
		}
	}
}

func TestMessagesWaitForAMissingExchangeAMissingBindingAndAFullQueue(t *testing.T) {
	t.Parallel()
	const messages, size = 40, 200_000 // several frames each
	s := newSite(t)
	s.fill(messages, size)
	s.meter.SetLimit(messages)
	wait := s.start(forward.ConsumerConfig{})
	s.awaitCause("NOT_FOUND")
	s.await("more attempts than the delivery limit", func(got forward.Status) bool { return got.Failures > 3 })
	s.declareExchange()
	s.awaitCause(`reached no queue: exchange "to", routing key "from"`)
	s.declare("small", amqp.Table{"x-max-length": int32(5), "x-overflow": "reject-publish"})
	s.bind("small")
	s.awaitCause("basic.nack")
	s.want("small", messages, size)
	s.check(wait())
	if left := s.ask(&amqp.QueueDelete{Queue: "small"}, amqp.QueueDeleteOkID).(*amqp.QueueDeleteOk).MessageCount; left > 0 {
		t.Errorf("%d messages arrived twice", left)
	}
	if left := s.ask(&amqp.QueueDelete{Queue: "from"}, amqp.QueueDeleteOkID).(*amqp.QueueDeleteOk).MessageCount; left > 0 {
		t.Errorf("%d messages were not acknowledged", left)
	}
}

func TestAConsumerPausesResumesAndNoticesThatItsQueueIsDeleted(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.declareExchange()
	s.declare("target", nil)
	s.bind("target")
	s.fill(10, 8)
	wait := s.start(forward.ConsumerConfig{Paused: true})
	s.await("the start", func(got forward.Status) bool { return got.State == forward.Running })
	c := s.consumer.Load()
	queue := func() *amqp.QueueDeclareOk {
		return s.ask(&amqp.QueueDeclare{Queue: "from", Passive: true}, amqp.QueueDeclareOkID).(*amqp.QueueDeclareOk)
	}
	if q := queue(); q.ConsumerCount != 0 || q.MessageCount != 10 {
		t.Fatalf("before Resume: %+v", q)
	}
	s.check(errors.Join(c.Resume(nil), c.Resume(nil)))
	s.awaitForwarded(10)
	s.check(errors.Join(c.Pause(), c.Pause()))
	s.await("the pause", func(forward.Status) bool { return queue().ConsumerCount == 0 })
	s.fill(7, 8)
	s.check(c.Resume(nil))
	s.awaitForwarded(17)
	s.ask(&amqp.QueueDelete{Queue: "from"}, amqp.QueueDeleteOkID)
	if err := wait(); err == nil || !strings.Contains(err.Error(), `cancelled the consumer of queue "from"`) {
		t.Errorf("Run: %v", err)
	}
	if err := s.run(t.Context(), forward.ConsumerConfig{}); !client.ClosedWith(err, amqp.NotFound) {
		t.Errorf("Run without the queue: %v", err)
	}
}

func TestAConsumerReportsTheLengthOfItsQueue(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.declareExchange()
	s.fill(25, 8)
	s.start(forward.ConsumerConfig{Prefetch: 10})
	s.await("the backlog", func(got forward.Status) bool { return got.Pending == 10 && s.backlog.Load() == 15 })
}

// BenchmarkForward moves persistent messages of 1 KiB between two queues. Its allocations are the link's alone.
func BenchmarkForward(b *testing.B) {
	s := newSite(b)
	s.declareExchange()
	s.declare("target", nil)
	s.bind("target")
	s.fill(b.N, 1024)
	s.meter.SetLimit(int64(b.N))
	b.ReportAllocs()
	b.ResetTimer()
	s.check(s.run(b.Context(), forward.ConsumerConfig{}))
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "messages/s")
}
