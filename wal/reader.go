package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// Reader reads a log directory that another process may be writing to. It takes no lock and changes nothing. It shows all batches
// that are complete at the moment, also those that are not synced yet: a power cut may take them back, and no client has got a
// confirm for them.
//
// The other process may retire, replace and reuse files while they are mapped here. So a record is copied first, and the copy counts
// if its number and checksum fit. If they do not, the Reader checks the file's name, which the other process removes before it
// overwrites anything. If the name is gone, the Reader looks for the file that has the records now.
//
// Its methods may be called by any goroutine; a Cursor has one user at a time.
type Reader struct {
	fileList
	dir   string
	heads *Heads // may be nil

	mu struct { // orders refreshes; held while files are opened and scanned
		sync.Mutex
		closed bool
		known  map[string]*readFile // by path
		tail   *readFile            // the newest file, which may grow; nil = none does
		listed time.Time            // modification time of the directory when it was listed; zero = list it again
		faults []Fault              // of the last listing
		hidden []segment.LSN        // the erasures that are applied
		// Mappings to close once the list has changed.
		dropped []*segment.Mapping
	}
	passed struct { // a leaf
		sync.Mutex
		faults []Fault // that cursors came upon
	}
}

// readFile is a file that a Reader has opened.
type readFile struct {
	*candidate
	file *segmentFile // nil = not part of the log, or empty as yet
}

// OpenReader opens the log in dir for reading. Faults lists the damage; an error means that the directory cannot be read.
func OpenReader(dir string) (*Reader, error) { return (*Heads)(nil).OpenReader(dir) }

// OpenReader is like [OpenReader], but does not read the headers and footers that h knows.
func (h *Heads) OpenReader(dir string) (*Reader, error) {
	r, err := newReader(dir, h)
	if err != nil {
		return nil, err
	}
	if err := r.Refresh(); err != nil {
		_ = r.Close()
		return nil, err
	}
	return r, nil
}

func newReader(dir string, heads *Heads) (_ *Reader, err error) {
	r := &Reader{dir: dir, heads: heads}
	r.reader, r.logger, r.retiring = r, slog.New(slog.DiscardHandler), make(longLock, 1)
	if r.cache, err = newBlockCache(); err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	r.segments.Store(&[]*segmentFile{})
	r.mu.known = map[string]*readFile{}
	return r, nil
}

// Files describes the files of the log, oldest first. One that holds no record yet is not among them.
func (r *Reader) Files() []SegmentInfo { return r.infos() }

// Faults lists the damage that shows without reading the whole log, and the damage that cursors have found.
func (r *Reader) Faults() []Fault {
	r.mu.Lock()
	faults := slices.Clone(r.mu.faults)
	r.mu.Unlock()
	r.passed.Lock()
	defer r.passed.Unlock()
	return append(faults, r.passed.faults...)
}

// Close releases all files. Open cursors keep the records that they hold until they are closed, and find no more.
func (r *Reader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.closed {
		return nil
	}
	r.mu.closed = true
	r.segments.Store(&[]*segmentFile{})
	for path := range r.mu.known {
		r.dropLocked(path)
	}
	if r.fetched != nil {
		r.fetched.close()
	}
	r.mu.tail = nil
	r.releaseDroppedLocked()
	return nil
}

// Refresh takes in what has changed: appended batches, new and removed files. Without changes it costs two stats and a look at the
// end of the newest file.
func (r *Reader) Refresh() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.refreshLocked()
}

func (r *Reader) refreshLocked() error {
	if r.mu.closed {
		return fmt.Errorf("read log %s: %w", r.dir, os.ErrClosed)
	}
	if r.fetched != nil {
		return nil
	}
	info, err := os.Stat(r.dir)
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if info.ModTime().Equal(r.mu.listed) && !r.mu.tail.replaced() {
		r.extendLocked()
		return nil
	}
	marked, err := markedErasures(r.dir) // first, because a mark goes only after the files are replaced
	if err == nil {
		err = r.listLocked()
	}
	if err == nil {
		err = r.hideLocked(marked)
	}
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	r.mu.listed = time.Time{}
	if time.Since(info.ModTime()) > settled {
		r.mu.listed = info.ModTime()
	}
	return nil
}

// settled is the age from which the directory's modification time can be trusted: file systems take it from a clock that moves only
// a few hundred times a second, so two changes may have the same time.
const settled = 100 * time.Millisecond

// replaced reports whether another file, or one of another size, has the file's name. Sealing cuts a file to size.
func (f *readFile) replaced() bool {
	if f == nil {
		return false
	}
	now, err := os.Stat(f.path)
	return err != nil || !os.SameFile(now, f.identity) || now.Size() != f.size
}

// passedOver notes records that a cursor has skipped.
func (r *Reader) passedOver(s *segmentFile, from, to segment.LSN, cause error) {
	f := Fault{Path: r.dir, LSN: from, Reason: cause.Error()}
	if s != nil {
		f.Path = s.path
	}
	if c, ok := errors.AsType[*segment.CorruptError](cause); ok {
		f.Offset, f.Reason = c.Offset, c.Reason
	}
	if to > from {
		f.Reason = fmt.Sprintf("records %d to %d skipped: %s", from, to, f.Reason)
	}
	r.passed.Lock()
	defer r.passed.Unlock()
	if len(r.passed.faults) < maxPassedFaults && !slices.Contains(r.passed.faults, f) {
		r.passed.faults = append(r.passed.faults, f)
	}
}

// maxPassedFaults bounds the faults kept from cursors.
const maxPassedFaults = 1000

// extendLocked takes in the batches that were appended to the newest file.
func (r *Reader) extendLocked() {
	f := r.mu.tail
	if f == nil {
		return
	}
	s := f.file
	before := s.lastLSN()
	// If this fails, the next call tries again, or the file has another size by then.
	_ = s.guarded(func() error { s.extend(); return nil })
	if s.lastLSN() == before {
		return
	}
	f.scan.Last, f.scan.End = s.lastLSN(), s.end.Load()
	f.scan.MinTime, f.scan.MaxTime = s.minTime.Load(), s.maxTime.Load()
	if list := r.list(); len(list) == 0 || list[len(list)-1] != s { // it was empty
		list = append(slices.Clone(list), s)
		r.segments.Store(&list)
	}
	r.last.Store(uint64(s.lastLSN()))
}

// extend takes in the complete batches behind the known end, up to the first incomplete one. Only one caller runs it at a time, and
// that holds a lease.
func (s *segmentFile) extend() {
	data, offsets := s.mapping.Bytes(), s.places.Load().offsets
	places := []uint32{}
	for at := int(s.end.Load()); ; {
		next := s.lastLSN() + 1
		batch, err := segment.ParseBatch(data, at, s.epoch)
		if err != nil || batch.First != next {
			return
		}
		places, sets := places[:0], *s.sets.Load()
		for place, record := range batch.Records() {
			if record.LSN() != next || !record.Valid() {
				return
			}
			if record.Kind() == segment.KindRouteSet {
				sets = append(sets, uint32(next-s.base)) // readers do not look beyond the length that they know
			}
			places = append(places, uint32(place>>3))
			next++
		}
		if next != batch.Last()+1 {
			return
		}
		offsets.AppendPlaces(places...)
		s.sets.Store(&sets)
		at += batch.Length
		s.end.Store(int64(at))
		if batch.First == s.base {
			s.minTime.Store(batch.Time)
		}
		s.maxTime.Store(batch.Time)
		s.last.Store(uint64(batch.Last()))
	}
}
