package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// endings are the ways to stop a broker and restart it on the same data folder. The durability guarantees hold for all
// of them.
var endings = map[string]func(testing.TB, *brokertest.Broker) *brokertest.Broker{
	"clean stop": func(t testing.TB, b *brokertest.Broker) *brokertest.Broker { return b.Restart(t) },
	"kill": func(t testing.TB, b *brokertest.Broker) *brokertest.Broker {
		b.Kill()
		return brokertest.Start(t, b.Dir)
	},
	"kill, index lost": func(t testing.TB, b *brokertest.Broker) *brokertest.Broker {
		b.Kill()
		return brokertest.Start(t, removeIndex(t, b.Dir))
	},
	"clean stop, index lost": func(t testing.TB, b *brokertest.Broker) *brokertest.Broker {
		if code := b.Stop(); code != 0 {
			t.Errorf("clean stop: exit code %d", code)
		}
		return brokertest.Start(t, removeIndex(t, b.Dir))
	},
}

// removeIndex deletes the index. That is safe, because the broker rebuilds it from the log.
func removeIndex(t testing.TB, dir string) string {
	t.Helper()
	check(t, os.RemoveAll(filepath.Join(dir, "index")))
	return dir
}

// overRestarts calls before, restarts the broker and calls after, once for each of the endings.
func overRestarts(t *testing.T, before, after func(*testing.T, *brokertest.Client)) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for name, restart := range endings {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, t.TempDir())
			before(t, b.Connect(t))
			after(t, restart(t, b).Connect(t))
		})
	}
}

// PUB-10, DUR-01
func TestPersistentMessagesSurviveARestart(t *testing.T) {
	overRestarts(t, func(t *testing.T, c *brokertest.Client) {
		durable := c.Declare("durable", brokertest.QueueSpec{Durable: true})
		c.Declare("transient", brokertest.QueueSpec{})
		c.ConfirmMode()
		for i := range 100 {
			c.SendConfirmed("", durable, brokertest.Persistent(fmt.Sprint(i)))
			c.SendConfirmed("", durable, amqp.Publishing{DeliveryMode: amqp.Transient, Body: []byte("transient")})
			c.SendConfirmed("", "transient", brokertest.Persistent("in a queue that goes"))
		}
	}, func(t *testing.T, c *brokertest.Client) {
		c.WantReady("durable", 100)
		for i := range 100 {
			message := c.WantBodies("durable", fmt.Sprint(i))[0]
			if message.Redelivered || message.DeliveryMode != amqp.Persistent {
				t.Fatalf("message %d: %+v", i, message)
			}
		}
		_, err := c.QueueDeclarePassive("transient", false, false, false, false, nil)
		brokertest.WantError(t, err, 404, "NOT_FOUND - no queue 'transient' in vhost '/'")
	})
}

// DUR-01, EXCH-13, QUEUE-10, DUR-03
func TestDurableTopologySurvivesARestart(t *testing.T) {
	overRestarts(t, func(t *testing.T, c *brokertest.Client) {
		for _, kind := range []string{"direct", "fanout", "topic", "headers"} {
			c.Must(c.ExchangeDeclare("d."+kind, kind, true, false, false, false, nil))
			c.Must(c.ExchangeDeclare("t."+kind, kind, false, false, false, false, nil))
		}
		q := c.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": int32(1000)}})
		gone := c.Declare("gone", brokertest.QueueSpec{Durable: true})
		c.Bind(q, "key", "d.direct", nil)
		c.Bind(q, "a.#", "d.topic", nil)
		c.Bind(q, "", "d.headers", amqp.Table{"x-match": "any", "k": "v"})
		c.Bind(q, "key", "t.direct", nil)
		c.Bind(q, "unbound", "d.direct", nil)
		c.Must(c.QueueUnbind(q, "unbound", "d.direct", nil))
		c.Must(c.ExchangeBind("d.fanout", "#", "d.topic", false, nil))
		c.Bind(gone, "", "d.fanout", nil)
		_, err := c.QueueDelete(gone, false, false, false)
		c.Must(err)
		c.Declare("exclusive", brokertest.QueueSpec{Durable: true, Exclusive: true})
		c.Declare("auto-delete", brokertest.QueueSpec{Durable: true, AutoDelete: true})
		c.Must(c.ExchangeDeclare("auto-delete", "fanout", true, true, true, false, amqp.Table{"alternate-exchange": "d.fanout"}))
		c.Must(c.ExchangeDeclare("deleted", "fanout", true, false, false, false, nil))
		c.Must(c.ExchangeDelete("deleted", false, false))
	}, func(t *testing.T, c *brokertest.Client) {
		for _, kind := range []string{"direct", "fanout", "topic", "headers"} {
			c.Must(c.ExchangeDeclare("d."+kind, kind, true, false, false, false, nil))
			wantNoExchange(c, "t."+kind)
		}
		c.Must(c.ExchangeDeclare("auto-delete", "fanout", true, true, true, false, amqp.Table{"alternate-exchange": "d.fanout"}))
		wantNoExchange(c, "deleted")
		c.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": int32(1000)}})
		c.Declare("auto-delete", brokertest.QueueSpec{Durable: true, AutoDelete: true})
		for _, name := range []string{"exclusive", "gone"} {
			_, err := c.NewChannel().QueueDeclarePassive(name, true, false, false, false, nil)
			brokertest.WantError(t, err, 404, "NOT_FOUND - no queue '"+name+"' in vhost '/'")
		}
		c.Send("d.direct", "key", "direct")
		c.Send("d.direct", "unbound", "nowhere")
		c.Send("d.topic", "a.b", "topic")
		c.SendMessage("d.headers", "", amqp.Publishing{Headers: amqp.Table{"k": "v"}, Body: []byte("headers")})
		c.WantBodies("q", "direct", "topic", "headers")
		c.WantReady("q", 0)
	})
}

func wantNoExchange(c *brokertest.Client, name string) {
	c.T.Helper()
	err := c.NewChannel().ExchangeDeclarePassive(name, "direct", true, false, false, false, nil)
	brokertest.WantError(c.T, err, 404, "NOT_FOUND - no exchange '"+name+"' in vhost '/'")
}

// DUR-01, DUR-02, ACK-07: unacked messages are requeued in their original position and marked as redelivered.
func TestUnsettledMessagesComeBackAfterARestart(t *testing.T) {
	overRestarts(t, func(t *testing.T, c *brokertest.Client) {
		q := c.Declare("q", brokertest.QueueSpec{Durable: true})
		c.ConfirmMode()
		for i := range 5 {
			c.SendConfirmed("", q, brokertest.Persistent(fmt.Sprint(i)))
		}
		c.WantBodies(q, "0", "1", "2")
	}, func(t *testing.T, c *brokertest.Client) {
		c.WantReady("q", 5)
		for i, message := range c.WantBodies("q", "0", "1", "2", "3", "4") {
			if i < 3 && !message.Redelivered {
				t.Errorf("message %d was delivered before and is not marked as redelivered", i)
			}
		}
	})
}

// DUR-02: messages settled before a clean stop never come back.
func TestSettledMessagesStayAwayAfterACleanStop(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	for _, q := range []string{"acked", "purged", "got", "rejected"} {
		c.Declare(q, brokertest.QueueSpec{Durable: true})
		for i := range 10 {
			c.SendMessage("", q, brokertest.Persistent(fmt.Sprint(i)))
		}
	}
	for i, message := range c.WantBodies("acked", "0", "1", "2", "3", "4", "5", "6", "7", "8", "9") {
		if i%2 == 0 {
			c.Must(message.Ack(false))
		}
	}
	_, err := c.QueuePurge("purged", false)
	c.Must(err)
	for range 9 {
		_, _, err := c.Get("got", true)
		c.Must(err)
	}
	c.Must(c.WantBodies("rejected", "0", "1", "2")[2].Reject(false))
	c.Disconnect()
	for _, again := range []string{"first restart", "second restart, index lost"} {
		if again != "first restart" {
			b.Stop()
			removeIndex(t, b.Dir)
			b = brokertest.Start(t, b.Dir)
		} else {
			b = b.Restart(t)
		}
		c := b.Connect(t)
		c.WantReady("purged", 0)
		c.WantBodies("acked", "1", "3", "5", "7", "9")
		c.WantReady("acked", 0)
		c.WantBodies("got", "9")
		c.WantReady("got", 0)
		c.WantBodies("rejected", "0", "1", "3", "4", "5", "6", "7", "8", "9")
		c.Disconnect()
	}
}

// The space of consumed messages is reclaimed, and unconsumed messages are kept. Neither a queue that is drained as it
// fills nor a queue without consumers pins the log.
func TestLogOfConsumedMessagesIsGivenBack(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	const rounds, perRound, size = 30, 16, 64 << 10 // 30 MiB through segments of 1 MiB
	b := brokertest.Start(t, t.TempDir(), "--checkpoint-every", "100ms", "--retain-bytes", "0")
	c := b.Connect(t)
	q, slow := c.Declare("fast", brokertest.QueueSpec{Durable: true}), c.Declare("slow", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	c.SendConfirmed("", slow, brokertest.Persistent("first"))
	consumer := c.NewConsumer(q, brokertest.ConsumerSpec{})
	for range rounds {
		for range perRound {
			c.SendConfirmed("", q, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)})
			c.Must(consumer.Next().Ack(false))
		}
	}
	c.SendConfirmed("", slow, brokertest.Persistent("last"))
	brokertest.Eventually(t, "few segments", func() bool { return logBytes(t, b.Dir) <= 16<<20 })
	c = b.Restart(t).Connect(t)
	c.WantReady(q, 0)
	c.WantBodies(slow, "first", "last")
}

// logBytes returns the total size of the log files.
func logBytes(t testing.TB, dir string) int64 {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "log", "*.seg"))
	if err != nil || len(files) == 0 {
		t.Fatalf("log of %s: %d segments, %v", dir, len(files), err)
	}
	var sum int64
	for _, file := range files {
		if info, err := os.Stat(file); err == nil { // it may just have been recycled
			sum += info.Size()
		}
	}
	return sum
}
