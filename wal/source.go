package wal

import (
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Source supplies a log that is not in a directory, such as that of a continuous backup. The log does not change, and a Reader makes
// one call at a time.
type Source interface {
	// Ranges divides the log into consecutive ranges, which need not be its files. Their times are only bounds, and their sizes estimates.
	Ranges() []SegmentInfo
	// Fetch returns the file that has a record.
	Fetch(lsn segment.LSN) (Fetched, error)
	// Before returns a record such that all earlier ones are older than t.
	Before(t time.Time) (segment.LSN, error)
}

// ErasingSource is a [Source] whose files still have messages that were erased later. A Reader hides those.
type ErasingSource interface {
	Source
	Erased() []segment.Erased
}

// maxFetchedFiles limits the mappings of a Reader whose files are small.
const maxFetchedFiles = 256

// sourceFiles is the part of a Reader that has a Source. The list of files begins as placeholders, which have no mapping. A read replaces
// a part of them by a file in memory, which later gives way to a placeholder again. To views and cursors, both look like a compaction.
// The Reader's lock guards the source and held.
type sourceFiles struct {
	source    Source
	reader    *Reader
	keepBytes int64
	held      []*segmentFile // in memory; sorted by base
	failure   atomic.Pointer[error]
}

// OpenSource returns a Reader that fetches files when they are read. It keeps two of them in memory, or more if they fit into keepBytes.
// A file that cannot be fetched is never skipped: it ends the cursor, and all later fetches fail too. See [Reader.Err].
func OpenSource(source Source, keepBytes int64) (*Reader, error) {
	r, err := newReader("", nil)
	if err != nil {
		return nil, err
	}
	r.fetched = &sourceFiles{source: source, reader: r, keepBytes: keepBytes}
	if s, ok := source.(ErasingSource); ok {
		hide(&r.fileList, s.Erased())
	}
	var list []*segmentFile
	for _, info := range source.Ranges() {
		list = append(list, placeholder(info))
		r.last.Store(uint64(info.Last))
	}
	r.segments.Store(&list)
	return r, nil
}

// Err returns the first error of a Reader's Source. The results of all methods are incomplete from then on.
func (r *Reader) Err() error {
	if r.fetched == nil || r.fetched.failure.Load() == nil {
		return nil
	}
	return *r.fetched.failure.Load()
}

func placeholder(info SegmentInfo) *segmentFile {
	s := &segmentFile{
		path: info.Path, base: info.Base, epoch: info.Epoch, size: info.Size,
		continues: info.Continues, messagesOnly: info.MessagesOnly, reusedIDs: info.ReusedIDs, complete: info.Complete,
	}
	if info.Old {
		s.old = &oldFile{head: segment.OldFooter{RawBytes: info.Bytes}}
	}
	summary := segment.Summary{Last: info.Last, End: info.End, MinTime: info.MinTime.UnixMilli(), MaxTime: info.MaxTime.UnixMilli()}
	s.adoptFooter(places{footer: &segment.Footer{Summary: summary}})
	return s
}

// call runs an operation on the source, unless an earlier one has failed.
func (f *sourceFiles) call(operation func() error) error {
	f.reader.mu.Lock()
	defer f.reader.mu.Unlock()
	if f.reader.mu.closed {
		return os.ErrClosed
	}
	err := f.reader.Err()
	if err != nil {
		return err
	}
	if err = operation(); err != nil {
		f.failure.Store(&err)
	}
	return err
}

// load puts the file that has a record into the list.
func (f *sourceFiles) load(lsn segment.LSN) error {
	return f.call(func() error {
		old := f.reader.find(lsn)
		if old.mapping != nil {
			return nil
		}
		fetched, err := f.source.Fetch(lsn)
		if err != nil {
			return err
		}
		f.makeRoom(lsn, int64(fetched.size()))
		s, err := fetched.open(&f.reader.fileList, old)
		if err != nil { // not wrapped, because a cursor skips the errors that it knows
			return fmt.Errorf("%s: %s", fetched.Path, err.Error())
		}
		f.replace(s)
		at, _ := slices.BinarySearchFunc(f.held, s, func(a, b *segmentFile) int { return int(a.base) - int(b.base) })
		f.held = slices.Insert(f.held, at, s)
		return nil
	})
}

// makeRoom drops the files that are furthest from a record. That suits a read in either direction.
func (f *sourceFiles) makeRoom(lsn segment.LSN, size int64) {
	for _, s := range f.held {
		size += s.size
	}
	for len(f.held) > 1 && (size > f.keepBytes || len(f.held) >= maxFetchedFiles) {
		i := len(f.held) - 1
		if int64(lsn)-int64(f.held[0].lastLSN()) > int64(f.held[i].base)-int64(lsn) {
			i = 0
		}
		s := f.held[i]
		f.held, size = slices.Delete(f.held, i, i+1), size-s.size
		f.replace(placeholder(s.info()))
		f.reader.cache.forget(s)
		s.mapping.Close()
	}
}

// replace gives a file its range in the list. Placeholders keep their records outside that range.
func (f *sourceFiles) replace(s *segmentFile) {
	list := f.reader.list()
	from, to := indexOf(list, s.base), indexOf(list, s.lastLSN())
	with := []*segmentFile{s}
	if before := list[from].info(); before.Base < s.base {
		before.MaxTime = time.UnixMilli(s.minTime.Load())
		with = slices.Insert(with, 0, placeholder(before.part(before.Base, s.base-1)))
	}
	if after := list[to].info(); after.Last > s.lastLSN() {
		after.MinTime, after.Continues = time.UnixMilli(s.maxTime.Load()), false
		with = append(with, placeholder(after.part(s.lastLSN()+1, after.Last)))
	}
	list = slices.Concat(list[:from], with, list[to+1:])
	f.reader.segments.Store(&list)
}

// part describes some of a placeholder's records.
func (i SegmentInfo) part(first, last segment.LSN) SegmentInfo {
	i.End = int64(float64(i.End) * float64(last+1-first) / float64(i.Last+1-i.Base))
	i.Base, i.Last, i.Size = first, last, i.End
	return i
}

// findTime is Find. After an error it returns Last+1.
func (f *sourceFiles) findTime(ms int64) segment.LSN {
	var lsn segment.LSN
	err := f.call(func() (err error) { lsn, err = f.source.Before(time.UnixMilli(ms)); return err })
	view, last := View{files: &f.reader.fileList}, f.reader.Last()
	defer view.Release()
	for err == nil && lsn <= last {
		view.Release()
		var s *segmentFile
		if s, err = view.at(lsn); err != nil {
			break
		}
		if found, ok, _ := s.findTime(ms, last); ok && found <= s.lastLSN() { // memory has no unreadable pages
			return max(found, s.base)
		}
		lsn = s.lastLSN() + 1
	}
	return last + 1
}

// backward is SegmentsBackward. It fetches each file to learn where that begins.
func (f *sourceFiles) backward(lsn segment.LSN, yield func(SegmentInfo) bool) {
	first := f.reader.First()
	for lsn = min(max(lsn, first), f.reader.Last()); lsn >= first && f.load(lsn) == nil; {
		info := f.reader.find(lsn).info()
		if !yield(info) {
			return
		}
		lsn = info.Base - 1
	}
}

// close releases the files. The caller holds the Reader's lock.
func (f *sourceFiles) close() {
	for _, s := range f.held {
		s.mapping.Close()
	}
	f.held = nil
}
