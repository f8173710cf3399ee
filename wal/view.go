package wal

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// View is one goroutine's access to records. It holds a lease on every segment that it gave a record
// of, until Release; records are borrowed until then.
type View struct {
	files     *fileList
	log       *Log         // whose records just appended are not checked; nil = another process writes
	current   *segmentFile // of the record given last; holds a lease
	held      []*segmentFile
	pinned    int  // the first files of held; see Pin
	sawErased bool // a record in a file still had an erased message

	prefetcher
	preloader
	fetcher
	copier
	sender
	oldView

	copied []byte // the record given last, of a file that another process may use again at any time
}

// NewView returns a view; it costs nothing until it is used.
func (l *Log) NewView() *View { return &View{files: &l.fileList, log: l} }

// Record returns a record. Errors match ErrGone (removed by Retire or Compact), ErrNotWritten, or
// segment.ErrCorrupt. The record lacks its erased messages, even if the file still has them.
func (v *View) Record(lsn segment.LSN) (record segment.Record, err error) {
	s, err := v.at(lsn)
	if err != nil {
		return nil, err
	}
	if s.old != nil {
		record, err = v.oldRecord(s, lsn)
	} else {
		record, err = s.record(lsn, v)
	}
	if erased := v.files.erased.Load(); erased != nil && err == nil {
		return v.withoutErased(erased, record), nil
	}
	return record, err
}

// at returns the file of lsn, on which the view then holds a lease.
func (v *View) at(lsn segment.LSN) (*segmentFile, error) {
	if s := v.current; s != nil && lsn >= s.base && lsn <= s.lastLSN() {
		return s, nil
	}
	return v.enter(lsn)
}

// Release gives all leases back. Records that the view gave are invalid from then on.
func (v *View) Release() {
	v.pinned, v.preloader = 0, preloader{}
	v.ReleaseUnpinned()
	v.releaseBlocks()
	v.releaseCopies()
	if len(v.spaces) > 0 {
		v.releaseFetched()
	}
}

// Pin keeps the record given last valid through ReleaseUnpinned, until Release.
func (v *View) Pin() {
	if i := slices.Index(v.held, v.current); i >= v.pinned {
		v.held[i], v.held[v.pinned] = v.held[v.pinned], v.current
		v.pinned++
	}
}

// PinnedFiles returns the number of files with pinned records.
func (v *View) PinnedFiles() int { return v.pinned }

// ReleaseUnpinned is Release for the records that are not pinned. Call it before a wait that a client controls: a leased file keeps its
// disk space even after compaction has deleted it.
func (v *View) ReleaseUnpinned() {
	for _, s := range v.held[v.pinned:] {
		if s.coldFor.Load() > 0 && v.log != nil && !v.inOrder {
			v.log.Sharing.device.NoteRead()
		}
		v.files.markRead(s)
		s.mapping.Release()
	}
	clear(v.held[v.pinned:])
	v.held, v.current, v.loaded = v.held[:v.pinned], nil, pageRange{}
}

// enter makes the segment of lsn the current one.
func (v *View) enter(lsn segment.LSN) (*segmentFile, error) {
	for _, s := range v.held {
		if lsn >= s.base && lsn <= s.lastLSN() {
			v.current = s
			return s, nil
		}
	}
	if lsn > v.files.Last() {
		return nil, fmt.Errorf("record %d: %w (last is %d)", lsn, ErrNotWritten, v.files.Last())
	}
	for {
		s := v.files.find(lsn)
		switch {
		case s == nil:
			return nil, fmt.Errorf("record %d: %w (first is %d)", lsn, ErrGone, v.files.First())
		case lsn > s.lastLSN():
			return nil, s.damaged(lsn, 0, "segment that held the record is missing")
		case s.mapping == nil: // a placeholder
			if err := v.files.fetched.load(lsn); err != nil {
				return nil, err
			}
			continue
		}
		if err := v.files.lease(s); errors.Is(err, ErrGone) {
			continue // the list has changed
		} else if err != nil {
			return nil, fmt.Errorf("record %d: %w", lsn, err)
		}
		if s.sealed() { // the readers of the newest file must not contend for this field
			s.lastRead.Store(uint64(lsn))
		}
		v.held = append(v.held, s)
		v.current = s
		return s, nil
	}
}

// LastRead returns the record at which a view last began to read the sealed file of lsn, or 0. It changes while a consumer moves through
// the file, but not when a monitor looks at the same message again.
func (l *Log) LastRead(lsn segment.LSN) segment.LSN {
	if s := l.find(lsn); s != nil {
		return segment.LSN(s.lastRead.Load())
	}
	return 0
}

// find returns the segment with the greatest base up to lsn, nil when lsn lies before all.
func (f *fileList) find(lsn segment.LSN) *segmentFile {
	list := f.list()
	i := sort.Search(len(list), func(i int) bool { return list[i].base > lsn })
	if i == 0 {
		return nil
	}
	return list[i-1]
}
