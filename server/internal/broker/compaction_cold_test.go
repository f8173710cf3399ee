package broker_test

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// untilCold is the time after which an idle broker has compressed all that it will.
const untilCold = time.Hour + time.Minute

// jsonOrders returns bodies of about 1 KiB, with random ids, amounts and prices.
func jsonOrders(n int) (bodies []string) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		body := fmt.Appendf(nil, `{"order":%d,"id":"%016x%016x","customer":"user%d@example.com","items":[`, i, r.Uint64(), r.Uint64(), r.IntN(1e6))
		for range 10 {
			body = fmt.Appendf(body, `{"sku":"SKU-%05d","quantity":%d,"price":%.2f,"currency":"EUR","warehouse":"north-%d"},`,
				r.IntN(1e5), 1+r.IntN(9), 200*r.Float64(), r.IntN(20))
		}
		bodies = append(bodies, string(body[:len(body)-1])+"]}")
	}
	return bodies
}

// coldFixture is a broker in fake time, whose disk the test controls.
type coldFixture struct {
	*coretest.Fixture
	free    atomic.Uint64 // at most
	disk    coretest.Disk
	onWrite atomic.Pointer[func() error] // of a compacted file
}

func withColdFiles(t *testing.T, cfg broker.Config, test func(*coldFixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &coldFixture{}
		f.free.Store(1 << 40)
		cfg.SegmentSize, cfg.CheckpointEvery = cmp.Or(cfg.SegmentSize, 64<<10), time.Second
		cfg.Replicate = func(committed func()) { go committed() }
		cfg.Alarms = alarm.Config{Every: time.Hour, Sources: alarm.Sources{Free: func(folder string) (uint64, error) {
			free, err := f.disk.Free(folder)
			return min(free, f.free.Load()), err
		}}}
		cfg.Disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
			if hook := f.onWrite.Load(); hook != nil && strings.HasSuffix(file.Name(), ".old.tmp") {
				if err := (*hook)(); err != nil {
					return 0, err
				}
			}
			return file.WriteAt(p, at)
		}
		f.Fixture = coretest.OpenWith(t, cfg)
		test(f)
	})
}

// fillInTurn deals bodies to the queues q0, q1 and so on, and declares those that do not exist.
func fillInTurn(f *coretest.Fixture, queues int, bodies []string) {
	c := f.Client()
	defer c.Disconnect()
	for i, body := range bodies {
		name := fmt.Sprint("q", i%queues)
		if i < queues && !c.Exists(name) {
			c.Durable(name)
		}
		c.Send(name, body)
	}
}

// wantBodies compares a consumer's deliveries with what was sent.
func wantBodies(c *coretest.Client, bodies []string) {
	c.F.Helper()
	for len(bodies) > 0 {
		for body := range strings.SplitSeq(c.Received(1), " ") {
			if strings.TrimSuffix(body, "+") != bodies[0] {
				c.F.Fatalf("got %s, want %s", body, bodies[0])
			}
			bodies = bodies[1:]
		}
	}
	c.Disconnect()
}

func wantThirdOf(f *coretest.Fixture, before int64) {
	f.Helper()
	if now := brokertest.LogBytes(f, f.Config.Data); now > before/3 {
		f.Fatalf("the log has shrunk from %d bytes to %d", before, now)
	}
}

func wantNoCompaction(f *coretest.Fixture, when string) {
	f.Helper()
	coretest.Want(f, "compactions "+when, f.Broker.CompactionStats().Runs, 0)
}

func TestColdMessagesShrinkToAThirdOnAnIdleBroker(t *testing.T) {
	for _, kind := range []string{"queue", "stream"} {
		t.Run(kind, func(t *testing.T) {
			withColdFiles(t, broker.Config{}, func(f *coldFixture) {
				read := func() *coretest.Client {
					c := f.Client()
					c.MustConsume("q0", queue.Consumer{Tag: "c"})
					return c
				}
				if kind == "stream" {
					f.Client().Stream("q0", nil)
					read = func() *coretest.Client { return f.ReadStream("q0", "c", "first") }
				}
				bodies := jsonOrders(1000)
				fillInTurn(f.Fixture, 1, bodies)
				coretest.Elapse(59 * time.Minute)
				wantNoCompaction(f.Fixture, "within an hour")
				size, files := brokertest.LogBytes(f, f.Config.Data), len(f.Broker.Log().Segments())
				coretest.Elapse(2 * time.Minute)
				wantThirdOf(f.Fixture, size)
				coretest.Want(f, "files are merged", len(f.Broker.Log().Segments()) < files/2, true)
				coretest.Elapse(2 * untilCold)
				coretest.Want(f, "files rewritten", f.Broker.CompactionStats().Files, files-1)
				wantBodies(read(), bodies)
				f.Crash(coretest.LoseIndex)
				wantBodies(read(), bodies)
			})
		})
	}
}

func TestColdRandomBodiesAreNotRewritten(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		sendMixedBacklog(f.Client())
		coretest.Elapse(2 * untilCold)
		for _, file := range f.Broker.Log().Segments() {
			coretest.Want(f, file.Path+" is compressed", file.Old, false)
		}
	})
}

func TestColdHistoryIsCompressedOnlyOnceItHasExpired(t *testing.T) {
	withColdFiles(t, broker.Config{RetainTime: 3 * time.Hour}, func(f *coldFixture) {
		fillInTurn(f.Fixture, 1, jsonOrders(1000))
		coretest.Elapse(2 * untilCold)
		wantNoCompaction(f.Fixture, "of the history")
		size := brokertest.LogBytes(f, f.Config.Data)
		coretest.Elapse(2 * untilCold)
		wantThirdOf(f.Fixture, size)
	})
}

func TestColdInterleavedQueuesAreCompressed(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		bodies := jsonOrders(1000)
		fillInTurn(f.Fixture, 20, bodies)
		size := brokertest.LogBytes(f, f.Config.Data)
		coretest.Elapse(untilCold)
		wantThirdOf(f.Fixture, size)
		f.Crash(coretest.LoseIndex)
		var want []string
		for i := 7; i < len(bodies); i += 20 {
			want = append(want, bodies[i])
		}
		c := f.Client()
		c.MustConsume("q7", queue.Consumer{Tag: "c"})
		wantBodies(c, want)
	})
}

func TestColdAgeDoesNotMatterOnATightDisk(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		fillInTurn(f.Fixture, 1, jsonOrders(1000))
		size := brokertest.LogBytes(f, f.Config.Data)
		f.free.Store(500 << 10)
		coretest.Elapse(time.Minute)
		wantThirdOf(f.Fixture, size)
	})
}

func TestColdFilesAheadOfAConsumerAreLeftAlone(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		fillInTurn(f.Fixture, 1, jsonOrders(1000))
		coretest.Elapse(time.Hour - 20*time.Second)
		size, c := brokertest.LogBytes(f, f.Config.Data), f.Client()
		c.MustConsume("q0", queue.Consumer{Tag: "c", Limit: 5})
		for i := range 40 {
			c.Received(5)
			c.View.Release()
			c.Ack(queue.Tag(5*i+5), true)
			coretest.Elapse(time.Second)
		}
		for _, file := range f.Broker.Log().Segments()[1:] { // the first may be mostly dead
			coretest.Want(f, file.Path+" is compressed", file.Old, false)
		}
		c.Disconnect()
		coretest.Elapse(untilCold)
		wantThirdOf(f.Fixture, size)
	})
}

func TestColdCompressionGivesWayToABackupAndOutlastsAFailure(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		fillInTurn(f.Fixture, 1, jsonOrders(1000))
		size, writing, resume, held := brokertest.LogBytes(f, f.Config.Data), make(chan struct{}), make(chan struct{}), make(chan func())
		f.onWrite.Store(new(func() error { close(writing); <-resume; return nil }))
		<-writing
		f.onWrite.Store(nil)
		go func() { held <- f.Broker.Log().Hold() }()
		coretest.Elapse(time.Second)
		close(resume)
		release := <-held
		coretest.Elapse(5 * time.Minute)
		wantNoCompaction(f.Fixture, "before the end of the backup")
		f.onWrite.Store(new(func() error { return unix.EIO }))
		release()
		coretest.Elapse(5 * time.Minute)
		f.onWrite.Store(nil)
		coretest.Elapse(untilCold)
		wantThirdOf(f.Fixture, size)
	})
}

// Repair and catch-up can use another node's file only if it has the same name and fingerprint.
func TestColdFilesComeOutEqualOnAFollowerThatWasDown(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		r := follow(f.Fixture)
		for range 5 {
			fillInTurn(f.Fixture, 2, jsonOrders(100))
			coretest.Elapse(20 * time.Minute)
			r.catchUp()
		}
		r.stop()
		coretest.Elapse(2 * untilCold)
		r.wantRepairOf("*.seg", func(file []byte) int { return bytes.Index(file, []byte("SKU")) })
		r.start()
		coretest.Elapse(5 * time.Minute)
		files := f.Broker.Log().Segments()
		for _, file := range files[:len(files)-1] {
			name := filepath.Base(file.Path)
			coretest.Want(f, name+" is compressed", file.Old, true)
			var heads *wal.Heads
			coretest.Want(f, name, heads.Contents(filepath.Join(r.cfg.Data, "log", name)).Fingerprint, heads.Contents(file.Path).Fingerprint)
		}
		r.compare()
		r.wantRepairOf("*.old", func(file []byte) int { return len(file) / 3 })
	})
}

// wantRepairOf damages a copy of the oldest file of a kind, and repairs it from the leader's log.
func (r *replica) wantRepairOf(pattern string, damageAt func(file []byte) int) {
	f := r.leader
	f.Helper()
	paths, err := filepath.Glob(filepath.Join(r.cfg.Data, "log", pattern))
	f.Succeeds(err)
	data, err := os.ReadFile(paths[0])
	f.Succeeds(err)
	path, at := filepath.Join(f.TempDir(), filepath.Base(paths[0])), damageAt(data)
	data[at] ^= 1
	leader, err := wal.OpenReader(filepath.Join(f.Config.Data, "log"))
	f.Succeeds(err, os.WriteFile(path, data, 0o600))
	defer leader.Close()
	repaired, err := wal.RepairFile(path, func(p wal.Piece) iter.Seq[[]byte] { return slices.Values([][]byte{leader.Piece(p)}) })
	f.Succeeds(err)
	coretest.Want(f, "the repaired byte", repaired[at], data[at]^1)
}

// BenchmarkColdBacklog drains JSON orders, one queue after the other, from the page cache and without sockets. The files are fresh, or old,
// or on a tight disk.
func BenchmarkColdBacklog(b *testing.B) {
	if testing.Short() {
		b.Skip("it waits for the compactor")
	}
	bodies := jsonOrders(90_000) // more than the cache of blocks can hold
	for _, run := range []struct {
		queues int
		files  string
	}{{1, "fresh"}, {1, "old"}, {100, "fresh"}, {100, "old"}, {100, "tight"}} {
		b.Run(fmt.Sprintf("queues=%d/%s", run.queues, run.files), func(b *testing.B) {
			for b.Loop() {
				benchmarkColdBacklog(b, run.queues, run.files, bodies)
			}
		})
	}
}

// sealedBytes returns the size of the log without its active segment and its spares.
func sealedBytes(f *coretest.Fixture) (all, uncompressed int64) {
	files := f.Broker.Log().Segments()
	for _, file := range files[:len(files)-1] {
		all += file.Size
		if !file.Old {
			uncompressed += file.Size
		}
	}
	return all, uncompressed
}

func benchmarkColdBacklog(b *testing.B, queues int, files string, bodies []string) {
	cfg, free := coretest.WithFreeSpace(coretest.WithoutSyncs(broker.Config{SegmentSize: 4 << 20, CheckpointEvery: 100 * time.Millisecond}))
	f := coretest.OpenWith(b, cfg)
	defer f.Stop()
	fillInTurn(f, queues, bodies)
	if files != "fresh" {
		f.Config.Clock.Start = time.Now().Add(untilCold)
	}
	f.Restart()
	before, _ := sealedBytes(f)
	if files == "tight" {
		free.Store(32 << 20)
	}
	if files != "fresh" {
		brokertest.EventuallyWithin(b, time.Minute, "the compression of the backlog", func() bool {
			_, uncompressed := sealedBytes(f)
			return uncompressed == 0
		})
	}
	after, _ := sealedBytes(f)
	b.ReportMetric(float64(before)/float64(after), "ratio")

	cpuTime := func() time.Duration {
		var usage unix.Rusage
		f.Succeeds(unix.Getrusage(unix.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	c, began, drained := f.Client(), cpuTime(), 0
	for i := range min(queues, 5) {
		name := fmt.Sprint("q", i)
		c.MustConsume(name, queue.Consumer{Tag: name, NoAck: true})
		for drained < (i+1)*len(bodies)/queues {
			c.Sink.Await(b, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) > 0 })
			for _, d := range c.Sink.Take() {
				c.Stored(d.LSN)
				c.Outlet.Sent(1, int64(d.Size))
				drained++
			}
			c.View.Release()
		}
	}
	b.ReportMetric(float64((cpuTime()-began).Microseconds())/float64(drained), "drain-cpu-µs/msg")
	b.ReportMetric(0, "ns/op")
}
