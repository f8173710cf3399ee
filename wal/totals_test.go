package wal

import (
	"os"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestTotalsFollowTheFiles(t *testing.T) {
	t.Parallel()
	l := logOfFiles(t, 10)
	retire := func() { must(t, l.Retire(l.First()+2)) }
	grow := func() { addFiles(t, l, 3) }
	compact := func() { compactFiles(t, l, 2, 3, every(2)) }
	regroup := func() {
		file := l.Segments()[3]
		_, err := l.Regroup(t.Context(), file.Base, file.Last)
		must(t, err)
	}
	for step, change := range []func(){grow, retire, grow, compact, grow, regroup, retire, retire} {
		change()
		for lsn := range l.Last() + 2 {
			var want Totals
			for f := range l.SegmentsFrom(lsn) {
				want.Files, want.Bytes = want.Files+1, want.Bytes+f.Size
				if f.Old {
					want.OldFiles, want.OldBytes, want.LastOld = want.OldFiles+1, want.OldBytes+f.Size, f.Last
				}
				if f.Compacted() {
					want.LastCompacted = f.Last
				}
			}
			if got := l.TotalsFrom(lsn); got != want {
				t.Fatalf("step %d, from record %d: %+v, want %+v", step, lsn, got, want)
			}
		}
	}
}

func TestRoutineWorkVisitsABoundedNumberOfFiles(t *testing.T) {
	t.Parallel()
	for _, files := range []int{lookedAtOnce / 5, 2 * lookedAtOnce} {
		l, copies := logOfFiles(t, files), 0
		for range 20 {
			before := l.list()
			addFiles(t, l, 1)
			if &l.list()[0] != &before[0] {
				copies++
			}
		}
		if copies > 1 {
			t.Errorf("the list of %d files was copied for %d of 20 new files", files, copies)
		}
		// The oldest and newest files are found at once, and the others in turn.
		for _, i := range []int{0, files * 3 / 4, files + 19} {
			path := l.list()[i].path
			must(t, os.Rename(path, path+"-away"))
			var found []bool
			for next, missing := segment.LSN(0), false; len(found) < 3; {
				next, missing = l.LookForMissing(next)
				found = append(found, missing)
			}
			must(t, os.Rename(path+"-away", path))
			if want := i % (files + 19) / lookedAtOnce; slices.Index(found, true) != want {
				t.Errorf("file %d of %d: looks found %v, want it first in look %d", i, files, found, want)
			}
		}
	}
}
