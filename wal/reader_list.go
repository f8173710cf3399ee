package wal

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// listings bounds how often a directory is listed until the result is consistent. Names change while they are read: a file may seem
// to be missing that another has replaced already, and a listed file may be gone before it is opened.
const listings = 50

// listLocked lists the files of the log again. Those that are known and have not changed are not read again.
func (r *Reader) listLocked() error {
	var before []namedFile
	var faults []Fault
	first := r.First()
	for try := 1; ; try++ {
		files, _, err := logFiles(r.dir)
		if err != nil {
			return err
		}
		v, end, fresh := r.surveyLocked(files)
		same, risen := slices.Equal(files, before) && try > 1, try == 1 && len(r.list()) == 0 || end.recovery.First > first
		fallen := end.recovery.Last < r.Last()
		same = same && slices.Equal(v.faults, faults)
		before, first, faults = files, end.recovery.First, v.faults
		switch {
		case try == listings: // the result is used as it is; the next Refresh lists again
		case !r.stillNamedLocked(fresh) || v.vanished:
			continue // a file was removed while it was read: the result is worthless
		case !same && (risen || fallen || !end.whole() || len(v.faults) > 0):
			// A fault must show twice: a batch may have been half written while its file was read.
			continue
		}
		r.mu.faults = v.faults
		return r.adoptLocked(end)
	}
}

// whole reports whether nothing is missing between the files.
func (e *logEnd) whole() bool {
	for i := 1; i < len(e.kept); i++ {
		last, ok := e.kept[i-1].lastLSN()
		if !ok {
			last = e.kept[i-1].scan.Last
		}
		if e.kept[i].base != last+1 {
			return false
		}
	}
	return len(e.beyond) == 0
}

// surveyLocked opens new files, releases those that are gone, and finds the end of the log.
func (r *Reader) surveyLocked(files []namedFile) (v *survey, end logEnd, fresh []*candidate) {
	v = &survey{heads: r.heads, decoder: r.cache.decoder}
	named := map[string]bool{}
	var unknown []namedFile
	for _, file := range files {
		named[file.path] = true
		f := r.mu.known[file.path]
		// Only the name of a sealed segment with records is never used by another file.
		if f != nil && (f.unused || (f.old != nil || f.footer == nil || f.footer.Count() == 0) && f.replaced()) {
			r.dropLocked(file.path)
			f = nil
		}
		if f == nil {
			unknown = append(unknown, file)
		}
	}
	for path := range r.mu.known {
		if !named[path] {
			r.dropLocked(path)
		}
	}
	r.settleLocked()
	fresh = v.open(unknown)
	for _, c := range fresh {
		r.mu.known[c.path] = &readFile{candidate: c}
	}
	r.rescanLocked()
	return v, v.end(r.dir, r.candidatesLocked()), fresh
}

// settleLocked reads the footers of files that had none when they were opened.
func (r *Reader) settleLocked() {
	r.extendLocked()
	for _, f := range r.mu.known {
		if f.file == nil || f.file.sealed() || f.footer != nil || f.torn != nil {
			continue
		}
		_ = f.file.guarded(func() error {
			if footer, err := segment.ParseFooter(f.mapping.Bytes(), f.header.Epoch); err == nil && footer.First == f.base {
				f.footer, f.scan = &footer, nil
			}
			return nil
		})
		f.mapOnDemand(readerMappings)
	}
	if t := r.mu.tail; t != nil && t.footer != nil {
		r.mu.tail = nil
	}
}

// rescanLocked discards the scan of a file without footer if it shows damage, or if the file does not end where the next begins: the
// file may have been written to since.
func (r *Reader) rescanLocked() {
	candidates := r.candidatesLocked()
	for i, c := range candidates {
		if c.scan == nil || c.torn != nil {
			continue
		}
		if i+1 < len(candidates) && candidates[i+1].base != c.scan.Last+1 || len(c.scan.Damages) > 0 {
			r.forgetLocked(r.mu.known[c.path])
			c.scan = nil
		}
	}
}

func (r *Reader) candidatesLocked() []*candidate {
	var candidates []*candidate
	for _, f := range r.mu.known {
		candidates = append(candidates, f.candidate)
	}
	sortByBase(candidates)
	return candidates
}

// stillNamedLocked reports whether files that were just read still have their names. It drops the others, which may have been
// overwritten while they were read.
func (r *Reader) stillNamedLocked(fresh []*candidate) bool {
	named := true
	for _, c := range fresh {
		if f := r.mu.known[c.path]; f != nil && f.replaced() {
			r.dropLocked(c.path)
			named = false
		}
	}
	return named
}

// adoptLocked replaces the list of files by what was found.
func (r *Reader) adoptLocked(end logEnd) error {
	var list []*segmentFile
	for _, c := range end.kept {
		f := r.mu.known[c.path]
		if f == nil {
			continue // removed meanwhile
		}
		if err := r.fileLocked(f); err != nil {
			return err
		}
		list = append(list, f.file)
	}
	r.mu.tail = nil
	newest := end.empty
	if newest == nil && len(end.kept) > 0 {
		newest = end.kept[len(end.kept)-1]
	}
	if newest != nil && newest.scan != nil && newest.torn == nil && r.mu.known[newest.path] != nil {
		f := r.mu.known[newest.path]
		if err := r.fileLocked(f); err != nil {
			return err
		}
		r.mu.tail = f
	}
	r.segments.Store(&list)
	r.last.Store(uint64(end.recovery.Last))
	r.releaseDroppedLocked()
	return nil
}

// fileLocked makes the segmentFile of a readFile, or updates it.
func (r *Reader) fileLocked(f *readFile) error {
	switch {
	case f.file != nil && f.footer != nil && !f.file.sealed():
		f.file.adoptFooter(places{footer: f.footer})
		return nil
	case f.file != nil && (f.scan == nil || f.scan.Last == f.file.lastLSN()):
		return nil
	}
	r.forgetLocked(f)
	s, err := r.take(f.candidate)
	if err != nil {
		return err
	}
	if f.old == nil && f.footer == nil {
		// Without a footer it may grow, or get one.
		grown := &places{offsets: segment.NewOffsets(f.size)}
		grown.offsets.AppendPlaces(f.scan.Places...)
		sets := slices.Clone(f.scan.Sets)
		s.places.Store(grown)
		s.sets.Store(&sets)
	}
	s.identity = f.identity
	f.file = s
	return nil
}

// forgetLocked releases the segmentFile of f, if it has one, once the list has changed.
func (r *Reader) forgetLocked(f *readFile) {
	if f.file == nil {
		return
	}
	if r.mu.tail == f {
		r.mu.tail = nil
	}
	r.cache.forget(f.file)
	r.mu.dropped = append(r.mu.dropped, f.file.mapping)
	f.file = nil
}

// dropLocked forgets a file of the directory.
func (r *Reader) dropLocked(path string) {
	f := r.mu.known[path]
	if f == nil {
		return
	}
	r.forgetLocked(f)
	if f.mapping != nil {
		f.unpin()
		r.mu.dropped = append(r.mu.dropped, f.mapping)
	}
	delete(r.mu.known, path)
}

// releaseDroppedLocked closes the mappings of files that have left the list. A view that can no longer lease a file looks for the
// record in the new list.
func (r *Reader) releaseDroppedLocked() {
	for _, m := range r.mu.dropped {
		m.Close()
	}
	r.tryReleaseRead() // or the list of read files would keep them
	r.mu.dropped = nil
}

// refreshFor lists the directory again after a file turned out to be removed, or with nil, to be missing. It returns false for a Log,
// whose files have no other writer, and after an error.
func (f *fileList) refreshFor(gone *segmentFile) bool {
	r := f.reader
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if gone != nil {
		if !r.has(gone) {
			return !r.mu.closed // another caller has refreshed already
		}
		r.dropLocked(gone.path)
	}
	r.mu.listed = time.Time{}
	return r.refreshLocked() == nil
}
