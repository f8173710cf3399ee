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

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// indexIsWhole reports whether the next start may use the index.
func (f *fixture) indexIsWhole() bool {
	_, err := os.Stat(filepath.Join(f.cfg.Data, "index.rebuild"))
	return errors.Is(err, fs.ErrNotExist)
}

// Damage that is found while the broker runs is mended while it runs. Consumers get everything in its order, what they have
// can be acknowledged, and the next start finds the index whole.
func TestDamagedIndexIsMadeAnewWhileConsumersAreServed(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 4 << 20, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.client()
	const sent = 60_000
	for _, name := range []string{"q", "other"} {
		c.durable(name)
		for n := range sent {
			c.stage(c.ch, "", name, persistent, strconv.Itoa(n))
			if n%1000 == 999 {
				c.flush()
			}
		}
	}
	f.checkpoint()
	f.restart()
	f.restart() // what was in Pebble's log is in tables now
	c = f.client()
	c.consume("q", queue.Consumer{Tag: "c"})
	got := strings.Fields(c.received(100))
	f.damageIndex(f.cfg.Data)
	for acked := false; len(got) < sent; {
		got = append(got, strings.Fields(c.received(1))...)
		if !acked && len(got) > sent/2 {
			c.ack(sent/4, true)
			acked = true
		}
	}
	for n, body := range got {
		if strings.TrimSuffix(body, "+") != strconv.Itoa(n) {
			t.Fatalf("message %d is %s", n, body)
		}
	}
	c.ack(sent-1, true)
	other := f.client()
	want(t, "messages of the other queue", other.ready("other"), sent)
	f.eventually("a whole index", f.indexIsWhole)
	if err := f.broker.Gather(); err != nil {
		t.Errorf("gather: %v", err)
	}
	f.restart()
	if r := f.broker.Recovery(); r.Rebuilt || r.Messages != sent+1 {
		t.Errorf("recovery %+v", r)
	}
	f.wantIndexSetAside("damaged")
	t.Logf("crash: 1 rounds, 0 cut points, 1 faults, %d looked for, 0 lost", 2*sent)
}

// Entries that are restored from the log keep their delivery counts.
func TestRebuiltIndexKeepsDeliveryCounts(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 4 << 20, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.client()
	const sent = 60_000
	random := rand.New(rand.NewPCG(1, 2))
	c.durableWith("q", amqp.Table{"x-queue-type": "quorum"})
	for n := range sent {
		c.stage(c.ch, "", "q", persistent, strings.Repeat("x", 1+random.IntN(30))) // sizes that do not compress
		if n%1000 == 999 {
			c.flush()
		}
	}
	c.consume("q", queue.Consumer{Tag: "c"})
	for got := 0; got < sent; {
		got += len(strings.Fields(c.received(1)))
	}
	c.close() // each delivery is counted
	f.restart()
	f.restart()
	f.stop()
	tables, err := filepath.Glob(filepath.Join(f.cfg.Data, "index", "*.sst"))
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
	f.start()
	want(t, "rebuilt by the start", f.broker.Recovery().Rebuilt, false)
	c = f.client()
	c.consume("q", queue.Consumer{Tag: "c"})
	for got := 0; got < sent; {
		c.sink.await(t, "deliveries", func() bool { return len(c.sink.mu.deliveries) > 0 })
		for _, d := range c.sink.take() {
			if got++; d.Returns.Acquisitions() != 1 {
				t.Fatalf("message %d has returned %d times", got, d.Returns.Acquisitions())
			}
			c.Outlet.Sent(1, int64(d.Size))
		}
	}
	f.eventually("a whole index", f.indexIsWhole)
	f.wantIndexSetAside("damaged")
}

// An index that somebody has removed is made anew as well.
func TestRemovedIndexIsMadeAnewWhileTheBrokerRuns(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{CheckpointEvery: 10 * time.Millisecond, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.client()
	c.sendConfirmed(c.durable("q"), "a", "b")
	loseIndex(f.cfg.Data)
	n := 0
	f.eventually("another index", func() bool {
		n++ // Pebble notices when it needs another file
		c.queue(topology.QueueDeclaration{Name: "q" + strconv.Itoa(n), Durable: true, Arguments: amqp.Table{"x-note": strings.Repeat("x", 100_000)}})
		_, err := os.Stat(filepath.Join(f.cfg.Data, "index"))
		return err == nil
	})
	f.eventually("a whole index", f.indexIsWhole)
	f.restart()
	if r := f.broker.Recovery(); r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery %+v", r)
	}
}
