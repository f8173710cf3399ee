package group

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// ErrNotLeader is returned by the appends and waits of a term that has ended. Records above its Safe may or may not survive.
var ErrNotLeader = errors.New("this node is no longer the leader")

// Replicate stands for the rest of the group. It is called when this node has stored more records, and must not block. Once the group
// has them too, it calls committed, from another goroutine. The calls may come in any order: each covers all earlier records.
type Replicate func(committed func())

// Config says what makes a record safe, and who hears of it.
type Config struct {
	// Sync is the level of the log.
	Sync wal.Level
	// Cluster is nil on a single node, where a record is safe as soon as the log says so.
	Cluster Cluster
	// Replicate lets tests delay Safe on a single node.
	Replicate Replicate
	// OnSafe is called after Safe has moved, one call at a time. On a single node the log's syncer calls it, so at wal.SyncOS it is
	// called only after a requested sync.
	OnSafe func(segment.LSN)
	// OnLease is called when Leased has become true again. It must not block, and may be nil.
	OnLease func()
}

// Term is the handle through which a leader appends and waits. It implements state.Log, and is safe for concurrent use.
type Term struct {
	// Immutable after Begin.
	cfg    Config
	alone  bool // Safe is the log's own watermark
	log    *wal.Log
	ctx    context.Context // canceled by End
	cancel context.CancelFunc

	ended atomic.Bool // set with mu held

	// A single node uses mu only once its term has ended. It is a leaf lock.
	mu struct {
		sync.Mutex
		safe    segment.LSN
		offered segment.LSN   // the last record that Replicate was called for
		moved   chan struct{} // closed when safe moves; nil without waiters
	}
	committing sync.Mutex // held while safe moves and OnSafe is called
}

// NewTerm returns a term that cannot be used before Begin. The parts of a broker are wired up before its log is open.
func NewTerm(cfg Config) *Term {
	t := &Term{cfg: cfg, alone: cfg.Cluster == nil && cfg.Replicate == nil}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// Begin gives the term its log, whose OnSynced must call [Term.Synced].
func (t *Term) Begin(log *wal.Log) {
	t.log = log
	if t.cfg.Cluster != nil {
		t.cfg.Cluster.Began(t, log)
	}
}

// End ends the term. When it returns, Safe has stopped for good and nothing more is appended. The caller must hold no lock.
func (t *Term) End() {
	t.committing.Lock()
	t.mu.Lock()
	// The flag is set before the log is asked, so that no caller of Safe has seen a higher number.
	if !t.ended.Swap(true) && t.alone {
		t.mu.safe = t.log.Synced()
	}
	t.mu.Unlock()
	t.committing.Unlock()
	t.cancel()
	t.log.Barrier() // waits for an append that has passed its check
}

// Done is closed when the term has ended.
func (t *Term) Done() <-chan struct{} { return t.ctx.Done() }

// Ended reports whether End was called.
func (t *Term) Ended() bool { return t.ended.Load() }

// Leased reports whether no other node can be the leader now.
func (t *Term) Leased() bool {
	return !t.ended.Load() && (t.cfg.Cluster == nil || t.cfg.Cluster.Leased())
}

// AppendIf is [wal.Log.AppendIf] while the term lasts.
func (t *Term) AppendIf(b *segment.Batch, may func() error, applied func(first segment.LSN)) error {
	if t.cfg.Cluster != nil && !b.Vital && !b.Prompt {
		t.awaitBacklog()
	}
	if t.ended.Load() { // the log makes room before it asks, and callers retry on a full disk
		return ErrNotLeader
	}
	err := t.log.AppendIf(b, func() error {
		switch {
		case t.ended.Load():
			return ErrNotLeader
		case may != nil:
			return may()
		}
		return nil
	}, applied)
	if err == nil && t.cfg.Replicate != nil {
		t.offer() // at wal.SyncOS no sync follows
	}
	return err
}

// Safe returns the last record for which a promise may be made. It never falls.
func (t *Term) Safe() segment.LSN {
	if synced := t.log.Synced(); t.alone && !t.ended.Load() {
		return synced
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.safe
}

// AwaitSafe waits until a record is safe, and asks for the sync that this needs.
func (t *Term) AwaitSafe(lsn segment.LSN) error {
	if t.cfg.Sync == wal.SyncOS || t.cfg.Cluster != nil { // a majority need not include this disk
		return t.awaitGroup(t.ctx, lsn)
	}
	return t.await(t.ctx, lsn)
}

// AwaitSafeAndSynced waits until a record is safe and an fdatasync of this disk covers it, whatever the log's level.
func (t *Term) AwaitSafeAndSynced(ctx context.Context, lsn segment.LSN) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	return t.await(ctx, lsn)
}

// await waits for this disk and then for the group. ctx must end with the term.
func (t *Term) await(ctx context.Context, lsn segment.LSN) error {
	if err := t.log.SyncTo(ctx, lsn); err != nil && !t.ended.Load() {
		return err
	}
	return t.awaitGroup(ctx, lsn)
}

// awaitGroup waits until a record that this node has stored is safe. ctx must end with the term.
func (t *Term) awaitGroup(ctx context.Context, lsn segment.LSN) error {
	for !t.ended.Load() {
		if t.alone {
			return nil
		}
		if t.cfg.Replicate != nil {
			t.offer() // the log appends some records by itself
		}
		moved := t.whenMoved(lsn)
		if moved == nil {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			if !t.ended.Load() {
				return ctx.Err()
			}
		}
	}
	return ErrNotLeader
}

// whenMoved returns a channel that is closed when Safe moves, or nil if lsn is safe.
func (t *Term) whenMoved(lsn segment.LSN) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if lsn <= t.mu.safe {
		return nil
	}
	if t.mu.moved == nil {
		t.mu.moved = make(chan struct{})
	}
	return t.mu.moved
}

// Synced tells the term that the log's watermark has moved. The log's syncer calls it.
func (t *Term) Synced() {
	switch {
	case t.alone:
		t.cfg.OnSafe(t.Safe())
	case t.cfg.Cluster != nil:
		t.cfg.Cluster.Synced()
	default:
		t.offer()
	}
}

// offer passes to the group what this node has stored since the last call.
func (t *Term) offer() {
	lsn := t.log.Synced()
	t.mu.Lock()
	more := lsn > t.mu.offered
	t.mu.offered = max(t.mu.offered, lsn)
	t.mu.Unlock()
	if more {
		t.cfg.Replicate(func() { t.Commit(lsn) })
	}
}
