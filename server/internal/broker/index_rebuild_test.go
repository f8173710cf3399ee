package broker_test

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/pacetest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// indexIsWhole reports whether the next start may use the index.
func indexIsWhole(f *coretest.Fixture) bool {
	_, err := os.Stat(filepath.Join(f.Config.Data, "index.rebuild"))
	return errors.Is(err, fs.ErrNotExist)
}

// Damage that is found while the broker runs is repaired while it runs. Consumers get everything in its order, what they have
// can be acknowledged, and the next start finds the index whole.
func TestDamagedIndexIsRebuiltWhileConsumersAreServed(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.Client()
	const sent = 60_000
	for _, name := range []string{"q", "other"} {
		c.Durable(name)
		for n := range sent {
			c.Stage(c.Ch, "", name, coretest.Persistent, strconv.Itoa(n))
			if n%1000 == 999 {
				c.MustFlush()
			}
		}
	}
	f.Checkpoint()
	f.Restart()
	f.Restart() // what was in Pebble's log is in tables now
	c = f.Client()
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	got := strings.Fields(c.Received(100))
	f.DamageIndex(f.Config.Data)
	for acked := false; len(got) < sent; {
		got = append(got, strings.Fields(c.Received(1))...)
		if !acked && len(got) > sent/2 {
			c.Ack(sent/4, true)
			acked = true
		}
	}
	for n, body := range got {
		if strings.TrimSuffix(body, "+") != strconv.Itoa(n) {
			t.Fatalf("message %d is %s", n, body)
		}
	}
	c.Ack(sent-1, true)
	other := f.Client()
	coretest.Want(t, "messages of the other queue", other.Ready("other"), sent)
	f.Eventually("a whole index", func() bool { return indexIsWhole(f) })
	if err := f.Broker.Gather(); err != nil {
		t.Errorf("gather: %v", err)
	}
	f.Restart()
	if r := f.Broker.Recovery(); r.Rebuilt || r.Messages != sent+1 {
		t.Errorf("recovery %+v", r)
	}
	f.WantIndexSetAside("damaged")
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", 2*sent)
}

func TestIndexRebuildYieldsTheDisk(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.Client()
	const sent = 60_000
	c.Durable("q")
	for n := range sent {
		c.Stage(c.Ch, "", "q", coretest.Persistent, "m")
		if n%1000 == 999 {
			c.MustFlush()
		}
	}
	f.Checkpoint()
	f.Restart()
	f.Restart() // what was in Pebble's log is in tables now
	c = f.Client()
	f.DamageIndex(f.Config.Data)
	steps, _ := pacetest.Count(f.Config.Data, func() {
		c.MustConsume("q", queue.Consumer{Tag: "c"})
		for got := 0; got < sent; {
			got += len(strings.Fields(c.Received(1)))
		}
	})
	f.Eventually("a whole index", func() bool { return indexIsWhole(f) })
	if steps < sent/10 { // each replayed record is one, and the undamaged entries need none
		t.Errorf("the replay took %d steps", steps)
	}
}

// Entries that are restored from the log keep their delivery counts.
func TestRebuiltIndexKeepsDeliveryCounts(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.Client()
	const sent = 60_000
	random := rand.New(rand.NewPCG(1, 2))
	c.DurableWith("q", amqp.Table{"x-queue-type": "quorum"})
	for n := range sent {
		c.Stage(c.Ch, "", "q", coretest.Persistent, strings.Repeat("x", 1+random.IntN(30))) // sizes that do not compress
		if n%1000 == 999 {
			c.MustFlush()
		}
	}
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	for got := 0; got < sent; {
		got += len(strings.Fields(c.Received(1)))
	}
	c.Disconnect() // each delivery is counted
	f.Restart()
	f.Restart()
	f.Stop()
	tables, err := filepath.Glob(filepath.Join(f.Config.Data, "index", "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range tables { // most of a large table is entries
		if data, err := os.ReadFile(table); err == nil && len(data) > 8<<10 {
			data[len(data)/2] ^= 1
			if err := os.WriteFile(table, data, 0o640); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.Start()
	coretest.Want(t, "rebuilt by the start", f.Broker.Recovery().Rebuilt, false)
	c = f.Client()
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	for got := 0; got < sent; {
		c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) > 0 })
		for _, d := range c.Sink.Take() {
			if got++; d.Returns.Acquisitions() != 1 {
				t.Fatalf("message %d has returned %d times", got, d.Returns.Acquisitions())
			}
			c.Outlet.Sent(1, int64(d.Size))
		}
	}
	f.Eventually("a whole index", func() bool { return indexIsWhole(f) })
	f.WantIndexSetAside("damaged")
}

func TestRemovedIndexIsRebuiltWhileTheBrokerRuns(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{CheckpointEvery: 10 * time.Millisecond, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", "b")
	coretest.LoseIndex(f.Config.Data)
	n := 0
	f.Eventually("another index", func() bool {
		n++ // Pebble notices when it needs another file
		c.Queue(topology.QueueDeclaration{Name: "q" + strconv.Itoa(n), Durable: true, Arguments: amqp.Table{"x-note": strings.Repeat("x", 100_000)}})
		_, err := os.Stat(filepath.Join(f.Config.Data, "index"))
		return err == nil
	})
	f.Eventually("a whole index", func() bool { return indexIsWhole(f) })
	f.Restart()
	if r := f.Broker.Recovery(); r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery %+v", r)
	}
}
