package wal

import "testing"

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
	if err := s.uncache(); err != nil {
		t.Fatal(err)
	}
	if cachedPages(t, s) > 0 {
		t.Skip("the temporary folder is in memory, from which nothing can be dropped")
	}
	if l.releaseRead(); !cold() {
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
