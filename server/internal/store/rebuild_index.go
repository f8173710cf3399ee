package store

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// A damaged index is rebuilt while clients are served. Its readable part is copied and the rest is replayed from the log: see
// [index.Rebuild] and rebuild_replay.go. Only queues with unreadable entries wait. A marker file makes the next start rebuild from the log
// alone, until the new index has its first checkpoint.

// indexRebuild rebuilds a damaged index. The checkpointer's goroutine owns it.
type indexRebuild struct {
	cfg   *Config
	state *state.State
	log   *wal.Log
	index *IndexFolder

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

// run rebuilds the index if it is damaged. It calls onReplaced when the new index is in use, and checkpoint to store each batch of restored
// entries. After an error the next call continues where it stopped.
func (r *indexRebuild) run(onReplaced func(), checkpoint func() error) error {
	if !r.index.isDamaged() {
		return nil
	}
	if !r.replaced {
		r.begun, r.marked = time.Now(), true
		lost, err := r.replaceIndex()
		if err != nil {
			return err
		}
		r.lost, r.replaced = lost, true
		r.cfg.Logger.Info("readable part of the index copied; the rest is read from the log", "rest", len(lost))
		onReplaced()
	}
	for len(r.lost) > 0 {
		some := min(len(r.lost), restoreBatch)
		left, err := r.restoreLost(r.lost[:some])
		r.lost = slices.Concat(left, r.lost[some:])
		if err == nil && len(r.lost) > 0 {
			err = checkpoint()
		}
		if err != nil {
			return err
		}
	}
	r.state.Index.MarkRebuilt()
	r.index.Reread()
	r.replaced = false
	r.index.markRepaired()
	return nil
}

// replaceIndex replaces the index by a copy of its readable part, and returns the entries that could not be read.
func (r *indexRebuild) replaceIndex() ([]index.LostEntries, error) {
	copied, err := r.state.Index.Rebuild(AsideName(r.cfg.indexDir(), "damaged"))
	if err != nil {
		return nil, err
	}
	for _, h := range r.state.Hosts() {
		if err := r.copyIndex(h, copied); err != nil {
			copied.Abandon()
			return nil, err
		}
	}
	return copied.Commit()
}

// copyIndex copies the stored chunks of a host's queues. It copies in parts, with the state lock released.
func (r *indexRebuild) copyIndex(h *state.Host, copied *index.Rebuild) error {
	for q := range h.QueuesInTurn {
		for level := range q.Levels() {
			copied.Queue(level)
		}
		if copied.Pending() < copyBatch {
			continue
		}
		h.UnlockQuiet()
		err := copied.Copy()
		if r.cfg.stopping() {
			err = ErrStopped
		}
		h.LockQueues()
		if err != nil {
			return err
		}
	}
	return copied.Copy()
}

// finish is called after each checkpoint. The first one of a rebuilt index completes it, so the marker file is removed.
func (r *indexRebuild) finish() {
	if !r.marked || r.index.isDamaged() {
		return
	}
	r.marked = false
	if err := r.index.removeRebuildMarker(); err != nil {
		r.cfg.Logger.Warn("could not remove the index's damage marker; the next start rebuilds it again", "error", err)
	}
	r.cfg.Logger.Info("index rebuilt", "duration", time.Since(r.begun))
}

// restoreLost restores entries that the index has lost, from the log, and returns those that it could not restore.
func (r *indexRebuild) restoreLost(lost []index.LostEntries) ([]index.LostEntries, error) {
	const rounds = 10    // consumers may settle unreadable entries meanwhile, which needs another round
	defer r.log.Hold()() // the log files must stay until they have been read
	for range rounds {
		waiting := make([]int, len(lost)) // settlements and requeues that wait for each part to become readable
		for i, l := range lost {
			withLevel(r.state, l, func(level *index.Queue) { waiting[i] = level.Postponed() })
		}
		if !r.cfg.Journal.Await(journalTimeout) || r.cfg.Journal.Err() != nil {
			return lost, errJournalBlocked // without all settlements in the log, acknowledged messages would come back
		}
		past, err := r.replayLost(lost)
		if err != nil {
			return lost, fmt.Errorf("restore lost index entries from the log: %w", err)
		}
		var again []index.LostEntries
		for i, l := range lost {
			items, known := itemsOf(past, l)
			var returned []index.Entry
			withLevel(past, l, func(level *index.Queue) { returned = slices.Collect(level.Returned(l.From, l.To)) })
			withLevel(r.state, l, func(level *index.Queue) {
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
