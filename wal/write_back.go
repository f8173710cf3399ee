package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// A file that another program removes lives on in the log's mapping, if it has one. The log writes a copy under the same name,
// and goes on reading the mapping. So the file must not change after it is copied: it is sealed, or the log has ended.

const (
	sealPoll    = 10 * time.Millisecond
	sealTimeout = time.Minute // on a full disk the footer may never fit
)

// WriteBack restores the files that another program has removed from a started log. If it cannot, the log stops. It does nothing in a
// replica, which fetches such files from the others. It may begin a segment, so the caller must hold no lock that forbids an append.
func (l *Log) WriteBack() {
	if l.isReplica() {
		return
	}
	for _, s := range l.list() {
		if !s.removed() || !l.stillHas(s) {
			continue
		}
		if err := l.sealAndWriteBack(s); err != nil {
			if !errors.Is(err, ErrClosed) {
				l.fail(s.notWrittenBack(err))
			}
			return // Close tries again
		}
	}
}

func (l *Log) isReplica() bool { return l.cfg.Member != nil || l.cfg.Follows }

func (s *segmentFile) removed() bool {
	_, err := os.Stat(s.path)
	return errors.Is(err, fs.ErrNotExist)
}

func (s *segmentFile) notWrittenBack(cause error) error {
	return fmt.Errorf("%s was removed and cannot be written back: %w", s.path, cause)
}

func (l *Log) sealAndWriteBack(s *segmentFile) error {
	for began := time.Now(); !s.sealed() && l.stillHas(s); time.Sleep(sealPoll) {
		if err := l.rotateFrom(s); err != nil {
			return err
		}
		if time.Since(began) > sealTimeout {
			return errors.New("timed out waiting for its footer")
		}
	}
	l.retiring.Lock()
	defer l.retiring.Unlock()
	if !l.has(s) || !s.removed() {
		return nil
	}
	l.mu.Lock()
	err := l.direct.closeWindowsLocked(s) // they show stale bytes after the last batch
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return l.writeCopy(s, s.size)
}

// rotateFrom tries to begin a new segment if s is the active one. It fails if the log has ended.
func (l *Log) rotateFrom(s *segmentFile) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.mu.stopped != nil:
		return l.mu.stopped
	case l.mu.closed || l.mu.active == nil:
		return ErrClosed
	case l.mu.active != s:
		return nil
	}
	if err := l.snapshots.writeLocked(true); err != nil {
		return err
	}
	defer l.SyncSoon()
	return l.rotateLocked(nil)
}

// writeBackAtClose is the last chance for removed files, so it also runs after a failure. The goroutines have ended.
func (l *Log) writeBackAtClose() (err error) {
	l.retiring.Lock()
	defer l.retiring.Unlock()
	if l.isReplica() || !slices.ContainsFunc(l.list(), (*segmentFile).removed) {
		return nil
	}
	if err := os.Mkdir(l.cfg.Dir, 0o750); errors.Is(err, fs.ErrNotExist) {
		l.logger.Error("the data folder was removed or renamed while the log was open", "log", l.cfg.Dir)
		return nil
	}
	for _, s := range l.list() {
		if !s.removed() {
			continue
		}
		size := s.size
		if !s.sealed() {
			size = s.end.Load()
		} else if s == l.mu.active { // sealAll has cut it
			size = s.end.Load() + segment.FooterSize(int(s.lastLSN()+1-s.base), s.setCount())
		}
		if cause := l.writeCopy(s, size); cause != nil {
			err = errors.Join(err, s.notWrittenBack(cause))
		}
	}
	return errors.Join(err, syncDir(l.cfg.Dir), syncDir(filepath.Dir(l.cfg.Dir))) // the directory may be new
}

// writeCopy writes the first size bytes of a mapping to its file's path. The copy has the name of a spare until it is synced, so a crash
// leaves no partial file in the log. The caller holds l.retiring.
func (l *Log) writeCopy(s *segmentFile, size int64) error {
	if err := l.lease(s); err != nil {
		return err
	}
	defer s.mapping.Release()
	temporary := l.spares.nextName()
	file, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	defer l.markRead(s)
	for again := true; again; again = noSpace(err) && l.spares.deleteOne() {
		err = s.guarded(func() error { return l.disk.writeFull(file, s.mapping.Bytes()[:size], 0) })
	}
	if err == nil {
		err = l.disk.sync(file)
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = l.spares.rename(temporary, s.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(temporary))
	}
	l.logger.Warn("a log file was removed by another program, and has been written back", "file", s.path)
	return l.disk.sync(l.dir)
}
