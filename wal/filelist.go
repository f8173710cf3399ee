package wal

import (
	"iter"
	"log/slog"
	"slices"
	"sort"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// fileList is the list of a log's files, for views and cursors. A Log has one and appends to it. A Reader has one that follows what
// another process does to the directory.
type fileList struct {
	// Immutable.
	logger  *slog.Logger
	cache   *blockCache  // of old-generation files
	reader  *Reader      // nil for a Log, which is the files' only writer
	fetched *sourceFiles // nil unless the files come from a Source

	segments         atomic.Pointer[[]*segmentFile] // sorted by base, never changed; replaced by the owner, under its lock
	last             atomic.Uint64                  // last record; moved by the owner
	retiring         longLock                       // one Retire, release of pages or end of Compact at a time
	erased           atomic.Pointer[erasure.Set]    // only grows: see erase.go
	read             readFiles
	sums             runningTotals
	usage            unix.Rusage   // see faultedSince
	wakePageReleaser chan struct{} // nil = there is none
	wakeUncacher     chan struct{} // asks the page releaser for uncacheDrained
}

// Last is the number of the last record written.
func (f *fileList) Last() segment.LSN { return segment.LSN(f.last.Load()) }

// First is the number of the oldest record kept; Last+1 when there is none.
func (f *fileList) First() segment.LSN {
	if list := f.list(); len(list) > 0 {
		return list[0].base
	}
	return f.Last() + 1
}

func (f *fileList) list() []*segmentFile { return *f.segments.Load() }

// listFrom returns the files that have record lsn or later ones, or will have.
func (f *fileList) listFrom(lsn segment.LSN) []*segmentFile {
	list := f.list()
	return list[sort.Search(len(list), func(i int) bool { return max(list[i].base, list[i].lastLSN()) >= lsn }):]
}

// has reports whether a file is in the list.
func (f *fileList) has(s *segmentFile) bool {
	for _, other := range f.listFrom(s.base) {
		if other == s || other.base > s.base {
			return other == s
		}
	}
	return false
}

// indexOf returns the index of the last file that begins at or before a record, or else 0.
func indexOf(list []*segmentFile, lsn segment.LSN) int {
	return max(sort.Search(len(list), func(i int) bool { return list[i].base > lsn })-1, 0)
}

// SegmentsFrom describes the last file that begins at or before a record, if there is one, and all later files.
func (f *fileList) SegmentsFrom(lsn segment.LSN) iter.Seq[SegmentInfo] {
	return func(yield func(SegmentInfo) bool) {
		list := f.list()
		for _, s := range list[indexOf(list, lsn):] {
			if !yield(s.info()) {
				return
			}
		}
	}
}

// SegmentsBackward describes the last file that begins at or before a record, or else the oldest, and then all earlier files.
func (f *fileList) SegmentsBackward(lsn segment.LSN) iter.Seq[SegmentInfo] {
	return func(yield func(SegmentInfo) bool) {
		if f.fetched != nil {
			f.fetched.backward(lsn, yield)
			return
		}
		list := f.list()
		for _, s := range slices.Backward(list[:min(indexOf(list, lsn)+1, len(list))]) {
			if !yield(s.info()) {
				return
			}
		}
	}
}

func (f *fileList) infos() []SegmentInfo {
	list := f.list()
	infos := slices.Grow([]SegmentInfo(nil), len(list))
	for _, s := range list {
		infos = append(infos, s.info())
	}
	return infos
}
