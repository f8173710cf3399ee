package wal

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

func TestValuesFallBetweenPowersOfTwo(t *testing.T) {
	t.Parallel()
	for value, want := range map[uint64]int{0: 0, 1: 0, 2: 1, 3: 2, 4: 2, 5: 3, 1024: 10, 1025: 11, 1 << 60: len(Distribution{}.Counts) - 1} {
		var got Distribution
		got.add(value)
		if got.Counts[want] != 1 || got.Sum != value {
			t.Errorf("%d is not in place %d: %v", value, want, got)
		}
	}
	var d distribution
	d.add(1500*time.Nanosecond, 2)
	if got := d.read(); got.Counts[1] != 2 || got.Sum != 3000 {
		t.Errorf("two of 1.5 µs are not up to 2: %v", got)
	}
}

func TestStatsCountAppendsAndSyncs(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir()})
	before := l.Stats()
	for range 5 {
		appendBodies(t, l, "a", "b", "c")
	}
	must(t, l.SyncTo(t.Context(), l.Last()))
	s := l.Stats()
	if n, sum := s.AppendRecords.Counts[2]-before.AppendRecords.Counts[2], s.AppendRecords.Sum-before.AppendRecords.Sum; n != 5 || sum != 15 {
		t.Errorf("%d appends of 3 or 4 records, %d records in all: want 5 and 15", n, sum)
	}
	if got := s.SyncRecords.Sum - before.SyncRecords.Sum; got != 15 {
		t.Errorf("%d records became durable, want 15", got)
	}
	if l.Durable() != l.Last() || s.Appended != l.Written() || s.SyncTime.Counts == before.SyncTime.Counts {
		t.Errorf("durable up to %d of %d, %d bytes appended", l.Durable(), l.Last(), s.Appended)
	}
}

// One append in eight is timed, whatever the length of the batches.
func TestTimedAppendsStandForAll(t *testing.T) {
	t.Parallel()
	for _, records := range []int{1, 8, 20} {
		l := openLog(t, Config{Dir: t.TempDir()})
		const appends = 2000
		for range appends {
			appendBodies(t, l, make([]string, records)...)
		}
		timed := uint64(0)
		for _, n := range l.Stats().AppendTime.Counts {
			timed += n
		}
		if timed < appends*3/4 || timed > appends*5/4 || l.Stats().AppendTime.Sum == 0 {
			t.Errorf("batches of %d: %d appends are counted, want about %d", records, timed, appends)
		}
	}
}

func TestRecordTimeIsWhenARecordWasMade(t *testing.T) {
	t.Parallel()
	now := int64(1_000_000)
	l := openLog(t, Config{Dir: t.TempDir(), SegmentSize: minSegmentSize, Now: func() int64 { return now }})
	var batch segment.Batch
	for now = 1_000_000; now < 1_000_100; now++ { // several files
		batch.Reset()
		batch.Append(segment.KindTopology, 0, 0, now, make([]byte, 1000))
		must(t, l.Append(&batch, nil))
	}
	first := l.Last() - 99
	for i := range segment.LSN(100) {
		if at, ok := l.RecordTime(first + i); !ok || at.UnixMilli() != 1_000_000+int64(i) {
			t.Fatalf("record %d was made at %d, %t", first+i, at.UnixMilli(), ok)
		}
	}
	if _, ok := l.RecordTime(l.Last() + 1); ok {
		t.Error("a record that is not there has a time")
	}
	compactFiles(t, l, 0, 2, every(5))
	last := l.Segments()[0].Last
	for lsn := first; lsn <= last-5; lsn++ {
		next := (lsn + 4) / 5 * 5 // the first that is still there
		if at, ok := l.RecordTime(lsn); !ok || at.UnixMilli() != 1_000_000+int64(next-first) {
			t.Fatalf("compacted record %d was made at %d, %t", lsn, at.UnixMilli(), ok)
		}
	}
}
