package store

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A damaged index is rebuilt while clients are served. Its readable part is copied and the rest is replayed from the log: see
// [index.Rebuild] and replay_lost.go. Only queues with unreadable entries wait. A marker file makes the next start rebuild from the log
// alone, until the new index has its first checkpoint.

// indexRebuild is the progress of a rebuild.
type indexRebuild struct {
	begun    time.Time
	replaced bool                // the new index is in use, but some queues still lack entries
	lost     []index.LostEntries // entries that have to be restored from the log
	marked   bool                // the marker file has to be removed
}

const (
	copyBatch = 1024 // chunks collected before each copy

	// restoreBatch is the number of chunks, about four million messages, restored in memory before a checkpoint stores them. Each batch
	// reads the log once.
	restoreBatch = 1024
)

// rebuildIndex rebuilds the index if it is damaged. After an error the next call continues where it stopped.
func (c *Checkpointer) rebuildIndex() error {
	s, r := c.store, &c.rebuild
	if !s.indexDamaged.Load() {
		return nil
	}
	if !r.replaced {
		r.begun, r.marked = time.Now(), true
		lost, err := c.replaceIndex()
		if err != nil {
			return err
		}
		r.lost, r.replaced = lost, true
		s.cfg.Logger.Info("readable part of the index copied; the rest is read from the log", "rest", len(lost))
		c.topology.current = false
		clear(c.streams)
	}
	for len(r.lost) > 0 {
		some := min(len(r.lost), restoreBatch)
		left, err := s.restoreLost(r.lost[:some])
		r.lost = slices.Concat(left, r.lost[some:])
		if err == nil && len(r.lost) > 0 {
			err = c.Write()
		}
		if err != nil {
			return err
		}
	}
	s.Index.MarkRebuilt()
	s.Reread()
	r.replaced = false
	s.indexDamaged.Store(false)
	return nil
}

// replaceIndex replaces the index by a copy of its readable part, and returns the entries that could not be read.
func (c *Checkpointer) replaceIndex() ([]index.LostEntries, error) {
	s := c.store
	copied, err := s.Index.Rebuild(AsideName(s.cfg.indexDir(), "damaged"))
	if err != nil {
		return nil, err
	}
	for _, h := range s.Hosts() {
		if err := s.copyIndex(h, copied); err != nil {
			copied.Abandon()
			return nil, err
		}
	}
	return copied.Commit()
}

// copyIndex copies the stored chunks of a host's queues. It copies in parts, with the state lock released.
func (s *Store) copyIndex(h *state.Host, copied *index.Rebuild) error {
	for q := range h.QueuesInTurn {
		for level := range q.Levels() {
			copied.Queue(level)
		}
		if copied.Pending() < copyBatch {
			continue
		}
		h.UnlockQuiet()
		err := copied.Copy()
		if s.stopping() {
			err = ErrStopped
		}
		h.LockQueues()
		if err != nil {
			return err
		}
	}
	return copied.Copy()
}

// finishRebuild is called after each checkpoint. The first one of a rebuilt index completes it, so the marker file is removed.
func (c *Checkpointer) finishRebuild() {
	s, r := c.store, &c.rebuild
	if !r.marked || s.indexDamaged.Load() {
		return
	}
	r.marked = false
	if err := s.removeRebuildMarker(); err != nil {
		s.cfg.Logger.Warn("could not remove the index's damage marker; the next start rebuilds it again", "error", err)
	}
	s.cfg.Logger.Info("index rebuilt", "duration", time.Since(r.begun))
}

// restoreLost restores entries that the index has lost, from the log, and returns those that it could not restore.
func (s *Store) restoreLost(lost []index.LostEntries) ([]index.LostEntries, error) {
	const rounds = 10    // consumers may settle unreadable entries meanwhile, which needs another round
	defer s.Log.Hold()() // the log files must stay until they have been read
	for range rounds {
		waiting := make([]int, len(lost)) // settlements and requeues that wait for each part to become readable
		for i, l := range lost {
			withLevel(s.State, l, func(level *index.Queue) { waiting[i] = level.Postponed() })
		}
		if !s.cfg.Journal.Await(journalTimeout) || s.cfg.Journal.Err() != nil {
			return lost, errJournalBlocked // without all settlements in the log, acknowledged messages would come back
		}
		past, err := s.replayLost(lost)
		if err != nil {
			return lost, fmt.Errorf("restore lost index entries from the log: %w", err)
		}
		var again []index.LostEntries
		for i, l := range lost {
			items, known := itemsOf(past, l)
			var returned []index.Entry
			withLevel(past, l, func(level *index.Queue) { returned = slices.Collect(level.Returned(l.From, l.To)) })
			withLevel(s.State, l, func(level *index.Queue) {
				if !known || !level.Restore(l, items, waiting[i]) {
					again = append(again, l)
					return
				}
				for _, e := range returned {
					level.MergeReturns(e.LSN, e.LSN, queue.Returns(e.Returns).Merge)
				}
			})
		}
		if err := past.Index.Close(); err != nil {
			return again, err
		}
		if lost = again; len(lost) == 0 {
			return nil, nil
		}
	}
	return lost, fmt.Errorf("%d parts of the index could not be restored from the log yet", len(lost))
}

// withLevel calls fn with the level of the queue that has lost entries, under the lock of its host. Deleted queues are skipped.
func withLevel(st *state.State, l index.LostEntries, fn func(*index.Queue)) {
	for _, h := range st.Hosts() {
		h.LockQueues()
		if q := h.Queues.ByID[l.Queue]; q != nil {
			for level := range q.Levels() {
				if level.Level() == l.Level {
					fn(level)
				}
			}
		}
		h.UnlockQuiet()
	}
}

// Reread retries failed index reads. Call it after each check for alarms and no more often, because a read from a failing disk is slow and
// holds the state lock. A damaged index must be rebuilt first.
func (s *Store) Reread() {
	if !s.Index.TakeReadFailed() {
		return
	}
	for _, h := range s.Hosts() {
		h.LockQueues()
		for _, q := range h.Queues.ByID {
			err := q.Err()
			if err == nil {
				continue
			}
			q.Reread()
			if q.Err() != nil {
				s.MarkIndexDamaged(err)
			} else if !errors.Is(err, index.ErrCorrupt) {
				s.cfg.Logger.Warn("queue could not read its index", "queue", q.Name, "vhost", h.Name, "error", err)
			}
		}
		h.UnlockAndDispatch()
	}
}
