package cluster

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/sys/crcfile"
	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
	"github.com/millrace-mq/millrace/wal"
)

const (
	syncMarkName = "synced"
	// syncMarkDelay is how long a change of the mark stays in the page cache only.
	syncMarkDelay = time.Second
)

type position = consensus.Position

func positionOf(b wal.Stored) position { return position{Term: b.Term, Index: b.Index} }

// storedMark is the contents of the mark's file. The id ends its validity when the folder is set aside or recovered.
type storedMark struct {
	ID   memberID
	Last position
}

// syncMark stores the last entry that a node has synced, and so may have acknowledged. The log cannot tell that: a lost last batch looks
// like an unfinished write. See [consensus.Gate.CheckMark] for a log that ends before its mark.
//
// The mark is written between the log's sync and the acknowledgement, and synced later. So it is never ahead of a sound log, it is exact
// after the process has died, and a power cut sets it back by about syncMarkDelay at most.
//
// Errors are only logged, since a node must work on a full disk. A mark that is missing or too low leaves raft's own rules. A mark that is
// too high, as after a cut by a version that keeps none, can only delay an election, and the next leader's first entry passes it.
type syncMark struct {
	// Immutable.
	folder  folder
	logger  *slog.Logger
	changed chan struct{}

	warned sync.Once

	// mu is a leaf lock. It is held across a write, so it must not be taken under the replica's mutex.
	mu struct {
		sync.Mutex
		storedMark
		file  *os.File // nil until the first write
		dirty bool
		isNew bool // the file's name may not be on the disk
	}
}

func loadSyncMark(f folder, id memberID, logger *slog.Logger) *syncMark {
	m := &syncMark{folder: f, logger: logger, changed: make(chan struct{}, 1)}
	if m.mu.storedMark = crcfile.Read[storedMark](f.join(syncMarkName)); m.mu.ID != id {
		m.mu.storedMark, m.mu.isNew = storedMark{ID: id}, true
	}
	return m
}

// raise moves the mark forward to an entry that the log has synced. It returns the mark, which may be later.
func (m *syncMark) raise(to position) position {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.Last.Before(to) {
		m.writeLocked(to)
	}
	return m.mu.Last
}

// lower moves the mark back durably. The log must be closed.
func (m *syncMark) lower(to position) {
	m.mu.Lock()
	moves := to.Before(m.mu.Last)
	if moves {
		m.writeLocked(to)
	}
	m.mu.Unlock()
	if moves {
		m.sync()
	}
}

func (m *syncMark) writeLocked(to position) {
	m.mu.Last = to
	var err error
	if m.mu.file == nil {
		m.mu.file, err = crcfile.Open(m.folder.join(syncMarkName))
	}
	if err == nil {
		err = crcfile.Write(m.mu.file, &m.mu.storedMark)
	}
	m.warn(err)
	if !m.mu.dirty {
		m.mu.dirty = true
		chans.Signal(m.changed)
	}
}

// syncChanges syncs the mark some time after each change, until ctx ends.
func (m *syncMark) syncChanges(ctx context.Context) {
	for chans.Await(ctx, m.changed) && chans.Sleep(ctx, syncMarkDelay) {
		m.sync()
	}
}

func (m *syncMark) sync() {
	m.mu.Lock()
	file, isNew := m.mu.file, m.mu.isNew
	m.mu.dirty, m.mu.isNew = false, isNew && file == nil
	m.mu.Unlock()
	if file == nil {
		return
	}
	m.warn(m.folder.sync(file))
	if isNew {
		m.warn(m.folder.syncFolders(m.folder.path))
	}
}

// close syncs the last change. All other calls must have returned.
func (m *syncMark) close() {
	if m.mu.dirty {
		m.sync()
	}
	if m.mu.file != nil {
		m.warn(m.mu.file.Close())
	}
}

// warn logs the first error.
func (m *syncMark) warn(err error) {
	if err != nil {
		m.warned.Do(func() {
			m.logger.Warn("this node cannot record how far its log is synced, so it may not notice a loss of its newest records", "error", err)
		})
	}
}

// explainShortfallLocked returns what to add to the reasons why there is no leader.
func (r *replica) explainShortfallLocked() string {
	if !r.raft.HasShortfall() {
		return ""
	}
	return "; this node has lost records that it had synced, and waits for a node that has them; if that node is gone for good, see " +
		r.node.recoverCommand()
}

// lowerMark must be called before a cut or a copy makes the log end at an entry, or a crash would make that look like a loss. During a
// shortfall the mark stays, since the leader may fail before it has sent the lost entries.
func (r *replica) lowerMark(to position) {
	r.mu.Lock()
	complete := !r.raft.HasShortfall()
	r.mu.Unlock()
	if complete {
		r.mark.lower(to)
	}
}
