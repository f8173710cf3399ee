package partstest_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// changeTopology makes some random change, mostly of what was changed before.
func changeTopology(f *coretest.Fixture, c *coretest.Client, r *rand.Rand) {
	f.Helper()
	n := r.IntN(40)
	name := fmt.Sprintf("changing-%d", n)
	var err error
	switch r.IntN(12) {
	case 0, 1:
		c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{"x-max-length": int32(n)}})
	case 2:
		_, err = c.DeleteQueue(name, false, false)
	case 3, 4:
		c.Exchange(topology.ExchangeDeclaration{Name: name, Type: "topic", Durable: true, AutoDelete: n%2 == 0})
	case 5:
		err = c.DeleteExchange(name, false)
	case 6, 7:
		c.Exchange(topology.ExchangeDeclaration{Name: name, Type: "topic", Durable: true, AutoDelete: n%2 == 0})
		c.Queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: amqp.Table{"x-max-length": int32(n)}})
		c.Bind(name, name, fmt.Sprint("key.", r.IntN(3)))
	case 8:
		err = c.UnbindQueue("amq.topic", name, "", nil)
	case 9:
		_, err = c.DeleteQueue(name, false, false)
		c.Exchange(topology.ExchangeDeclaration{Name: "held-" + name, Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	case 10:
		user := access.User{Name: name, Tags: []string{fmt.Sprint("t", r.IntN(9))}}
		err = f.Broker.ChangeAccess(access.PutUser{User: user}, access.PutVHost{VHost: access.VHost{Name: name}})
	case 11:
		p := policy.Policy{Name: name, Pattern: "^changing", ApplyTo: policy.ApplyToQueues, Definition: amqp.Table{"max-length": int64(n + 1)}}
		if err = f.Broker.VHost("/").SetPolicy(p); err == nil && n%3 == 0 {
			err = f.Broker.VHost("/").DeletePolicy(name, false)
		}
	}
	if err != nil {
		f.Fatal(err)
	}
}

// The topology snapshot is some KB and a file is 64, so about every second begins with one.
func TestTopologyOutlivesTheFilesThatToldIt(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](1, 4, 20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 2))
			f := coretest.OpenWith(t, coretest.SmallFiles)
			c := f.Client()
			for i := range 40 {
				c.DurableBound("amq.topic", fmt.Sprint("idle-", i), "some.key")
			}
			for round := range 3 {
				c.Durable("noise")
				c.MustConsume("noise", queue.Consumer{Tag: "c", NoAck: true})
				c.Durable(fmt.Sprint("slow-", round))
				c.SendConfirmed(fmt.Sprint("slow-", round), "waits")
				continuing := 0
				for range 8 {
					for range r.IntN(20) {
						changeTopology(f, c, r)
					}
					f.Traffic(60 + r.IntN(100))
					continuing += f.Continuing()
					f.Pass()
				}
				if continuing == 0 {
					t.Error("each file begins with a topology snapshot")
				}
				if round > 0 {
					for slow := range round + 1 {
						c.DiscardQueue(fmt.Sprint("slow-", slow))
					}
					f.Recycle(c, "noise", f.Broker.Log().Last())
				}
				want, before := f.DeclaredEntries(), f.Broker.Internals().Store.State.History()
				f.Crash(coretest.LoseIndex)
				if got := f.DeclaredEntries(); !slices.Equal(got, want) {
					t.Fatalf("round %d: got %d entries\n%q\nwant %d\n%q", round, len(got), got, len(want), want)
				}
				// The broker raises the floor in the background.
				if h := f.Broker.Internals().Store.State.History(); h.Floor < before.Floor || h.SettledFrom != before.SettledFrom {
					t.Fatalf("round %d: the history is %+v, and was %+v", round, h, before)
				}
				c = f.Client()
			}
		})
	}
}

func TestLogWhoseTopologySnapshotWasTakenAwayIsRefused(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	for i := range 60 {
		c.DurableBound("amq.topic", fmt.Sprint("idle-", i), "some.key")
	}
	f.Traffic(300)
	f.Seal()
	folder := f.CopyData()
	coretest.LoseIndex(folder)
	files, err := filepath.Glob(filepath.Join(folder, "log", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	files = slices.DeleteFunc(files, func(path string) bool { return strings.Contains(path, "spare") })
	if err := os.Remove(files[0]); err != nil { // the next one does not begin with a topology snapshot
		t.Fatal(err)
	}
	cfg := f.Config
	cfg.Data = folder
	b, err := broker.Open(cfg)
	if err == nil {
		b.Close()
		t.Fatal("a start that knows no queue")
	}
	if !strings.Contains(err.Error(), "cannot determine which queues existed in "+files[1]) {
		t.Errorf("error %q", err)
	}
	var told strings.Builder
	cfg.Repair, cfg.Logger = true, slog.New(slog.NewTextHandler(&told, nil))
	if b, err = broker.Open(cfg); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(told.String(), "records skipped") {
		t.Errorf("what was given up is not told: %s", told.String())
	}
}

// A file begins with the topology snapshot as it was kept, whose horizons may be of long ago, and what has moved since. The power may
// be cut between the two.
func TestHandedOutMessageIsMarkedWhenTheLogEndsInATopologySnapshot(t *testing.T) { // ACK-07
	t.Parallel()
	for name, index := range map[string]func(string){"with the index": func(string) {}, "without": coretest.LoseIndex} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, coretest.SmallFiles)
			c := f.Client()
			c.Durable("q")
			c.SendConfirmed("q", "a")
			c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 1})
			coretest.Want(t, "delivered", c.Received(1), "a")
			f.Crash() // the next topology snapshot tells a horizon that is not open
			c = f.Client()
			c.SendConfirmed("q", "b", "c")
			c.MustConsume("q", queue.Consumer{Tag: "c"})
			coretest.Want(t, "delivered", c.Received(3), "a+ b c")
			f.Traffic(100)
			f.Crash(index, func(folder string) { cutTopologySnapshot(f, folder) })
			coretest.Want(t, "messages", f.Client().Drain("q"), "a+ b+ c+")
		})
	}
}

// cutTopologySnapshot ends the log behind the first batch of its newest file.
func cutTopologySnapshot(f *coretest.Fixture, folder string) {
	f.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "log", "0*.seg"))
	if err != nil {
		f.Fatal(err)
	}
	path := files[len(files)-1]
	data, err := os.ReadFile(path)
	if err != nil {
		f.Fatal(err)
	}
	header, err := segment.ParseHeader(data)
	if err != nil {
		f.Fatal(err)
	}
	batch, err := segment.ParseBatch(data, segment.HeaderSize, header.Epoch)
	if err != nil || header.Required&segment.FeatureContinues != 0 {
		f.Fatalf("%s does not begin with a topology snapshot: %v", path, err)
	}
	clear(data[segment.HeaderSize+batch.Length:])
	if err := os.WriteFile(path, data, 0o640); err != nil {
		f.Fatal(err)
	}
}

// The topology is stored while the horizon is open, and not again when that has fallen to nothing.
func TestMessageThatNobodyHasSeenIsNotMarkedByAnOldHorizon(t *testing.T) { // ACK-07
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	consumer := c.MustConsume("q", queue.Consumer{Tag: "c"})
	for _, then := range []func(){func() { c.CancelConsumer(consumer) }, func() { c.SendConfirmed("q", "a") }} {
		f.FlushJournal()
		f.Checkpoint()
		then()
	}
	f.Crash()
	coretest.Want(t, "messages", f.Client().Drain("q"), "a")
}

func TestUnchangedTopologyIsNotEncodedAgain(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 20})
	c := f.Client()
	declare := func(from, to int) {
		for i := range to - from {
			c.Durable(fmt.Sprint("idle-", from+i))
		}
	}
	declare(0, 2000)
	length := func(rebuilt bool) (bytes int) {
		for _, part := range f.NextSnapshot(rebuilt) {
			bytes += part.Len()
		}
		return bytes
	}
	made := length(true)
	if n := testing.AllocsPerRun(10, func() { length(false) }); n > 1 {
		t.Errorf("%v allocations", n)
	}
	declare(2000, 2100)
	if kept, rebuilt := length(false), length(true); kept <= made || kept > rebuilt+100*64 {
		t.Errorf("%d bytes with 100 queues more, %d before, %d rebuilt", kept, made, rebuilt)
	}
	for i := range 2000 {
		c.DiscardQueue(fmt.Sprint("idle-", i))
	}
	if kept, rebuilt := length(false), length(true); kept > 2*rebuilt+(16<<10) {
		t.Errorf("%d bytes after 2,000 deletions, %d rebuilt", kept, rebuilt)
	}
}

// hugeTopology declares so much that a topology snapshot grows by 50 KiB for each of the queues.
func hugeTopology(c *coretest.Client, prefix string, queues int) {
	for i := range queues {
		c.Queue(topology.QueueDeclaration{Name: fmt.Sprint(prefix, i), Durable: true, Arguments: amqp.Table{"note": strings.Repeat("x", 50<<10)}})
	}
}

func TestHugeTopologySnapshotIsLeftToTheGarbageCollector(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 20}) // no other segment is due, whose snapshot the log would hold
	hugeTopology(f.Client(), "huge-", 100)
	f.Restart()
	first := f.NextSnapshot(false)[0]
	size, kept := first.Len(), weak.Make(first)
	first = nil
	runtime.GC()
	if kept.Value() != nil {
		t.Error("the snapshot stays in memory")
	}
	f.Client().Durable("later")
	if again := f.NextSnapshot(false)[0]; again.Len() <= size {
		t.Errorf("%d bytes with a queue more, %d before", again.Len(), size)
	}
}

// BenchmarkTopologySnapshot is what the start of a segment costs under the append lock, without the write: made when the
// topology has changed much since the last one, kept else.
func BenchmarkTopologySnapshot(b *testing.B) {
	sizes := []int{0, 10_000, 100_000}
	if testing.Short() {
		sizes = []int{0, 100}
	}
	for _, queues := range sizes {
		f := coretest.OpenWith(b, broker.Config{SegmentSize: 64 << 20})
		c := f.Client()
		for i := range queues {
			c.Durable(fmt.Sprint("millrace-bench.idle.", i))
		}
		for _, rebuilt := range []bool{true, false} {
			name := map[bool]string{true: "made", false: "kept"}[rebuilt]
			b.Run(fmt.Sprintf("queues=%d/%s", queues, name), func(b *testing.B) {
				bytes := 0
				b.ReportAllocs()
				for b.Loop() {
					bytes = 0
					for _, part := range f.NextSnapshot(rebuilt) {
						bytes += len(part.Seal(1, 1, 1, 1))
					}
				}
				b.ReportMetric(float64(bytes), "snapshot-bytes")
			})
		}
		f.Stop()
	}
}
