package index

// Reopen is like Close followed by Open, but passes the open database on to the new Store, which saves about ten syncs. Only Commit
// changes the database, so the new Store sees the last checkpoint and nothing else.
//
// Reopen does nothing and returns nil unless the store is [Store.Sound].
func (s *Store) Reopen() *Store {
	s.commit.Lock()
	defer s.commit.Unlock()
	if !s.soundLocked() {
		return nil
	}
	s.open.Lock()
	defer s.open.Unlock()
	if s.open.closed {
		return nil
	}
	s.open.closed = true
	s.closing.Wait()
	next := &Store{cfg: s.cfg, lock: s.lock, reserve: s.reserve, neverCommitted: s.neverCommitted, db: s.db, disk: s.disk}
	next.source.Store = next
	next.mark.Store(s.mark.Load())
	return next
}

// Sound reports whether the folder is known to match the database. After a failed write, damage or a deletion it is not.
func (s *Store) Sound() bool {
	s.commit.Lock()
	defer s.commit.Unlock()
	return s.soundLocked()
}

func (s *Store) soundLocked() bool {
	if s.folderMissing || s.formatMissing || s.disk.failure() != nil || s.Damage() != nil {
		return false
	}
	_, err := s.cfg.FS.Stat(s.cfg.FS.PathJoin(s.cfg.Dir, lockName))
	return err == nil
}
