package wal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// survey reads the files of a log as Open does, but without a lock, and reports faults where Open would fail. Verify and Reader use it.
type survey struct {
	decoder    *segment.OldDecoder
	heads      *Heads // may be nil
	faults     []Fault
	superseded []string // files that an old-generation file replaces
	vanished   bool     // a file was removed between listing and reading it
}

func (v *survey) fault(path string, offset int64, lsn segment.LSN, reason string) {
	v.faults = append(v.faults, Fault{Path: path, Offset: offset, LSN: lsn, Reason: reason})
}

// failed notes that a file could not be read.
func (v *survey) failed(path string, err error) {
	if errors.Is(err, os.ErrNotExist) {
		v.vanished = true
	} else {
		v.fault(path, 0, 0, err.Error())
	}
}

func quarantineReason(q Quarantine) string {
	if q.To < q.From {
		return q.Reason
	}
	return fmt.Sprintf("records %d to %d: %s", q.From, q.To, q.Reason)
}

// logFiles lists the segments and old-generation files of a directory, sorted by name. gone are those whose removal was interrupted.
func logFiles(dir string) (files, gone []namedFile, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, entry := range entries {
		f := namedFile{filepath.Join(dir, entry.Name()), parseName(entry.Name())}
		switch f.name.kind {
		case segmentKind, oldKind, retiredFile:
			files = append(files, f)
		}
	}
	return withoutRetired(files)
}

// withoutRetired separates the files of a log from those whose removal was interrupted. A .retired marker, which retireTogether makes,
// names the range of these files; markers come last in gone. Files are removed only when newer ones exist. So a marker without a
// newer file is an error: believing it would remove all that is left.
func withoutRetired(files []namedFile) (kept, gone []namedFile, err error) {
	var markers []namedFile
	for _, f := range files {
		if f.name.kind == retiredFile {
			markers = append(markers, f)
		}
	}
	for _, f := range files {
		switch {
		case f.name.kind == retiredFile:
		case slices.ContainsFunc(markers, func(m namedFile) bool { return m.name.base <= f.name.base && f.name.base <= m.name.last }):
			gone = append(gone, f)
		default:
			kept = append(kept, f)
		}
	}
	for _, m := range markers {
		if !slices.ContainsFunc(kept, func(f namedFile) bool { return f.name.base > m.name.last }) {
			return kept, gone, fmt.Errorf("%s says that records up to %d were deleted, but no file with later records exists: "+
				"restore the missing files of the log", m.path, m.name.last)
		}
	}
	return kept, append(gone, markers...), nil
}

// open opens files. It reports those that cannot be opened, and leaves out those that are gone since they were listed.
func (v *survey) open(files []namedFile) []*candidate {
	found, errs := v.heads.openFiles(files, anyShard, v.decoder, readerMappings)
	var candidates []*candidate
	for i, c := range found {
		if err := errs[i]; err != nil {
			v.failed(files[i].path, err)
			continue
		}
		candidates = append(candidates, c)
	}
	sortByBase(candidates)
	return candidates
}

// readable calls read with each file. It reports files where that fails on an unreadable page, and returns the others.
func (v *survey) readable(candidates []*candidate, read func(*candidate)) (rest []*candidate) {
	for _, c := range candidates {
		if err := c.use(read); errors.Is(err, os.ErrNotExist) {
			v.vanished = true // it is kept, or its records would seem to be missing
		} else if err != nil {
			v.fault(c.path, 0, 0, err.Error())
			continue
		}
		rest = append(rest, c)
	}
	return rest
}

// readPages reads a byte of each page of a file that has to be scanned. So an unreadable page is found before the end of the log is
// searched, and counts as a fault of this file alone.
func (c *candidate) readPages() {
	if c.mapping == nil || c.old == nil && c.footer != nil {
		return
	}
	sum := byte(0)
	for at := 0; at < len(c.mapping.Bytes()); at += os.Getpagesize() {
		sum ^= c.mapping.Bytes()[at]
	}
	runtime.KeepAlive(sum)
}

// end finds the files of the log, sorted by base, and where the log ends. It reports all faults that show on the way. If the files do
// not fit together, those before the contradiction count.
func (v *survey) end(dir string, candidates []*candidate) (end logEnd) {
	for _, c := range candidates {
		if c.fault == nil && candidates[0].fault == nil && c.header.Shard != candidates[0].header.Shard {
			v.fault(c.path, 0, 0, fmt.Sprintf("shard %d among segments of shard %d", c.header.Shard, candidates[0].header.Shard))
		}
	}
	find := func() error {
		kept, err := v.resolveOverlaps(candidates)
		if err != nil {
			return err
		}
		checkNewestFooter(kept)
		scanUnsealed(kept)
		end, err = findEnd(kept)
		return err
	}
	err := guarded(mappingsOf(candidates), find)
	if errors.Is(err, ErrUnreadable) {
		candidates = v.readable(candidates, (*candidate).readPages)
		err = guarded(mappingsOf(candidates), find)
	}
	if err != nil {
		v.fault(dir, 0, 0, err.Error())
	}
	for i, q := range end.recovery.Quarantined {
		v.faults = append(v.faults, Fault{Path: q.Path, Offset: q.Offset, Reason: quarantineReason(q), gap: slices.Contains(end.recovery.Missing, i)})
	}
	return end
}

// resolveOverlaps returns the files that count when several hold the same records, and reports the others.
func (v *survey) resolveOverlaps(candidates []*candidate) ([]*candidate, error) {
	g, err := resolveOverlaps(candidates, v.decoder)
	if err != nil {
		return nil, err
	}
	for _, c := range g.superseded {
		v.superseded = append(v.superseded, c.path)
	}
	for _, c := range g.aside {
		reason := "superseded in part by a damaged old-generation file"
		if c.old != nil {
			reason = "damaged; the files that it replaced still exist and are used"
		}
		v.fault(c.path, 0, 0, reason)
	}
	return g.kept, nil
}

func releaseAll(candidates []*candidate) {
	for _, c := range candidates {
		if c.mapping != nil {
			c.unpin()
			c.mapping.Close()
		}
	}
}
