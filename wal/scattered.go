package wal

import (
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// A page fault maps 64 KiB, and the page releaser unmaps them again. For a small record far from the last one, that costs several times
// more than a copy. So a view reads such a record with a system call. If that fails in any way, it uses the mapping, which finds the cause.
const (
	maxCopied    = 8 << 10  // the largest record that is copied
	scatteredGap = 32 << 10 // the least distance from the previous record
	// scatteredRun is how many such records in a row show that more will follow.
	scatteredRun = 8
	// copySpace is the most that a view copies between two calls of Release.
	copySpace = 160 << 10
	// maxDescriptors bounds the descriptors for these reads.
	maxDescriptors = 64
)

var copySpaces = sync.Pool{New: func() any { return new([copySpace]byte) }}

// copier is a view's state for copying scattered records.
type copier struct {
	position int64 // the end of the previous record from the disk, in whichever file
	jumps    bool  // that record is in a mapping, and does not follow the one before it
	run      int   // scattered records in a row
	space    *[copySpace]byte
	used     int64

	into   []byte // the current read
	offset int64
	filled bool
	try    func(fd uintptr) // created once, because each method value is an allocation
}

func (c *copier) releaseCopies() {
	if c.space != nil {
		copySpaces.Put(c.space)
		c.space, c.used, c.into = nil, 0, nil
	}
}

// fromDisk prepares the read of a record that may not be cached. It returns a checked copy, or nil if the caller must use the mapping.
func (v *View) fromDisk(s *segmentFile, lsn segment.LSN, at int64, prefetched bool) segment.Record {
	end, follows := s.recordEnd(lsn, at), at == v.position
	pages, file := s.pages(at, end), v.fileToCopy(s, at, end)
	if file == nil {
		if !prefetched {
			v.load(pages)
		}
		if follows {
			requestAhead(s.mapping.Bytes(), int(at), int(end-at))
		}
		return nil
	}
	if v.space == nil {
		v.space = copySpaces.Get().(*[copySpace]byte)
	}
	v.into, v.offset, v.filled = v.space[v.used:v.used+end-at], at, false
	// Only a likely hit is tried. A miss would start a small read in a part that may be due for a large one.
	if prefetched || s.seen.has(at>>s.partShift()) && !s.demand.thrashes() || v.run >= scatteredRun && s.coldFor.Load() == 0 {
		if v.try == nil {
			v.try = v.readCached
		}
		_ = file.raw.Control(v.try)
	}
	switch {
	case prefetched:
	case v.filled:
		v.want(pages, time.Now())
	default:
		v.load(pages)
	}
	if !v.filled {
		if _, err := file.ReadAt(v.into, at); err != nil {
			return nil
		}
	}
	v.used += end - at
	return checkedCopy(v.into, lsn)
}

// checkedCopy returns the record that p begins with, or nil if that is not the intact record lsn.
func checkedCopy(p []byte, lsn segment.LSN) segment.Record {
	record, err := segment.RecordAt(p, 0)
	if err != nil || record.LSN() != lsn || !record.Valid() {
		return nil
	}
	return record
}

// Jumps reports whether the view is reading records from memory in an order that the processor cannot predict.
func (v *View) Jumps() bool { return v.jumps }

// Hint says that a record will be read in a microsecond or so. It may fault, like Record.
func (v *View) Hint(lsn segment.LSN) {
	const most = 2 << 10 // the processor follows a longer record by itself
	if s := v.current; s != nil && s.old == nil && lsn >= s.base && lsn <= s.lastLSN() {
		if at := s.place(s.places.Load(), lsn); at > 0 && at < s.end.Load() {
			requestLines(s.mapping.Bytes()[at:min(s.recordEnd(lsn, at), at+most)])
		}
	}
}

// fileToCopy returns the file to copy a record from, or nil if the record should not be copied.
func (v *View) fileToCopy(s *segmentFile, at, end int64) *descriptor {
	before := v.position
	v.position = end
	if v.jumps = at != before; max(at-before, before-at) < scatteredGap || before == 0 {
		v.run = 0
		return nil
	}
	if v.run++; end-at > maxCopied {
		return nil
	}
	if (s.inHugePages() || s.demand.bulk.Load()) && !s.demand.thrashes() { // others will read the neighbours
		if v.run >= scatteredRun && s.sharedFor.Load() < sharedRounds {
			s.sharedFor.Store(sharedRounds)
		}
		return nil
	}
	if v.jumps = false; v.used+end-at > copySpace || v.log == nil || !s.sealed() || s.buffered.to.Load() > 0 {
		return nil
	}
	return v.descriptorOf(s)
}

// descriptorOf returns a segment's open file, or nil. The file may be closed at any time.
func (v *View) descriptorOf(s *segmentFile) *descriptor {
	if file := s.reading.Load(); file != nil {
		return file
	}
	defer wake(v.files.wakePageReleaser)
	return v.log.descriptors.open(s)
}

// inHugePages reports whether most of the file was read far ahead. One fault then maps 2 MiB, which is cheaper than copies. A single
// small page that is cached already prevents a huge one.
func (s *segmentFile) inHugePages() bool {
	return s.wasFarAhead.Load() && s.piecemeal.Load() < s.size/64
}

func (c *copier) readCached(fd uintptr) { c.filled = platform.ReadCached(fd, c.into, c.offset) }

type descriptor struct {
	*os.File
	raw syscall.RawConn

	marking sync.Once
	marked  os.FileInfo // the result of markSent
}

// descriptors lists the segments that are open for copying or sending. The page releaser closes them in each round, so none keeps a
// deleted file's space.
type descriptors struct {
	mu       sync.Mutex // a leaf lock
	segments []*segmentFile
	refuses  bool // until the next round
}

// open returns nil if descriptors are short, or the segment has been deleted.
func (r *descriptors) open(s *segmentFile) *descriptor {
	r.mu.Lock()
	defer r.mu.Unlock()
	if file := s.reading.Load(); file != nil || r.refuses || len(r.segments) == maxDescriptors {
		return file
	}
	f, err := os.Open(s.path)
	if r.refuses = err != nil; r.refuses {
		return nil
	}
	var limit unix.Rlimit
	if r.refuses = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil || uint64(f.Fd()) > limit.Cur/2; r.refuses {
		f.Close()
		return nil
	}
	platform.DisableReadAhead(f)
	file := &descriptor{File: f}
	file.raw, _ = f.SyscallConn() // fails only for a nil file
	s.reading.Store(file)
	r.segments = append(r.segments, s)
	return file
}

// closeAll closes the files. After the final call no more are opened.
func (r *descriptors) closeAll(final bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.segments {
		s.reading.Swap(nil).Close()
	}
	r.segments, r.refuses = nil, final
}
