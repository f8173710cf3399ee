package follower

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// Config says where a follower keeps its data. Zero values mean a broker's defaults.
type Config struct {
	// Data is the folder for the log, the index and the lock file.
	Data string
	// SegmentSize is the least size of the log's files in bytes. Each holds one segment of the leader, so the leader's size wastes least.
	SegmentSize int64
	// CheckpointEvery and CheckpointBytes limit what a restart replays.
	CheckpointEvery time.Duration
	CheckpointBytes int64
	// DiskFree is how many bytes stay free on the disk. Below that, Take returns wal.ErrFull unless the entry is vital.
	DiskFree uint64
	// AlarmFree returns the free bytes below which the node counts as full, and which compaction defends. The default is DiskFree.
	AlarmFree func() uint64
	// Direct and WriteBuffer are those of wal.Config.
	Direct      wal.DirectWrites
	WriteBuffer int64
	// LoopbackUsers and Logins are those of broker.Config, for [Follower.Access].
	LoopbackUsers []string
	Logins        []access.Step
	// ConsumerTimeout and EveryReturnFails are those of broker.Config. If they differ, a promotion computes every queue's rules again.
	ConsumerTimeout  time.Duration
	EveryReturnFails bool
	// Cluster says which records are committed. Without it all are.
	Cluster group.Cluster
	// Replicated says that the batches are a cluster's although Cluster is nil, as in a restore.
	Replicated bool
	// SkipsDamage opens a log with damaged records, for a restore that has no sound copy of them.
	SkipsDamage bool
	// SkipsFilters builds no look-up filters, which would only slow a restore down.
	SkipsFilters bool
	Logger       *slog.Logger
	// Disk and IndexFS replace the operating system's, for tests.
	Disk    wal.Disk
	IndexFS vfs.FS
}

func (c Config) withDefaults() Config {
	c.SegmentSize = cmp.Or(c.SegmentSize, 64<<20)
	c.CheckpointEvery = cmp.Or(c.CheckpointEvery, 5*time.Second)
	c.CheckpointBytes = cmp.Or(c.CheckpointBytes, 256<<20)
	c.ConsumerTimeout = cmp.Or(c.ConsumerTimeout, state.DefaultConsumerTimeout)
	if c.LoopbackUsers == nil {
		c.LoopbackUsers = access.DefaultLoopbackUsers()
	}
	if c.Disk.Free == nil {
		c.Disk.Free = wal.Free
	}
	if c.AlarmFree == nil {
		c.AlarmFree = func() uint64 { return c.DiskFree }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// member makes the log heed raft terms and mark its files like a member's, with all records committed.
func (c Config) member() *wal.Member {
	if !c.Replicated {
		return nil
	}
	return &wal.Member{
		Committed: func() segment.LSN { return ^segment.LSN(0) }, Needed: func() segment.LSN { return 0 },
		Appended: func(wal.Stored) {}, Failed: func(error) {},
	}
}

// Follower is an open follower. It is safe for concurrent use.
type Follower struct {
	// Immutable after Open.
	store   *store.Store
	control *access.Control // the store's, until a promotion replaces that
	term    *group.Term     // checkpoints and compaction wait for its Safe
	logger  *slog.Logger
	stop    chan struct{}
	workers sync.WaitGroup

	// taking is held for the whole of Take, Digest and Close.
	taking struct {
		sync.Mutex
		replayer *state.Replayer
		cursor   *wal.Cursor // on the follower's own log, after the last record applied
		closed   bool
	}
	// applied is held while a batch is applied. The log's goroutines may wait for it, so it is never held while a batch is written.
	applied struct {
		sync.Mutex
		last segment.LSN
	}

	failure atomic.Pointer[error] // matches wal.ErrStopped
	full    atomic.Bool           // the last entry found no room
}

// Open opens or creates a follower's data folder and recovers what it holds.
func Open(cfg Config) (*Follower, error) {
	f := newFollower(cfg.withDefaults())
	if err := f.store.Open(); err != nil {
		return nil, err
	}
	last := f.store.Log.Last()
	f.taking.replayer, f.taking.cursor = f.store.Follow(last), f.store.Log.Cursor(last+1)
	for _, run := range []func(stop <-chan struct{}){
		f.store.Checkpoints.Run, f.store.Compactor.Run, f.store.TTLUpdater.Run, f.store.Scrubber.Run, f.store.Erasures.Run,
	} {
		f.workers.Go(func() { run(f.stop) })
	}
	if !cfg.SkipsFilters {
		f.workers.Go(func() { f.store.Filters.Run(f.stop) })
	}
	return f, nil
}

func newFollower(cfg Config) *Follower {
	f := &Follower{logger: cfg.Logger, stop: make(chan struct{})}
	now := func() int64 { return time.Now().UnixMilli() }
	st := state.New(state.Config{
		Follows: true, SegmentSize: cfg.SegmentSize, Logger: cfg.Logger, Now: now, Pause: f.pause, LoopbackUsers: cfg.LoopbackUsers, Logins: cfg.Logins,
		Clustered: cfg.Cluster != nil, ConsumerTimeout: cfg.ConsumerTimeout, EveryReturnFails: cfg.EveryReturnFails,
		InLog:     func(r segment.Range) bool { return f.store.Log.HasAny(r) },
		NewLeader: func(h *state.Host) state.Leader { return passive{h.Leader(), h, f.store.TTLUpdater} },
	})
	f.control = st.Control
	f.term = group.NewTerm(group.Config{Cluster: cfg.Cluster, OnSafe: func(segment.LSN) { f.store.Checkpoints.Notice() }})
	f.store = store.New(st, store.Config{
		Data: cfg.Data, SegmentSize: cfg.SegmentSize, SkipsDamage: cfg.SkipsDamage,
		CheckpointEvery: cfg.CheckpointEvery, CheckpointBytes: cfg.CheckpointBytes, IndexFS: cfg.IndexFS,
		Free: cfg.Disk.Free, DiskFree: cfg.AlarmFree,
		Term: f.term, Journal: noJournal{f}, Logger: cfg.Logger, Now: now, Stop: f.stop, Failed: f.Err,
		Deleting: new(sync.Mutex), // a virtual host is emptied within its batch
		LogOpened: func(log *wal.Log) {
			f.term.Begin(log)
			f.applied.last = log.Last()
		},
		Log: wal.Config{
			KeepFree: cfg.DiskFree, Disk: cfg.Disk, OnSegment: func() {}, OnSynced: func(segment.LSN) { f.term.Synced() }, OnFailure: f.fail,
			Direct: cfg.Direct, WriteBuffer: cfg.WriteBuffer, Member: cfg.member(),
		},
	})
	return f
}

// pause calls fn between two batches, with the last record applied.
func (f *Follower) pause(fn func(last segment.LSN)) {
	f.applied.Lock()
	defer f.applied.Unlock()
	fn(f.applied.last)
}

// Applied returns the last record applied. The next entry must begin with the record after it.
func (f *Follower) Applied() segment.LSN { return f.store.Applied() }

// Take stores and applies the leader's next batch. It does not wait for the sync. See [wal.Log.Adopt] for the errors that refuse an entry;
// one that matches wal.ErrStopped is final.
func (f *Follower) Take(e wal.Entry) error {
	f.taking.Lock()
	defer f.taking.Unlock()
	if err := f.usable(); err != nil {
		return err
	}
	err := f.store.Log.Adopt(e)
	if errors.Is(err, wal.ErrStopped) {
		f.fail(err) // the log reports it later
	}
	f.full.Store(errors.Is(err, wal.ErrFull))
	if err != nil {
		f.store.Checkpoints.Notice() // on a full disk a checkpoint may make room
		return err
	}
	if err := f.apply(); err != nil {
		f.store.IndexFolder.MarkDamaged(err)
		return f.Err()
	}
	f.taking.replayer.ApplyPolicies()
	return nil
}

// apply applies the batch that the log has just taken. A failure is noted before a checkpoint can see the half-applied batch.
func (f *Follower) apply() error {
	f.applied.Lock()
	defer f.applied.Unlock()
	if err := f.taking.replayer.ApplyBatch(f.taking.cursor, f.store.Timeline.Replay); err != nil {
		f.fail(fmt.Errorf("%w: %w", wal.ErrDiverged, err))
		return err
	}
	f.applied.last = f.store.Log.Last()
	return nil
}

// Digest returns the digest of the state as of the last record applied. Take waits meanwhile.
func (f *Follower) Digest() (state.Digest, error) {
	f.taking.Lock()
	defer f.taking.Unlock()
	if err := f.usable(); err != nil {
		return state.Digest{}, err
	}
	d, err := f.store.Digest()
	if err != nil {
		f.store.IndexFolder.MarkDamaged(err)
		f.store.Checkpoints.Notice()
	}
	return d, err
}

// Filling calls [store.Store.Filling], unless the follower has ended. Take waits meanwhile.
func (f *Follower) Filling(period time.Duration) store.Filling {
	f.taking.Lock()
	defer f.taking.Unlock()
	if f.usable() != nil {
		return store.Filling{}
	}
	return f.store.Filling(period)
}

func (f *Follower) usable() error {
	if f.taking.closed {
		return wal.ErrClosed
	}
	return f.Err()
}

// Err returns the failure that has stopped the follower, or nil.
func (f *Follower) Err() error {
	if err := f.failure.Load(); err != nil {
		return *err
	}
	return nil
}

func (f *Follower) fail(err error) {
	if !errors.Is(err, wal.ErrStopped) {
		err = fmt.Errorf("%w: %w", wal.ErrStopped, err)
	}
	if f.failure.CompareAndSwap(nil, &err) {
		f.logger.Error("the follower has stopped", "error", err)
	}
}

// Access checks logins against the follower's copy of the users.
func (f *Follower) Access() *access.Control { return f.control }

// Log returns the follower's log. The caller must only read it.
func (f *Follower) Log() *wal.Log { return f.store.Log }

// Checkpointed returns the last record that the latest checkpoint covers.
func (f *Follower) Checkpointed() segment.LSN { return f.store.Index.Mark() }

// Compact frees now what the applied history floors have given up.
func (f *Follower) Compact(ctx context.Context) error {
	unsealed := f.store.Log.AwaitSealed(ctx) // on a full disk, compacting the other files makes room for the footer
	if err := f.store.Checkpoints.WriteNow(); err != nil {
		return err
	}
	return errors.Join(unsealed, f.store.Compactor.Compact(ctx))
}

// TakeWithCompaction is Take for a caller that can outrun the compactor, such as a restore. It returns wal.ErrFull only
// once compaction frees nothing more.
func (f *Follower) TakeWithCompaction(ctx context.Context, e wal.Entry) error {
	err := f.Take(e)
	for before := int64(math.MaxInt64); errors.Is(err, wal.ErrFull); {
		failure := f.Compact(ctx) // even a failed pass may have freed enough
		size := f.store.Log.TotalsFrom(0).Bytes
		if err = f.Take(e); errors.Is(err, wal.ErrFull) && size >= before {
			return errors.Join(err, failure)
		}
		before = size
	}
	return err
}

// KeepAll calls [store.HistoryFloor.KeepAll].
func (f *Follower) KeepAll() { f.store.Floor.KeepAll() }

// CheckPressure lets compaction notice a disk that has filled while no records arrived.
func (f *Follower) CheckPressure() { f.store.Compactor.CheckPressure() }

// Backup calls [store.Backups.Write].
func (f *Follower) Backup(ctx context.Context, to string) (store.Backup, error) {
	return f.store.Backups.Write(ctx, to)
}

// ColdBytes returns [store.Backups.ColdBytes].
func (f *Follower) ColdBytes() int64 { return f.store.Backups.ColdBytes() }

// CopyIndex calls [store.Backups.CopyIndex].
func (f *Follower) CopyIndex(name string) error { return f.store.Backups.CopyIndex(name) }

// Close writes a checkpoint, unless the follower has failed or its term has ended, and closes the data folder. Later calls do nothing.
func (f *Follower) Close() error { return f.close(f.store.Close) }

// CloseToLead is like Close, but leaves the state to the broker that opens the folder next: see [store.Store.CloseToLead]. No call of
// another method may be under way, or follow.
func (f *Follower) CloseToLead() error {
	return f.close(func() error {
		if f.Err() != nil { // the state may be between two batches
			return f.store.Close()
		}
		return f.store.CloseToLead()
	})
}

func (f *Follower) close(closeStore func() error) error {
	f.taking.Lock()
	defer f.taking.Unlock()
	if f.taking.closed {
		return nil
	}
	f.taking.closed = true
	close(f.stop)
	f.workers.Wait()
	f.taking.cursor.Close()
	var err error
	if f.Err() == nil && !f.term.Ended() {
		err = f.store.Checkpoints.WriteLast()
	}
	return errors.Join(err, closeStore())
}

// noJournal is the [store.Journal] of a follower, whose queues change only after the log has.
type noJournal struct{ follower *Follower }

func (noJournal) Await(time.Duration) bool { return true }
func (j noJournal) Err() error             { return j.follower.Err() }
func (noJournal) Full() bool               { return false }
func (j noJournal) Blocked() bool          { return j.follower.full.Load() }

// passive is the [state.Leader] of a follower's virtual host. It delivers nothing, and only keeps deadlines up to date.
type passive struct {
	state.Leader
	host    *state.Host
	updater *store.TTLUpdater
}

func (p passive) UnlockAndDispatchAt(int64) { p.UnlockAndDispatch() }

func (p passive) UnlockAndDispatch() {
	untimed := p.host.Queues.Agenda.HasUntimed()
	p.Leader.UnlockAndDispatch()
	if untimed {
		p.updater.Wake()
	}
}
