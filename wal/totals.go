package wal

import (
	"sync"

	"github.com/millrace-mq/millrace/segment"
)

// Totals sums up some files of a log.
type Totals struct {
	Files, OldFiles int         // all, and the old-generation files among them
	Bytes, OldBytes int64       // their sizes
	LastOld         segment.LSN // the last record of the newest old-generation file, or 0
	LastCompacted   segment.LSN // the last record of the newest file that may lack records, or 0
}

// TotalsFrom sums up the files that SegmentsFrom yields, without visiting them.
func (f *fileList) TotalsFrom(lsn segment.LSN) Totals {
	f.sums.mu.Lock()
	defer f.sums.mu.Unlock()
	list := f.list()
	if len(list) == 0 {
		return Totals{}
	}
	f.sums.followLocked(list)
	before, all := f.sums.before[indexOf(list, lsn)], f.sums.before[len(list)]
	t := Totals{Files: all.Files - before.Files, OldFiles: all.OldFiles - before.OldFiles, Bytes: all.Bytes - before.Bytes, OldBytes: all.OldBytes - before.OldBytes}
	if t.OldFiles > 0 {
		t.LastOld = all.LastOld
	}
	if all.LastCompacted > before.LastCompacted {
		t.LastCompacted = all.LastCompacted
	}
	return t
}

// runningTotals holds prefix sums for the list of files.
type runningTotals struct {
	mu     sync.Mutex // a leaf lock
	files  []*segmentFile
	before []Totals // of the files before each one, and last of all; retired files may be included
}

// forget drops the references to the files of a closed log.
func (r *runningTotals) forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.files, r.before = nil, nil
}

// followLocked brings the sums up to date. Rotation and retirement keep the list's array, whose elements never change. So the sums are
// recomputed only if the list itself was copied.
func (r *runningTotals) followLocked(list []*segmentFile) {
	if i := indexOf(r.files, list[0].base); i < len(r.files) && &r.files[i] == &list[0] {
		r.before = r.before[i:]
	} else {
		r.before = append(r.before[:0], Totals{})
	}
	r.files = list
	for _, s := range list[len(r.before)-1:] {
		t := r.before[len(r.before)-1]
		t.Files, t.Bytes = t.Files+1, t.Bytes+s.size
		if s.old != nil {
			t.OldFiles, t.OldBytes, t.LastOld = t.OldFiles+1, t.OldBytes+s.size, s.lastLSN()
			if !s.complete {
				t.LastCompacted = s.lastLSN()
			}
		}
		r.before = append(r.before, t)
	}
}
