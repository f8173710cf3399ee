package wal

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// appendLater appends a batch of records of 1,000 bytes, an hour after the last one.
func appendLater(t *testing.T, l *Log, records int) (segment.LSN, time.Time) {
	t.Helper()
	l.mu.Lock()
	l.mu.timeMs += time.Hour.Milliseconds()
	at := time.UnixMilli(l.mu.timeMs)
	l.mu.Unlock()
	return appendBodies(t, l, slices.Repeat([]string{strings.Repeat("x", 1000)}, records)...), at
}

func TestSeekByTimeFindsEveryBatch(t *testing.T) {
	t.Parallel()
	l, chance := openLog(t, Config{Dir: t.TempDir(), SegmentSize: 4 << 20}), rand.New(rand.NewPCG(1, 1))
	times := map[segment.LSN]time.Time{}
	for range 150 {
		first, at := appendLater(t, l, []int{1, 1, 1, 2, 3, 7, 40, 300}[chance.IntN(8)])
		times[first] = at
	}
	awaitSealed(t, l, 1)
	for first, at := range times {
		c := l.Cursor(l.Find(at))
		if !c.Next() || c.LSN() != first || !c.Time().Equal(at) || l.Find(at.Add(-time.Minute)) != first {
			t.Errorf("found record %d of %v, want %d of %v", c.LSN(), c.Time(), first, at)
		}
		c.Close()
	}
}

func TestSeekByTimeIsNotMisledByTheDamagedTimeOfALaterBatch(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir()})
	appendLater(t, l, 1)
	want, at := appendLater(t, l, 1)
	for range 20 {
		appendLater(t, l, 1)
	}
	must(t, l.Close())
	for damaged := 2; damaged < 22; damaged++ {
		dir := clone(t, l.cfg.Dir)
		edit(t, segmentPaths(t, dir)[0], func(data []byte) []byte {
			const timeField = 32
			offsets, _ := batches(t, data)
			clear(data[offsets[damaged]+timeField:][:8])
			return data
		})
		if got := openReader(t, dir).Find(at); got != want {
			t.Errorf("batch %d is damaged: found record %d, want %d", damaged, got, want)
		}
	}
}

func TestSeekByTimeReadsLittleMoreOfALargerFile(t *testing.T) {
	read := func(batches, records int) int {
		l := openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), SegmentSize: int64(batches*records/900+1) << 20})
		var want segment.LSN
		var at time.Time
		for range batches {
			want, at = appendLater(t, l, records)
		}
		must(t, l.Close())
		l = openOnly(t, l.cfg)
		s := l.list()[0]
		must(t, s.dropPages(s.size))
		before := cachedPages(t, s)
		if got := l.Find(at); got != want {
			t.Errorf("found record %d, want %d", got, want)
		}
		return (cachedPages(t, s) - before) * os.Getpagesize()
	}
	for _, records := range []int{1, 30} {
		small, large := read(2400/records, records), read(24_000/records, records)
		t.Logf("batches of %d records: %d and %d bytes", records, small, large)
		if large > 2*small || large > 1<<20 {
			t.Error("too much was read of ten times the data")
		}
	}
}
