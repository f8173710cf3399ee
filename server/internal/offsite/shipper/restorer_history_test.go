package shipper_test

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/wal"
)

// largeBody puts about 14 records into a segment.
const largeBody = 4000

// readOnly is a bucket that counts downloads, and fails a test that writes.
type readOnly struct {
	bucket.Bucket
	t              *testing.T
	objects, bytes atomic.Int64
	listed         atomic.Int64 // names of chunks
}

func (b *readOnly) List(ctx context.Context, prefix, after string) iter.Seq2[bucket.Object, error] {
	return func(yield func(bucket.Object, error) bool) {
		for object, err := range b.Bucket.List(ctx, prefix, after) {
			if strings.HasSuffix(prefix, "/log/") {
				b.listed.Add(1)
			}
			if !yield(object, err) {
				return
			}
		}
	}
}

func (b *readOnly) Get(ctx context.Context, name string) ([]byte, error) {
	data, err := b.Bucket.Get(ctx, name)
	b.objects.Add(1)
	b.bytes.Add(int64(len(data)))
	return data, err
}

func (b *readOnly) Put(ctx context.Context, name string, _ []byte) error { return b.Delete(ctx, name) }

func (b *readOnly) Delete(_ context.Context, name string) error {
	b.t.Errorf("%s was changed", name)
	return os.ErrPermission
}

// readInPlace reads the records of a range of seconds, with the least memory. It fails the test if they are incomplete without an error.
func (f *restoreFixture) readInPlace(from, to int) (*readOnly, error) {
	f.Helper()
	folder, err := bucket.Open(f.cfg.Location, bucket.Config{})
	f.must(err)
	b := &readOnly{Bucket: folder, t: f.T}
	h, err := restorer.New(f.cfg, b, nil).History(f.Context(), at(to))
	if err != nil {
		return b, err
	}
	defer h.Close()
	source, err := h.Log(f.Context(), 0, restoring.Extent{Since: at(from), Until: at(to)})
	if err != nil {
		return b, err
	}
	log, err := wal.OpenSource(source, 0)
	f.must(err)
	defer log.Close()
	cursor, next := log.Cursor(log.Find(at(from))), from
	defer cursor.Close()
	for ; next <= to && cursor.Next(); next++ {
		if cursor.LSN() != segment.LSN(next) || !cursor.Time().Equal(at(next)) {
			f.Fatalf("record %d of %s, want record %d", cursor.LSN(), cursor.Time(), next)
		}
	}
	if err = cmp.Or(cursor.Err(), log.Err()); err == nil && next <= to {
		f.Fatalf("seconds %d to %d end before record %d, without an error", from, to, next)
	}
	return b, err
}

func (f *restoreFixture) reads(from, to int) *readOnly {
	f.Helper()
	b, err := f.readInPlace(from, to)
	f.must(err)
	return b
}

func (f *restoreFixture) removeChunks(first, last int) {
	for n := first; n <= last; n += 2 {
		f.must(os.Remove(f.object("log", n)))
	}
}

func TestEveryRangeIsReadOnceFromChunksAndBases(t *testing.T) {
	f := backUp(t, history{line: "a", records: 80, bases: []int{19, 50, 71}, body: largeBody})
	for _, change := range []func(){
		func() {},
		func() { f.must(f.catalog.Group("a", 0).Clean(t.Context(), at(20))) },
		func() { f.removeChunks(35, 47); f.must(f.catalog.Group("a", 0).MarkGap(t.Context(), 49)) },
	} {
		change()
		for from := 1; from <= 80; from += 3 {
			f.reads(from, from)
			f.reads(from, min(from+35, 80))
		}
	}
}

func TestAShortRangeListsFewChunks(t *testing.T) {
	const records = 1200 // in 600 chunks
	f := backUp(t, history{line: "a", records: records, bases: []int{19, records - 3}, body: largeBody})
	for _, second := range []int{30, records / 3, records} {
		if n := f.reads(second, second).listed.Load(); n > 100 {
			t.Errorf("reading second %d listed %d chunks", second, n)
		}
	}
}

func TestRecordsThatNoObjectHasCountAsCompacted(t *testing.T) {
	f := backUp(t, history{line: "a", records: 80, bases: []int{2, 70}, body: largeBody})
	group := f.catalog.Group("a", 0)
	base, err := group.Base(t.Context(), 70)
	kept := segment.LSN(70)
	base.Files = slices.DeleteFunc(base.Files, func(file offsite.File) bool { // as if the broker had retired them
		first, _ := wal.FileRange(filepath.Base(file.Path))
		if first >= 40 {
			kept = min(kept, first)
		}
		return first < 40
	})
	f.removeChunks(21, 67)
	f.must(err, os.Remove(f.object("bases", 70)), group.PutBase(t.Context(), base), group.MarkGap(t.Context(), 69))
	h, err := f.source().History(t.Context(), at(0))
	f.must(err)
	defer h.Close()
	source, err := h.Log(t.Context(), 0, restoring.Extent{})
	f.must(err)
	log, err := wal.OpenSource(source, 0)
	f.must(err)
	defer log.Close()
	cursor := log.Cursor(21)
	defer cursor.Close()
	isGap := func(file wal.SegmentInfo) bool { return file.Old && file.Base == 21 && file.Last == kept-1 }
	if !cursor.Next() || cursor.LSN() != kept || log.Find(at(30)) != kept || log.HasAny(segment.Range{From: 21, To: kept - 1}) || !slices.ContainsFunc(log.Files(), isGap) {
		t.Errorf("record %d follows the gap, want %d: %v, %+v", cursor.LSN(), kept, cursor.Err(), log.Files())
	}
	f.reads(1, 20)
	f.reads(int(kept), 80)
}

func TestANarrowRangeFetchesLittle(t *testing.T) {
	f := backUp(t, history{line: "a", records: 800, bases: []int{2}, body: largeBody})
	all, few := f.reads(1, 800), f.reads(300, 304)
	t.Logf("%d of %d objects, %d of %d bytes", few.objects.Load(), all.objects.Load(), few.bytes.Load(), all.bytes.Load())
	if all.objects.Load() > 403 || few.objects.Load() > 32 || few.bytes.Load() > all.bytes.Load()/10 { // 400 are chunks
		t.Error("too much was fetched")
	}
}

func TestALostOrDamagedObjectNeverShortensARead(t *testing.T) {
	f := backUp(t, history{line: "a", records: 60, bases: []int{20}, body: largeBody})
	group := f.catalog.Group("a", 0)
	_, err := group.NewMarker().Put(t.Context(), at(60), offsite.Mark{Last: 60})
	f.must(err, group.Clean(t.Context(), at(20)))
	objects, _ := filepath.Glob(f.cfg.Location + "/a/0/*/*")
	descriptions, _ := filepath.Glob(f.cfg.Location + "/a/line/*")
	for _, path := range append(objects, descriptions...) {
		content, err := os.ReadFile(path)
		f.must(err, os.Truncate(path, int64(len(content)-1)))
		_, damaged := f.readInPlace(1, 60)
		f.must(os.Remove(path))
		_, lost := f.readInPlace(1, 60)
		if mayBeUnused := strings.Contains(path, "/files/") || strings.Contains(path, "/alive/"); !mayBeUnused && (damaged == nil || lost == nil) {
			t.Errorf("%s: %v if damaged, %v if lost", path, damaged, lost)
		}
		f.must(os.WriteFile(path, content, 0o600))
	}
}

func TestALossOutsideTheRangeDoesNoHarm(t *testing.T) {
	f := backUp(t, history{line: "a", records: 80, bases: []int{2}, body: largeBody})
	f.must(os.Remove(f.object("log", 37)), os.Truncate(f.object("log", 41), 40), os.Truncate(f.object("log", 79), 40))
	f.reads(1, 35)
	f.reads(62, 75)
	_, err := f.readInPlace(30, 40)
	f.says(fmt.Sprint(err), "a/0/log/00000000000000000037", "records 37 to 38 are missing")
}

func TestLostGroupIsCountedIfAnyOtherKnowsOfIt(t *testing.T) {
	f := backUp(t,
		history{line: "a", groups: 1, records: 4, bases: []int{2}},
		history{line: "a", group: 1, groups: 3, records: 4, bases: []int{2}})
	f.mark(0, 3, offsite.Mark{Last: 2, Groups: 1})
	h, err := f.source().History(t.Context(), at(4))
	f.must(err)
	defer h.Close()
	if h.Groups() != 3 {
		t.Errorf("found %d groups, want 3", h.Groups())
	}
}
