package wal

import (
	"log/slog"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

// fileList is the list of a log's files, for views and cursors. A Log has one and appends to it. A Reader has one that follows what
// another process does to the directory.
type fileList struct {
	// Immutable.
	logger *slog.Logger
	cache  *blockCache // of old-generation files
	reader *Reader     // nil for a Log, which is the files' only writer

	segments         atomic.Pointer[[]*segmentFile] // sorted by base, never changed; replaced by the owner, under its lock
	last             atomic.Uint64                  // last record; moved by the owner
	retiring         longLock                       // one Retire, release of pages or end of Compact at a time
	usage            unix.Rusage                    // see faultedSince
	wakePageReleaser chan struct{}                  // nil = there is none
	wakeUncacher     chan struct{}                  // asks the page releaser for uncacheDrained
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

func (f *fileList) infos() []SegmentInfo {
	var infos []SegmentInfo
	for _, s := range f.list() {
		infos = append(infos, s.info())
	}
	return infos
}
