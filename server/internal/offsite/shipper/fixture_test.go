package shipper_test

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/server/internal/offsite/shipper"
	"github.com/millrace-mq/millrace/tools/restoring"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pass(d time.Duration) {
	time.Sleep(d) // pause: the time is fake
	synctest.Wait()
}

var errDown = errors.New("the bucket is down")

// faulty is a folder with the faults of a remote bucket.
type faulty struct {
	bucket.Bucket
	down, losesReplies, stallsBases, stallsChunks atomic.Bool
	readOnly, stallsLists                         atomic.Bool
	puts, gets, lists                             atomic.Int64
	chunkLatency                                  time.Duration

	delaysFragments       atomic.Bool // their puts fail, and arrive with the next call of deliver
	delayed               sync.Map    // their contents by name
	fragmentGets, deletes atomic.Int64
}

func (f *faulty) Put(ctx context.Context, name string, data []byte) error {
	f.puts.Add(1)
	isChunk := strings.Contains(name, "/log/")
	for f.stallsBases.Load() && strings.Contains(name, "/files/") || f.stallsChunks.Load() && isChunk {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
	if f.down.Load() || f.readOnly.Load() {
		return errDown
	}
	if f.delaysFragments.Load() && strings.HasPrefix(name, cold.Root) {
		f.delayed.Store(name, bytes.Clone(data))
		return errDown
	}
	if isChunk {
		time.Sleep(f.chunkLatency) // pause: the time is fake
	}
	err := f.Bucket.Put(ctx, name, data)
	if err == nil && isChunk && f.losesReplies.Load() {
		return errDown
	}
	return err
}

// deliver lets the delayed puts arrive.
func (f *faulty) deliver(t *testing.T) {
	for name, data := range f.delayed.Range {
		if err := f.Bucket.Put(t.Context(), name.(string), data.([]byte)); !errors.Is(err, bucket.ErrExists) {
			must(t, err)
		}
		f.delayed.Delete(name)
	}
}

func (f *faulty) Delete(ctx context.Context, name string) error {
	f.deletes.Add(1)
	return f.Bucket.Delete(ctx, name)
}

func (f *faulty) Get(ctx context.Context, name string) ([]byte, error) {
	f.gets.Add(1)
	if strings.HasPrefix(name, cold.Root) {
		f.fragmentGets.Add(1)
	}
	if f.down.Load() {
		return nil, errDown
	}
	return f.Bucket.Get(ctx, name)
}

func (f *faulty) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Object, error] {
	for f.stallsLists.Load() && ctx.Err() == nil {
		time.Sleep(time.Second) // pause: the time is fake
	}
	f.lists.Add(1)
	if f.down.Load() {
		return func(yield func(bucket.Object, error) bool) { yield(bucket.Object{}, errDown) }
	}
	return f.Bucket.List(ctx, prefix, after)
}

// node is a broker that keeps no history of its own accord.
type node struct {
	*shipper.Shipper
	t       *testing.T
	bucket  *faulty
	keys    offsite.Keys
	keyFile string // has those keys, for restores
	keep    time.Duration
	page    int               // objects; 0 is the default
	former  *ownership.Target // as in --cold-from
	cluster shipper.Cluster   // nil on a single node
	cfg     broker.Config
	broker  *broker.Broker
	used    atomic.Uint64 // of a disk of diskBytes
	errors  atomic.Int64  // that the shipper has logged
	writes  int
}

const diskBytes = 1 << 40

// inFakeTime runs a test with a node that is not started.
func inFakeTime(t *testing.T, test func(*testing.T, *node)) {
	folder, err := bucket.Open(t.TempDir(), bucket.Config{})
	must(t, err)
	b := &faulty{Bucket: folder}
	synctest.Test(t, func(t *testing.T) { test(t, newNode(t, b)) })
}

func newNode(t *testing.T, b *faulty) *node {
	n := &node{t: t, bucket: b, keep: 36 * time.Hour, cfg: broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20}}
	n.cfg.Alarms.Sources.Free = func(string) (uint64, error) { return diskBytes - n.used.Load(), nil }
	t.Cleanup(n.stop)
	return n
}

func (n *node) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "level=ERROR") {
		n.errors.Add(1)
	}
	return n.t.Output().Write(line)
}

// start starts or restarts the broker.
func (n *node) start() {
	n.t.Helper()
	n.stop()
	pass(time.Second)
	target := shipper.NewTarget(n.target(), n.former, n.keep).WithPages(n.page)
	n.Shipper = target.NewShipper(shipper.Config{Data: n.cfg.Data, Cluster: n.cluster, Logger: slog.New(slog.NewTextHandler(n, nil))})
	n.cfg.Uploader, n.cfg.Cold = n.Shipper, tiering.Target{Pool: n.pool(), Writer: n.Shipper, ReadsElsewhere: n.former != nil}
	var err error
	n.broker, err = broker.Open(n.cfg)
	must(n.t, err)
	n.broker.StartUploads()
	pass(2 * time.Second)
}

func (n *node) pool() *tiering.Pool {
	catalogs := offsite.Fragments{n.catalog()}
	if n.former != nil {
		catalogs = append(catalogs, n.former.Catalog())
	}
	return tiering.NewPool(catalogs)
}

func (n *node) target() *ownership.Target { return ownership.New(n.bucket, n.keys) }

func (n *node) stop() {
	if b := n.broker; b != nil {
		n.broker = nil
		must(n.t, b.Close())
	}
}

// write logs a record of about this size, which the next one makes obsolete.
func (n *node) write(bytes int) error {
	n.writes++
	value := "\"" + strings.Repeat("x", bytes+n.writes) + "\""
	return n.broker.ChangeAccess(access.SetParameter{Parameter: access.Parameter{Name: "filler", Value: value}})
}

// fill fills log files, and leaves time to retire them.
func (n *node) fill(files int) {
	n.t.Helper()
	for range files * 20 {
		must(n.t, n.write(50<<10))
	}
	pass(20 * time.Second)
}

func (n *node) group() *offsite.Group {
	return offsite.New(n.bucket.Bucket, n.keys).Group(n.Status().Line, 0)
}

func (n *node) bases() []offsite.Base {
	n.t.Helper()
	bases, err := n.group().Bases(n.t.Context())
	must(n.t, err)
	return bases
}

// wantComplete checks that the bucket has the newest record, no faults, and the given number of restorable spans.
func (n *node) wantComplete(spans int) {
	n.t.Helper()
	if s := n.Status(); s.Problem != "" || s.Gap || !s.OldestUnsent.IsZero() || s.NewestRecord.IsZero() || s.NewestBase.IsZero() {
		n.t.Fatalf("the status is %+v", s)
	}
	report, err := n.group().Verify(n.t.Context(), nil)
	if err != nil || len(report.Faults) > 0 || len(report.Spans) != spans {
		n.t.Fatalf("got %+v, %v; want %d spans and no fault", report, err, spans)
	}
	if got, want := n.lastUploaded(), n.broker.Log().Last(); got != want {
		n.t.Fatalf("the backup ends with record %d, and the log with %d", got, want)
	}
}

type unwatched struct{}

func (unwatched) Add(int64) {}
func (unwatched) Close()    {}

// source opens a line of the target, or all of them.
func (n *node) source(line string) restoring.Source {
	n.t.Helper()
	keys, err := offsite.ReadKeys(n.keyFile)
	must(n.t, err)
	return restorer.New(n.restoring(line), n.bucket.Bucket, keys)
}

func (n *node) restoring(line string) restoring.Config {
	return restoring.Config{Line: line, Warn: n.t.Logf, Progress: func(string, int64, string) restoring.Progress { return unwatched{} }}
}

// wantRestorable checks that a restore reaches the end of the log.
func (n *node) wantRestorable() {
	n.t.Helper()
	result, err := n.source("").Restore(n.t.Context(), n.t.TempDir(), time.Time{}, time.Time{})
	must(n.t, err)
	if result.Groups[0].Last != uint64(n.broker.Log().Last()) {
		n.t.Errorf("restored %+v, want record %d", result, n.broker.Log().Last())
	}
}

func (n *node) lastUploaded() segment.LSN {
	n.t.Helper()
	chunks, err := n.group().Chunks(n.t.Context())
	must(n.t, err)
	chunk, err := n.group().Chunk(n.t.Context(), chunks[len(chunks)-1])
	must(n.t, err)
	return chunk.Last
}

func (n *node) wantProblem(text string) {
	n.t.Helper()
	if s := n.Status(); !strings.Contains(s.Problem, text) || s.OldestUnsent.IsZero() {
		n.t.Fatalf("the status is %+v, want unsent records and the problem %q", s, text)
	}
}
