package wal

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// coldLog returns a log whose first two segments are only on disk, and some of their records: far apart, but now and then adjacent.
func coldLog(t *testing.T) (l *Log, wanted []segment.LSN) {
	l = openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), SegmentSize: 8 << 20})
	if !platform.OverwritesInPlace(l.dir) {
		lane.Unsupported(t, "direct reads need ext4 or XFS")
	}
	l.direct.sector.Store(minSector)
	for random := rand.New(rand.NewPCG(1, 2)); len(l.list()) < 3; {
		appendSized(t, l, 10, 16_000)
		for range 1 + random.IntN(3) {
			appendSized(t, l, 1, 100+random.IntN(5000))
			wanted = append(wanted, l.Last())
		}
	}
	awaitSealed(t, l, 2)
	for _, s := range l.list()[:2] {
		must(t, s.dropPages(s.size))
	}
	return l, wanted
}

// readInTurn reads records as a connection's writer does, and returns the errors.
func readInTurn(t *testing.T, l *Log, wanted []segment.LSN) map[segment.LSN]error {
	v, held, failed := l.NewView(), map[segment.LSN]segment.Record{}, map[segment.LSN]error{}
	for i, lsn := range wanted {
		if v.WantsPrefetch() {
			v.Prefetch(slices.Values(wanted[i:]))
		}
		if err := v.Read(lsn, func(r segment.Record) error { held[lsn] = r; return nil }); err != nil {
			failed[lsn] = err
		}
		if i%50 == 49 || i == len(wanted)-1 {
			for lsn, r := range held {
				if r.LSN() != lsn || !r.Valid() {
					t.Errorf("record %d has changed before Release", lsn)
				}
			}
			clear(held)
			v.Release()
		}
	}
	if len(v.spaces) > 0 {
		t.Error("an idle view keeps memory")
	}
	return failed
}

func TestFetchedRecordsBypassThePageCache(t *testing.T) {
	t.Parallel()
	l, wanted := coldLog(t)
	s := l.list()[1]
	before := cachedPages(t, s)
	if failed := readInTurn(t, l, wanted); len(failed) > 0 {
		t.Fatal(failed)
	}
	if n := cachedPages(t, s) - before; n > 8 && l.direct.sector.Load() == minSector { // otherwise the system has refused a fetch
		t.Errorf("%d pages were cached", n)
	}
}

func TestARefusedFetchLosesNoRecord(t *testing.T) {
	t.Parallel()
	l, wanted := coldLog(t)
	l.direct.sector.Store(minSector / 8) // as on a disk with larger sectors
	if failed := readInTurn(t, l, wanted); len(failed) > 0 {
		t.Fatal(failed)
	}
}

func TestFetchedRecordsAreChecked(t *testing.T) {
	t.Parallel()
	l, wanted := coldLog(t)
	s, damaged := l.list()[0], wanted[20]
	file, err := os.OpenFile(s.path, os.O_WRONLY|os.O_SYNC, 0)
	must(t, err)
	_, err = file.WriteAt([]byte("!"), s.place(s.places.Load(), damaged)+90)
	must(t, errors.Join(err, file.Close(), s.dropPages(s.size)))
	if failed := readInTurn(t, l, wanted); len(failed) != 1 || !errors.Is(failed[damaged], segment.ErrCorrupt) {
		t.Errorf("record %d is damaged; the errors are %v", damaged, failed)
	}
}

func TestReadAheadServesOtherViews(t *testing.T) {
	t.Parallel()
	l, wanted := coldLog(t)
	v := l.NewView()
	defer v.Release()
	v.ReadAhead(wanted[:20])
	s, at, end := v.locate(wanted[19])
	await(t, "the last record to be cached", s.pages(at, end).cached)
	if s.demand.bytes.Load() > 0 {
		t.Error("the records will count twice, so that a sparse file looks dense")
	}
}

func TestScatteredReadersStopBulkReadsThatAreEvicted(t *testing.T) {
	t.Parallel()
	l, _ := coldLog(t)
	s, now := l.list()[0], time.Now()
	scattered, sequential := l.NewView(), l.NewView()
	scattered.run = scatteredRun
	scattered.want(s.pages(0, s.size), now)
	if !scattered.want(s.pages(0, 1), now) {
		t.Fatal("a file that is wanted whole is not read in bulk")
	}
	await(t, "the scattered reader to give up bulk reads", func() bool {
		s.warm(0, s.size)
		s.forgetWarm()
		if s.dropPages(s.size) != nil {
			t.Fatal("pages were not dropped")
		}
		return !scattered.want(s.pages(0, 1), now)
	})
	if !sequential.want(s.pages(0, 1), now) {
		t.Error("a sequential reader has given them up too")
	}
}

func TestNextRecordsAreFetchedWhileTheFirstAreUsed(t *testing.T) {
	t.Parallel()
	for _, skip := range []int{0, 3} { // a caller may change its mind
		l, wanted := coldLog(t)
		v := l.NewView()
		v.Prefetch(slices.Values(wanted))
		if l.direct.sector.Load() == minSector && !v.FetchesAhead() { // otherwise the system has refused a fetch
			t.Fatal("nothing is read ahead")
		}
		first, next := slices.Clone(v.prefetched), wanted[len(v.prefetched)+skip:]
		read := func(records []segment.LSN) {
			for _, lsn := range records {
				if r, err := v.Record(lsn); err != nil || r.LSN() != lsn || !r.Valid() {
					t.Fatalf("record %d is wrong: %v", lsn, err)
				}
			}
			v.Release()
		}
		read(first)
		if skip == 0 && v.FetchesAhead() {
			l.direct.sector.Store(0) // no further fetch begins
			v.Prefetch(slices.Values(next))
			if len(v.fetched) == 0 {
				t.Error("the records that were read ahead are not used")
			}
		} else {
			v.Prefetch(slices.Values(next))
		}
		read(next)
	}
}

func TestStalledViewsHoldUpNoFetch(t *testing.T) {
	t.Parallel()
	l, wanted := coldLog(t)
	views := make([]*View, 10) // more than there are I/O contexts
	for i := range views {
		for _, s := range l.list() {
			s.demand.bytes.Store(0) // so that the files stay sparse
		}
		views[i] = l.NewView()
		views[i].Prefetch(slices.Values(wanted))
	}
	for _, v := range views {
		v.Prefetch(slices.Values(wanted[len(v.prefetched):]))
		for i, p := range v.fetched {
			if checkedCopy(p, v.prefetched[i]) == nil {
				t.Fatalf("record %d was not read", v.prefetched[i])
			}
		}
		v.Release()
	}
}
