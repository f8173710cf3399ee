package store

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Carryover passes a data folder from a store that closes to the next one that opens it. Clients wait while a cluster's node changes
// its role, and a full close and open take over a dozen more syncs. A follower that is about to lead also passes on its state: see
// [Store.CloseToLead]. Otherwise the next store recovers the state as usual.
//
// In between the folder stays locked, and only [wal.Cut] may change it. The zero value is empty. One goroutine may use it at a time.
type Carryover struct {
	lock  *filelock.Lock
	index *index.Store
	log   *wal.CleanClose            // may be nil
	notes map[segment.LSN]*fileNotes // or each change of role would measure and sample all files again

	followed *followed // may be nil
}

// Carrier is a group.Cluster whose stores use a Carryover.
type Carrier interface {
	Carryover() *Carryover
}

// Release closes the index and unlocks the folder, unless c is empty. An error of the index is only logged, since the log has everything.
func (c *Carryover) Release(logger *slog.Logger) error {
	held := c.take()
	if held.lock == nil {
		return nil
	}
	if err := held.index.Close(); err != nil {
		logger.Warn("index not closed cleanly", "error", err)
	}
	return held.lock.Close()
}

func (c *Carryover) take() (held Carryover) {
	held, *c = *c, Carryover{}
	return held
}

// takeCarryover takes over from the previous store, and reports whether that has left anything.
func (s *Store) takeCarryover() bool {
	carrier, ok := s.cfg.Term.Cluster().(Carrier)
	if !ok {
		return false
	}
	c := carrier.Carryover()
	if c.followed != nil && c.followed.state != s.State { // the index.Store belongs to that state
		if err := c.Release(s.cfg.Logger); err != nil {
			s.cfg.Logger.Warn("data folder not unlocked cleanly", "error", err)
		}
	}
	held := c.take()
	s.lock, s.Index, s.cfg.Log.After, s.followed = held.lock, held.index, held.log, held.followed
	if held.notes != nil {
		s.Compactor.notes = held.notes
	}
	return held.lock != nil
}

// leaveCarryover leaves the lock and a sound index to the next store, with f unless that is nil, and reports whether it did. The log must
// be closed.
func (s *Store) leaveCarryover(f *followed) bool {
	carrier, ok := s.cfg.Term.Cluster().(Carrier)
	if !ok || s.Log == nil || s.Index == nil || s.IndexFolder.isDamaged() {
		return false
	}
	if _, err := os.Stat(index.RebuildMarker(s.cfg.indexDir())); !errors.Is(err, fs.ErrNotExist) { // a rebuild is unfinished
		return false
	}
	var next *index.Store
	if f == nil {
		next = s.Index.Reopen()
	} else if s.Index.Sound() {
		next = s.Index
	}
	if next == nil {
		return false
	}
	*carrier.Carryover() = Carryover{lock: s.lock, index: next, log: s.Log.CleanClose(), notes: s.Compactor.notes, followed: f}
	return true
}
