package store

import (
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// countedFiles is a log with ten records, 100 bytes and one second in each file.
type countedFiles struct {
	files  []wal.SegmentInfo
	visits int
}

func newCountedFiles(n int) *countedFiles {
	log := &countedFiles{}
	for i := range n {
		base := segment.LSN(10*i + 1)
		log.files = append(log.files, wal.SegmentInfo{Base: base, Last: base + 9, Size: 100, MaxTime: time.Unix(int64(i), 0), Sealed: i < n-1})
	}
	return log
}

func (c *countedFiles) First() segment.LSN { return 1 }

func (c *countedFiles) from(lsn segment.LSN) []wal.SegmentInfo {
	return c.files[min((int(lsn)-1)/10, len(c.files)-1):]
}

func (c *countedFiles) TotalsFrom(lsn segment.LSN) wal.Totals {
	return wal.Totals{Bytes: 100 * int64(len(c.from(lsn)))}
}

func (c *countedFiles) SegmentsFrom(lsn segment.LSN) iter.Seq[wal.SegmentInfo] {
	return func(yield func(wal.SegmentInfo) bool) {
		for _, info := range c.from(lsn) {
			c.visits++
			if !yield(info) {
				return
			}
		}
	}
}

func TestRaisingTheFloorVisitsAsManyFilesInALargerLog(t *testing.T) {
	visits := func(n int) int {
		log, r := newCountedFiles(n), retention{bytes: int64(100 * (n/2 - 1)), most: math.MaxInt64}
		kept := state.History{Floor: log.files[n/2].Base, Holds: []state.Hold{{Range: segment.Range{From: 15, To: 25}}}}
		if floor, _ := r.floorIn(log, &kept, time.Time{}); floor != kept.Floor+10 {
			t.Errorf("the floor rose from %d to %d, want one file", kept.Floor, floor)
		}
		return log.visits
	}
	if small, large := visits(100), visits(10_000); large != small {
		t.Errorf("%d visits among 100 files, %d among 10,000", small, large)
	}
}

func TestFloorAndReleasesAreThoseThatAllFilesGive(t *testing.T) {
	for seed := range uint64(2000) {
		chance := rand.New(rand.NewPCG(seed, 0))
		n := 1 + chance.IntN(100)
		log, now := newCountedFiles(n), time.Unix(int64(n), 0)
		var all []logFile
		for i := range log.files {
			log.files[i].Continues = chance.IntN(3) > 0
			all = append(all, logFileOf(log.files[i]))
		}
		kept := state.History{Floor: segment.LSN(chance.IntN(10 * n))}
		for from := 1 + chance.IntN(100); from < 10*n; from += 30 + chance.IntN(100) {
			kept.Holds = append(kept.Holds, state.Hold{Range: segment.Range{From: segment.LSN(from), To: segment.LSN(from + chance.IntN(30))}})
		}
		r := retention{bytes: chance.Int64N(5000), time: time.Duration(chance.IntN(50)) * time.Second, most: chance.Int64N(10_000)}
		floor, files := r.floorIn(log, &kept, now)
		kept.Floor = max(kept.Floor, r.floor(all, now))
		markKept(all, &kept)
		markKept(files, &kept)
		if got, want := r.release(files, floor, true), r.release(all, kept.Floor, true); floor != kept.Floor || !slices.Equal(got, want) {
			t.Fatalf("seed %d: floor %d releases %v, want %d and %v", seed, floor, got, kept.Floor, want)
		}
	}
}
