package index

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
)

// errReplaced detaches the disk of a database that was replaced.
var errReplaced = errors.New("index: replaced by a reopened view")

// Resume reopens the view after a failed write, so that it takes checkpoints again. It does nothing if no write has failed. The folder has
// the last checkpoint or a later one, and the next checkpoint stores the missing changes. Until Resume succeeds, reads use the old
// database. An error that matches ErrCorrupt means that the folder is damaged. After any other error, retry after a pause.
func (s *Store) Resume() error {
	s.commit.Lock()
	defer s.commit.Unlock()
	cause := s.disk.failure()
	if cause == nil {
		return nil
	}
	if err := s.replaceLocked(); err != nil {
		return fmt.Errorf("index: a write failed (%w), and the index cannot be reopened: %w", cause, err)
	}
	return nil
}

// replaceLocked opens the folder a second time. If that database is complete, it replaces the first.
func (s *Store) replaceLocked() error {
	if s.open.closed {
		return ErrClosed
	}
	if _, err := s.cfg.FS.Stat(s.cfg.Dir); errors.Is(err, fs.ErrNotExist) {
		return corruptf("%s is missing", s.cfg.Dir)
	}
	// This also checks for disk space: an attempt without any would leave useless files behind.
	if err := s.reserve.restock(); err != nil {
		return err
	}
	if s.neverCommitted {
		if err := s.clear(); err != nil {
			return err
		}
	}
	next := &Store{disk: newDisk(s.cfg.FS, s.cfg.Dir, s.reserve)}
	next.disk.holdRemovals()
	db, fresh, err := openPebble(s.cfg, next.disk)
	if err != nil {
		return err
	}
	next.db = db
	if err := s.checkReplacement(next, fresh); err != nil {
		s.closeReplaced(next.db, next.disk)
		return err
	}
	s.open.Lock()
	old, oldDisk := s.db, s.disk
	s.db, s.disk = next.db, next.disk
	s.open.Unlock()
	s.closeReplaced(old, oldDisk)
	next.disk.releaseRemovals()
	return nil
}

// clear removes the files of a view whose creation has failed. Nothing was ever stored in it.
func (s *Store) clear() error {
	names, err := s.cfg.FS.List(s.cfg.Dir)
	for _, name := range names {
		if name != lockName && !strings.HasPrefix(name, sparePrefix) {
			err = errors.Join(err, s.cfg.FS.Remove(s.cfg.FS.PathJoin(s.cfg.Dir, name)))
		}
	}
	return err
}

// checkReplacement checks that a reopened view can replace this one.
func (s *Store) checkReplacement(next *Store, fresh bool) error {
	if err := next.readHeader(s.cfg.Dir, fresh); err != nil {
		return err
	}
	if next.Mark() < s.Mark() {
		return corruptf("%s has checkpoints up to record %d, not %d as was stored", s.cfg.Dir, next.Mark(), s.Mark())
	}
	return next.disk.failure()
}

// closeReplaced closes a database that was replaced, in a goroutine of its own.
func (s *Store) closeReplaced(db io.Closer, d *disk) {
	d.detach(errReplaced)
	s.closing.Go(func() {
		if err := d.close(db); err != nil {
			s.cfg.Logger.Debug("index: replaced view not closed cleanly", "error", err)
		}
	})
}
