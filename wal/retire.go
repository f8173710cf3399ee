package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Retire removes the oldest segments whose records all lie below floor. It never removes one in the middle, one without a footer,
// or the newest. If the log has topology snapshots, the oldest remaining file begins with one, or is a compacted file that needs none.
// Files before it go only together.
//
// The files become spares, or are deleted if a reader holds a lease. Readers keep what they hold. While the log is held (Hold)
// nothing is removed.
func (l *Log) Retire(floor segment.LSN) (err error) {
	defer func() { err = errors.Join(err, l.spares.deleteSurplus()) }() // it rests, so it must not hold retiring
	floor = l.retireFloor(floor)
	l.retiring.Lock()
	defer l.retiring.Unlock()
	files := l.retirable(floor)
	if err := l.announceRetiring(len(files)); err != nil {
		return fmt.Errorf("retire: %w", err)
	}
	if slices.ContainsFunc(files, func(s *segmentFile) bool { return s.continues }) {
		return l.retireTogether(files)
	}
	for _, s := range files {
		if err := l.retire(s); err != nil {
			return fmt.Errorf("retire %s: %w", s.path, err)
		}
	}
	return nil
}

// CanRetire reports whether Retire would remove a file. It does not wait, and returns false while files are being removed.
func (l *Log) CanRetire(floor segment.LSN) bool {
	if floor = l.retireFloor(floor); !l.retiring.TryLock() {
		return false
	}
	defer l.retiring.Unlock()
	return len(l.retirable(floor)) > 0
}

// retireFloor lowers a cluster member's floor to keep the records that followers need, and a topology snapshot before any cut.
func (l *Log) retireFloor(floor segment.LSN) segment.LSN {
	if l.cfg.Member != nil {
		return min(floor, l.KeptFrom(), l.SnapshotLSN())
	}
	return floor
}

// retirable returns the files that Retire may remove. The caller holds l.retiring.
func (l *Log) retirable(floor segment.LSN) []*segmentFile {
	if l.held {
		return nil
	}
	list, n, snapshot := l.list(), 0, segment.LSN(0)
	if len(list) > 0 && list[0].lastLSN() < floor {
		snapshot = l.SnapshotLSN()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.stopped != nil { // the last write, a topology snapshot perhaps, may be incomplete
		return nil
	}
	for i, s := range list {
		if !s.continues && s.snapshotEnd <= l.Durable() || s.messagesOnly && s.base < snapshot { // else a crash could lose the only snapshot
			n = i
		}
		if s.lastLSN() >= floor || !s.sealed() {
			break
		}
	}
	return list[:n]
}

// retire removes one file. Until its name is gone the file stays part of the log.
func (l *Log) retire(s *segmentFile) error {
	var path string
	if err := l.dropOldest(1, func() (err error) { path, err = l.renameToSpare(s, s.path); return err }); err != nil {
		return err
	}
	l.spares.deleteLater(l.recycle(s, path))
	return nil
}

// retireTogether removes files of which some need the topology snapshot of the first: a crash must leave all of them or none. So
// the first one gets a name with the range of all of them, and keeps it until the others are gone. Open ignores files in such a
// range. After an error the next start finishes the work.
func (l *Log) retireTogether(files []*segmentFile) error {
	first, last := files[0], files[len(files)-1]
	marker := l.file(retiredName(first.base, last.lastLSN()))
	if err := l.dropOldest(len(files), func() error { return l.spares.rename(first.path, marker) }); err != nil {
		return fmt.Errorf("retire: %w", err)
	}
	err := l.disk.sync(l.dir)
	if err != nil {
		l.fail(err) // the disk may have either name
	}
	for _, s := range files[1:] {
		path := ""
		if err == nil {
			path, err = l.renameToSpare(s, s.path)
		}
		l.spares.deleteLater(l.recycle(s, path))
	}
	if err == nil {
		if err = l.disk.sync(l.dir); err != nil {
			l.fail(err)
		}
	}
	path := ""
	if err == nil {
		path, err = l.renameToSpare(first, marker)
	}
	l.spares.deleteLater(l.recycle(first, path))
	return err
}

// dropOldest takes the oldest files from the list, once rename has taken the first one's name. The caller holds l.retiring.
func (l *Log) dropOldest(n int, rename func() error) error {
	if first := l.list()[0]; l.lease(first) == nil { // a reader that finds it in the list could not map it without its name
		defer first.mapping.Release()
	}
	if err := rename(); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.list()[n:]
	l.segments.Store(&list)
	return nil
}

// discard removes a file that has left the list. replaced says that another file has its name already.
func (l *Log) discard(s *segmentFile, replaced bool) error {
	path, err := "", error(nil)
	if !replaced {
		path, err = l.renameToSpare(s, s.path)
	}
	if surplus := l.recycle(s, path); surplus != "" {
		return os.Remove(surplus)
	}
	return err
}

// renameToSpare renames a segment from its present name to that of a spare, and returns the new path. An old-generation file is
// deleted, and the path is empty.
func (l *Log) renameToSpare(s *segmentFile, from string) (path string, err error) {
	if s.old != nil {
		return "", os.Remove(from)
	}
	path = l.spares.nextName()
	if err := l.spares.rename(from, path); err != nil {
		return "", err
	}
	return path, nil
}

// recycle closes the mapping of a file that has left the list. The file at path, if there is one, becomes a spare. Otherwise its
// path is returned, and the caller must delete it.
func (l *Log) recycle(s *segmentFile, path string) (surplus string) {
	l.mu.Lock()
	err := l.direct.closeWindowsLocked(s) // they hold a lease too
	l.mu.Unlock()
	if err != nil {
		l.fail(err)
	}
	// Only a file that no reader can see any more may be overwritten.
	reuse := s.mapping.Close()
	if s.old != nil {
		l.cache.forget(s)
	}
	if path == "" || reuse && s.size == l.cfg.SegmentSize && l.spares.recycle(path) {
		return ""
	}
	return path
}
