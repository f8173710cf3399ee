package floods_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp"
)

const objectLimit = "max-object-memory of vhost 'flooder'"

// declareUntilRefused calls declare, which need not wait for the answer, until the channel is closed at the limit of object memory.
func (s *site) declareUntilRefused(least int, declare func(ch *amqp.Channel, n int) error) {
	s.t.Helper()
	ch := s.floodChannel()
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	for n := range 1_000_000 {
		err := declare(ch, n)
		if err == nil && n%50 == 0 {
			err = ch.ExchangeDeclarePassive("amq.direct", "direct", true, false, false, false, nil) // a round trip
		}
		if err != nil {
			s.t.Logf("refused after about %d", n)
			if why := brokertest.Await(s.t, "the channel's end", closed).Value; why == nil || why.Code != amqp.PreconditionFailed || !strings.Contains(why.Reason, objectLimit) {
				s.t.Errorf("got %v, want 406 and %s", why, objectLimit)
			}
			if n < least {
				s.t.Errorf("refused after %d, want %d or more", n, least)
			}
			return
		}
	}
	s.t.Fatal("no refusal")
}

// Each flood fills the virtual host. The broker must store that, start again with it, and let the flooder delete it.
func TestTopology(t *testing.T) {
	t.Parallel()
	padding := strings.Repeat("x", 100_000)
	nested := make([]any, 10_000)
	for i := range nested {
		nested[i] = amqp.Table{"": nil}
	}
	bind := func(exchange string, binding func(n string) (key string, arguments amqp.Table)) func(*amqp.Channel, int) error {
		return func(ch *amqp.Channel, n int) error {
			key, arguments := binding(fmt.Sprint(n))
			return ch.QueueBind("q", key, exchange, true, arguments)
		}
	}
	for name, flood := range map[string]struct {
		least   int
		declare func(ch *amqp.Channel, n int) error
	}{
		"queues": {20_000, func(ch *amqp.Channel, n int) error {
			_, err := ch.QueueDeclare(fmt.Sprint(n), true, false, false, true, nil)
			return err
		}},
		"queues with large arguments": {100, func(ch *amqp.Channel, n int) error {
			_, err := ch.QueueDeclare(fmt.Sprint(n), true, false, false, true, amqp.Table{"padding": fmt.Sprint(n, padding)})
			return err
		}},
		"exchanges that keep messages": {10_000, func(ch *amqp.Channel, n int) error {
			return ch.ExchangeDeclare(fmt.Sprint(n), "x-recent-history", true, false, false, true, nil)
		}},
		"bindings":        {20_000, bind("amq.direct", func(n string) (string, amqp.Table) { return n, amqp.Table{"a": n} })},
		"large arguments": {50, bind("amq.direct", func(n string) (string, amqp.Table) { return n, amqp.Table{"padding": n + padding} })},
		"nested tables":   {5, bind("amq.headers", func(n string) (string, amqp.Table) { return "", amqp.Table{n: nested} })},
		"deep topic keys": {1000, bind("amq.topic", func(n string) (string, amqp.Table) { return n + strings.Repeat(".", 240), nil })},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, "--sync", "os", "--checkpoint-every", "500ms")
			s.asFlooder().Connect(t).Declare("q", brokertest.QueueSpec{Durable: true})
			s.declareUntilRefused(flood.least, flood.declare)
			s.restart()
			if answer := s.mustAsk("GET", "/attention", ""); !strings.Contains(answer, "max-object-memory") {
				t.Errorf("after the restart, attention says %s", answer)
			}
			if _, err := s.floodChannel().QueueDelete("q", false, false, false); err != nil {
				t.Error(err)
			}
		})
	}
}

// wantAPIRefusal repeats a request of the flooder, with a number added to its path, until it is refused with the given text.
func (s *site) wantAPIRefusal(path, body, text string) {
	s.t.Helper()
	for n := range 2000 {
		if status, answer := s.ask(flooder, "PUT", fmt.Sprint(path, n), body); status >= 300 {
			if status != http.StatusBadRequest || !strings.Contains(answer, text) {
				s.t.Errorf("PUT %s%d: %d %.300s; want 400 and %q", path, n, status, answer, text)
			}
			return
		}
	}
	s.t.Errorf("PUT %s: no refusal", path)
}

func TestPoliciesAndLargeObjects(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	policy := func(pattern string) string {
		return fmt.Sprintf(`{"pattern":%q,"apply-to":"queues","definition":{"max-length":1}}`, pattern)
	}
	large := strings.Repeat("x", 500_000)
	s.wantAPIRefusal("/queues/flooder/q", `{"arguments":{"padding":"`+large+`"}}`, "maximum size of an object")
	s.wantAPIRefusal("/policies/flooder/p", policy(large), "maximum length")
	s.wantAPIRefusal("/policies/flooder/p", policy(strings.Repeat("x{1000}", 2000)), "maximum compiled size")
	s.wantAPIRefusal("/policies/flooder/p", policy(strings.Repeat("x{1000}", 20)), objectLimit)
	s.restart()
	if status, answer := s.ask(flooder, "DELETE", "/policies/flooder/p0", ""); status != http.StatusNoContent {
		t.Errorf("deleting a policy: %d %s", status, answer)
	}
}

func TestStoredOffsets(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	s.mustAsk("PUT", "/vhost-limits/flooder/max-object-memory", `{"value":100000}`) // each offset takes a write to the log
	s.mustAsk("PUT", "/queues/flooder/stream", `{"arguments":{"x-queue-type":"stream"}}`)
	s.declareUntilRefused(100, func(ch *amqp.Channel, n int) error {
		tag := fmt.Sprint(n, strings.Repeat("x", 240))
		if err := ch.Qos(1, 0, false); err != nil {
			return err
		}
		if _, err := ch.Consume("stream", tag, false, false, false, false, nil); err != nil {
			return err
		}
		return ch.Cancel(tag, false)
	})
	s.restart()
}

// fanOut binds new queues to amq.fanout.
func (s *site) fanOut(queues int, arguments amqp.Table) {
	s.t.Helper()
	c := s.asFlooder().Connect(s.t)
	for n := range queues {
		_, err := c.QueueDeclare(fmt.Sprint(n), true, false, false, true, arguments)
		c.Must(err)
		c.Must(c.QueueBind(fmt.Sprint(n), "", "amq.fanout", true, nil))
	}
	c.WantReady("0", 0)
	c.Disconnect()
}

// 60 KB of input make 5 million index entries of 16 bytes. The publisher is slowed down, and no message is lost.
func TestWideFanOut(t *testing.T) {
	t.Parallel()
	const queues, messages = 5000, 1100
	for _, way := range []string{"published", "dead-lettered"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, "--sync", "os")
			s.fanOut(queues, amqp.Table{"x-message-ttl": int32(3_600_000)})
			c, exchange := s.asFlooder().Connect(t), "amq.fanout"
			if way == "dead-lettered" {
				_, err := c.QueueDeclare("source", true, false, false, false, amqp.Table{"x-max-length": int32(0), "x-dead-letter-exchange": exchange})
				c.Must(err)
				exchange = ""
			}
			for range messages {
				c.Must(c.Publish(exchange, "source", false, false, brokertest.Persistent("")))
			}
			observer := s.asFlooder().Connect(t)
			brokertest.EventuallyWithin(t, 10*brokertest.Timeout, "all messages to arrive", func() bool { return observer.Ready("0") == messages })
			s.restart()
			s.asFlooder().Connect(t).WantReady(fmt.Sprint(queues-1), messages)
		})
	}
}

// Each priority of each queue has an index of its own, which no checkpoint frees. The publisher is held.
func TestPriorities(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	s.fanOut(2000, amqp.Table{"x-max-priority": int32(255)})
	c, err := s.dialRaw()
	if err != nil {
		t.Fatal(err)
	}
	var frames []byte
	for priority := range uint8(255) {
		frames = wire.AppendMethod(frames, 1, &wire.BasicPublish{Keys: wire.MakeKeys("amq.fanout", "")})
		frames = wire.AppendContent(frames, 1, wire.AppendHeader(nil, 0, &wire.Properties{DeliveryMode: wire.Persistent, Priority: priority}), nil, 128<<10)
	}
	if err := c.Write(frames); err != nil {
		t.Fatal(err)
	}
	s.awaitLog("max-object-memory")
	c.Socket.Close()
	s.restart()
}

// A transaction cannot be slowed down, so it pays for its index entries in advance.
func TestWideTransaction(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	s.fanOut(5000, nil)
	c := s.asFlooder().Connect(t)
	c.Must(c.Tx())
	for range 8000 {
		_ = c.Publish("amq.fanout", "", false, false, amqp.Publishing{}) // fails once the refusal has arrived
	}
	if c.TxCommit() == nil {
		t.Error("the transaction was committed")
	}
	s.awaitLog(clientLimit)
}

// Each connection remembers the route of its message, which names every queue.
func TestRoutesOfIdleConnections(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	s.fanOut(15_000, nil)
	for range 500 {
		ch := s.floodChannel()
		if err := ch.Tx(); err != nil { // so that no queue gets the message
			t.Fatal(err)
		}
		if err := ch.Publish("amq.fanout", "", false, false, amqp.Publishing{}); err != nil {
			t.Fatal(err)
		}
		if err := ch.TxRollback(); err != nil {
			t.Fatal(err)
		}
	}
}

// An unacked delivery refers to its queue, with all its arguments.
func TestDeletedQueuesOfUnackedMessages(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	arguments := amqp.Table{"padding": strings.Repeat("x", 100_000)}
	s.declareUntilRefused(100, func(ch *amqp.Channel, _ int) error {
		if _, err := ch.QueueDeclare("q", false, false, false, false, arguments); err != nil {
			return err
		}
		if err := ch.Publish("", "q", false, false, amqp.Publishing{}); err != nil {
			return err
		}
		if _, _, err := ch.Get("q", false); err != nil {
			return err
		}
		_, err := ch.QueueDelete("q", false, false, false)
		return err
	})
}
