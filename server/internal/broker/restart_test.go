package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestDurableTopologyReturns(t *testing.T) { // DUR-01, EXCH-13
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("durable")
		c.Queue(topology.QueueDeclaration{Name: "args", Durable: true, AutoDelete: true, Arguments: amqp.Table{
			"x-message-ttl": int64(5), "x-dead-letter-exchange": "dlx", "t": amqp.Table{"deep": []any{"x", nil, true}},
		}})
		c.Queue(topology.QueueDeclaration{Name: "transient"})
		c.Queue(topology.QueueDeclaration{Name: "exclusive", Durable: true, Exclusive: true})
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic", Durable: true, Arguments: amqp.Table{"alternate-exchange": "amq.fanout"}})
		c.Exchange(topology.ExchangeDeclaration{Name: "gone", Type: "fanout"})
		c.Exchange(topology.ExchangeDeclaration{Name: "auto", Type: "fanout", Durable: true, AutoDelete: true})
		c.Bind("x", "durable", "a.*")
		c.Bind("x", "transient", "a.*")
		c.Bind("gone", "durable", "")
		c.Bind("auto", "transient", "") // its only binding
		c.Bind("amq.direct", "durable", "unbound")
		if err := c.BindExchange("x", "amq.topic", "b", nil); err != nil {
			f.Fatal(err)
		}
		if err := c.UnbindQueue("amq.direct", "durable", "unbound", nil); err != nil {
			f.Fatal(err)
		}
		c.DurableBound("x", "deleted", "a.*")
		c.DiscardQueue("deleted")
		c.Bind("amq.topic", "durable", "b")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		for name, there := range map[string]bool{"durable": true, "args": true, "transient": false, "exclusive": false, "deleted": false} {
			if c.Exists(name) != there {
				f.Errorf("queue %s is there: %v", name, !there)
			}
		}
		for name, there := range map[string]bool{"x": true, "gone": false} {
			err := c.DeclareExchange(topology.ExchangeDeclaration{Name: name, Passive: true})
			if (err == nil) != there {
				f.Errorf("exchange %s: %v", name, err)
			}
		}
		// Equivalent declarations tell whether all properties are as before.
		c.Queue(topology.QueueDeclaration{Name: "args", Durable: true, AutoDelete: true, Arguments: amqp.Table{
			"x-message-ttl": int32(5), "x-dead-letter-exchange": "dlx",
		}})
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic", Durable: true, Arguments: amqp.Table{"alternate-exchange": "amq.fanout"}})
		for key, routed := range map[string]bool{"a.b": true, "b": true, "c": false} {
			if c.Stage(c.Ch, "x", key, coretest.Persistent, key) != routed {
				f.Errorf("key %s is routed: %v", key, !routed)
			}
		}
		if c.Stage(c.Ch, "amq.direct", "unbound", coretest.Persistent, "m") {
			f.Error("a binding that was removed is back")
		}
		c.MustFlush()
		coretest.Want(f, "ready", c.Ready("durable"), 2)
	})
}

func TestConfirmedMessagesReturn(t *testing.T) { // DUR-01, DUR-02
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("q")
		c.Queue(topology.QueueDeclaration{Name: "transient"})
		c.Bind("amq.fanout", "q", "")
		c.Bind("amq.fanout", "transient", "")
		c.SendConfirmed("q", "a", "b")
		c.SendTransient("q", "lost")
		c.Post("amq.fanout", "", coretest.Persistent, "both")
		c.SendConfirmed("q", "c")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "ready", c.Ready("q"), 4)
		coretest.Want(f, "messages", c.Drain("q"), "a b both c") // none was handed out before
	})
}

func TestWhatWasHandedOutReturnsAsRedelivered(t *testing.T) { // ACK-07, DUR-01
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("q")
		c.SendConfirmed("q", "a", "b", "c")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 2})
		coretest.Want(f, "delivered", c.Received(2), "a b")
		c.Ack(1, false)
	}, func(f *coretest.Fixture, c *coretest.Client) {
		got := c.Drain("q")
		if got != "b+ c" && got != "b+ c+" { // c may be marked: it was about to be handed out
			f.Errorf("messages %q, want b+ c", got)
		}
	})
}

func TestWhatWasHandedOutBeforeTheConsumerLeftIsAllThatIsMarked(t *testing.T) { // ACK-07
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("q")
		c.SendConfirmed("q", "a", "b", "c")
		two := c.Channel(2)
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 2, Session: two.Session})
		coretest.Want(f, "delivered", c.Received(2), "a b")
		two.Close()
		f.FlushJournal()
		c.SendConfirmed("q", "d")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("q"), "a+ b+ c d")
	})
}

func TestSettledMessagesDoNotReturn(t *testing.T) { // DUR-01
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("acked")
		c.Durable("noack")
		c.Durable("rejected")
		c.Durable("purged")
		for _, q := range []string{"acked", "noack", "rejected", "purged"} {
			c.SendConfirmed(q, "a", "b", "c")
		}
		c.MustConsume("acked", queue.Consumer{Tag: "acked"})
		coretest.Want(f, "delivered", c.Received(3), "a b c")
		c.Ack(1, false)
		c.Ack(3, false)
		two := c.Channel(2)
		c.MustConsume("noack", queue.Consumer{Tag: "noack", NoAck: true, Session: two.Session})
		coretest.Want(f, "delivered", c.Received(3), "a b c")
		three := c.Channel(3)
		c.MustConsume("rejected", queue.Consumer{Tag: "rejected", Session: three.Session, Limit: 2})
		coretest.Want(f, "delivered", c.Received(2), "a b")
		three.Settle(0, 2, true, queue.Rejected)
		c.MustFlush()
		coretest.Want(f, "delivered", c.Received(1), "c")
		if n, err := c.Purge("purged"); n != 3 || err != nil {
			f.Fatalf("purge: %d, %v", n, err)
		}
		c.SendConfirmed("purged", "later")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "acked", c.Drain("acked"), "b+")
		coretest.Want(f, "noack", c.Drain("noack"), "")
		coretest.Want(f, "rejected", c.Drain("rejected"), "c+")
		coretest.Want(f, "purged", strings.TrimSuffix(c.Drain("purged"), "+"), "later")
	})
}

func TestNameOfADeletedQueueServesAnother(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		for _, name := range []string{"q", "between"} {
			c.Durable(name)
			c.SendConfirmed(name, "old")
		}
		f.Checkpoint() // the index knows the old queues
		for _, name := range []string{"between", "q"} {
			c.DiscardQueue(name)
			if name == "between" {
				f.Checkpoint()
			}
			c.Durable(name)
			c.SendConfirmed(name, "new")
		}
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("q"), "new")
		coretest.Want(f, "messages of the queue with a checkpoint between", c.Drain("between"), "new")
	})
}

func TestNameOfATransientQueueServesAnother(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Queue(topology.QueueDeclaration{Name: "q"})
		c.Send("q", "lost")
		f.Checkpoint()
		f.Crash()
		c = f.Client()
		c.Durable("q")
		c.SendConfirmed("q", "kept")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("q"), "kept")
	})
}

func TestWorkAfterACheckpointReturns(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("before")
		c.Durable("deleted")
		c.SendConfirmed("before", "a", "b", "c", "d")
		c.MustConsume("before", queue.Consumer{Tag: "c", Limit: 2})
		coretest.Want(f, "delivered", c.Received(2), "a b")
		c.Ack(1, false)
		coretest.Want(f, "delivered", c.Received(1), "c")
		f.FlushJournal()
		f.Checkpoint()
		c.Ack(2, false)
		coretest.Want(f, "delivered", c.Received(1), "d")
		c.SendConfirmed("before", "e")
		c.DurableBound("amq.fanout", "after", "")
		c.Bind("amq.fanout", "before", "")
		c.SendConfirmed("after", "x")
		coretest.SelectConfirms(f, c.Ch)
		c.Post("amq.fanout", "", coretest.Persistent, "y")
		c.DiscardQueue("deleted")
		c.SendConfirmed("after", "z")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "before", strings.ReplaceAll(c.Drain("before"), "+", ""), "c d e y")
		coretest.Want(f, "after", c.Drain("after"), "x y z")
		coretest.Want(f, "deleted is there", c.Exists("deleted"), false)
	})
}

func TestEveryCheckpointIsAPlaceToStartFrom(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	for i := range 6 {
		c.SendConfirmed("q", fmt.Sprint(i))
		f.Checkpoint()
		if i%2 == 0 {
			f.Crash()
			c = f.Client()
		}
	}
	coretest.Want(t, "replayed after a checkpoint and nothing else", f.Broker.Recovery().Replayed < 10, true)
	coretest.Want(t, "messages", c.Drain("q"), "0 1 2 3 4 5")
}

func TestRecoveryTellsWhatItFound(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.Queue(topology.QueueDeclaration{Name: "transient"})
	c.SendConfirmed("q", "a", "b")
	f.Crash()
	r := f.Broker.Recovery()
	if r.VHosts != 1 || r.Queues != 1 || r.Messages != 2 || r.Exchanges < 6 || r.Replayed == 0 || r.Duration == 0 {
		t.Errorf("recovery %+v", r)
	}
	f.Checkpoint()
	f.Crash(coretest.LoseIndex)
	if r := f.Broker.Recovery(); !r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery without an index %+v", r)
	}
	f.Checkpoint()
	f.Crash(f.DamageIndex)
	if r := f.Broker.Recovery(); !r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery with a damaged index %+v", r)
	}
	f.WantIndexSetAside("damaged")
}

func TestSecondBrokerIsKeptOut(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	if b, err := broker.Open(f.Config); err == nil {
		b.Close()
		t.Error("two brokers on one folder")
	} else if !strings.Contains(err.Error(), "in use by another millrace") || !strings.Contains(err.Error(), f.Config.Data) {
		t.Errorf("error %q", err)
	}
}

func TestConsumedLogIsRecycled(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10})
	c := f.Client()
	c.Durable("q")
	c.Durable("other")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	f.Recycle(c, "q", 100)
	c.SendConfirmed("other", "holds the log")
	for range 5 {
		for range 100 {
			c.Stage(c.Ch, "", "q", coretest.Persistent, strings.Repeat("x", 1000))
		}
		c.MustFlush()
		c.Received(100)
		f.FlushJournal()
		f.Checkpoint()
	}
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "message of a queue nobody reads", strings.TrimSuffix(c.Drain("other"), "+"), "holds the log")
	coretest.Want(t, "ready", c.Ready("q"), 0)
}

func TestHandedOutMessageIsMarkedWhenIndexAndEarlierLogAreGone(t *testing.T) { // ACK-07
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10})
	c, other := f.Client(), f.Client()
	c.Durable("q")
	c.Durable("rested")
	c.Durable("noise")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	other.MustConsume("noise", queue.Consumer{Tag: "c", NoAck: true})
	f.Recycle(other, "noise", 100) // the log from here on does not say that q has a consumer
	c.SendConfirmed("q", "held")
	coretest.Want(t, "delivered", c.Received(1), "held")
	rested := c.Channel(2)
	c.SendConfirmed("rested", "handed out")
	c.MustConsume("rested", queue.Consumer{Tag: "r", Session: rested.Session})
	coretest.Want(t, "delivered", c.Received(1), "handed out")
	rested.Close()
	f.FlushJournal()
	c.SendConfirmed("rested", "not handed out")
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "of a queue whose horizon is not in the log", c.Drain("q"), "held+")
	coretest.Want(t, "of a queue whose horizon is", c.Drain("rested"), "handed out+ not handed out")
}

// outdateIndex makes the index of a stopped broker one of an older format.
func outdateIndex(f *coretest.Fixture) {
	f.Helper()
	db, err := pebble.Open(filepath.Join(f.Config.Data, "index"), &pebble.Options{Logger: silent{}})
	if err != nil {
		f.Fatal(err)
	}
	key, castagnoli := []byte("f"), crc32.MakeTable(crc32.Castagnoli)
	value, closer, err := db.Get(key)
	if err != nil {
		f.Fatal(err)
	}
	value = bytes.Clone(value[:len(value)-4])
	version := value[len(value)-4:]
	binary.LittleEndian.PutUint32(version, binary.LittleEndian.Uint32(version)-1)
	value = binary.LittleEndian.AppendUint32(value, crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
	if err := errors.Join(closer.Close(), db.Set(key, value, pebble.Sync), db.Close()); err != nil {
		f.Fatal(err)
	}
}

// silent is a logger for Pebble.
type silent struct{}

func (silent) Infof(string, ...any)  {}
func (silent) Errorf(string, ...any) {}
func (silent) Fatalf(string, ...any) {}

func TestQueueWithAnInvalidStoredArgumentKeepsWorking(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	arguments := amqp.Table{"x-max-length": int32(1), "x-message-ttl": "soon"}
	if err := f.Broker.VHost("/").DeclareUnchecked("q", arguments); err != nil {
		t.Fatal(err)
	}
	f.Restart()
	c := f.Client()
	c.DurableWith("q", arguments)
	c.Send("q", "one")
	c.Send("q", "two")
	coretest.Want(t, "bodies", c.Drain("q"), "two")
}
