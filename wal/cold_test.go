package wal

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/segment"
)

func TestAViewTellsWhatComesFromDisk(t *testing.T) {
	l := openLog(t, Config{Dir: t.TempDir(), Disk: realDisk(), SegmentSize: 1 << 20})
	rotated(t, l, 2)
	awaitSealed(t, l, 1)
	s, v := l.list()[0], l.NewView()
	cold := func() bool {
		defer v.Release()
		if _, err := v.Record(s.base); err != nil {
			t.Fatal(err)
		}
		return v.Cold()
	}
	if cold() {
		t.Error("what was just written is cold")
	}
	must(t, s.dropPages(s.size))
	if cachedPages(t, s) > 0 {
		lane.Unsupported(t, "the temporary folder is in memory, from which nothing can be dropped")
	}
	l.releaseRead()
	if !cold() {
		t.Error("what the kernel has forgotten is not cold")
	}
	for range coldRounds {
		l.releaseRead()
		cold()
	}
	if cold() {
		t.Error("what has been in memory for a while is still cold")
	}
}

func TestADrainFromDiskReadsAheadAndDropsWhatIsConsumed(t *testing.T) {
	var needed atomic.Uint64
	l := openLog(t, Config{
		Dir: t.TempDir(), Disk: realDisk(), SegmentSize: 16 << 20, UnreadFrom: func() segment.LSN { return segment.LSN(needed.Load()) },
	})
	for len(l.list()) < 3 {
		appendSized(t, l, 1, 60_000)
	}
	awaitSealed(t, l, 2)
	first, second := l.list()[0], l.list()[1]
	must(t, errors.Join(first.dropPages(first.size), second.dropPages(second.size)))
	if cachedPages(t, first) > 0 {
		lane.Unsupported(t, "the temporary folder is in memory, from which nothing can be dropped")
	}
	l.releaseRead()
	v, farAhead := l.NewView(), false
	read := func(from, to segment.LSN, consume bool) {
		for lsn := from; lsn <= to; lsn++ {
			if _, err := v.Record(lsn); err != nil {
				t.Fatal(err)
			}
			farAhead = farAhead || first.farAhead.Load()
			if consume {
				needed.Store(uint64(lsn + 1))
			}
			v.Release()
		}
	}
	pages := int(first.end.Load()) / os.Getpagesize()
	read(first.base, first.lastLSN(), false)
	if n := cachedPages(t, first); n < pages || !farAhead {
		t.Errorf("a file whose records are needed has %d of %d pages in memory; read far ahead: %v", n, pages, farAhead)
	}
	l.pages.uncacheDrained(0) // as if the page releaser had run between the last read and its acknowledgement
	read(second.base, second.lastLSN(), true)
	// The kernel keeps pages that are locked at that moment.
	await(t, "the consumed file to leave memory", func() bool { return cachedPages(t, first) < pages/2 })
}
