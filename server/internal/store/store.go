package store

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store/timeline"
	"github.com/millrace-mq/millrace/wal"
)

// ErrStopped is returned for requests made during a shutdown.
var ErrStopped = errors.New("broker is shutting down")

// Store is an open data folder: the log, the index, and the state that they describe. It opens, recovers and closes them, and
// leaves the other jobs to its parts and workers.
type Store struct {
	*state.State

	// Immutable after Open.
	cfg      Config
	lock     *filelock.Lock
	Log      *wal.Log
	Recovery Recovery

	// The parts. None of them refers to the store.
	IndexFolder *IndexFolder
	Disk        *Disk
	Floor       *HistoryFloor
	Backups     *Backups
	Timeline    *timeline.Recorder
	queues      queueScanner

	// The workers, which have one goroutine each.
	Checkpoints *Checkpointer
	Compactor   *Compactor
	TTLUpdater  *TTLUpdater
	Scrubber    *Scrubber
	Filters     *FilterBuilder
	Erasures    *Erasures

	followed    *followed // from the Carryover, until the recovery
	carriedOver bool      // set by Close: the lock belongs to the next store

	// Each is held from finding the needed records until the others are removed. See KeepHistory.
	compacting    chan struct{} // a lock; fake time stands still while a goroutine waits for a mutex
	checkpointing sync.Mutex
	historyWanted atomic.Int32 // callers of KeepHistory that wait for compacting
}

// Config says where the data folder is, how much history to keep, and how the store reaches its owner.
type Config struct {
	Data            string
	SegmentSize     int64
	RetainBytes     int64
	RetainTime      time.Duration
	UndoTime        time.Duration // for which losses are pinned, unless both of the above are 0. Offline, 0 also gives up each history-time
	MaxHistoryTime  time.Duration // overrules the three above, and history-time; 0 is no limit
	KeepsAudit      bool          // pin the audit trail
	CheckpointEvery time.Duration
	CheckpointBytes int64
	DecidesFloor    bool   // log history floors through Term, as a leader does; otherwise the store only obeys those that it has applied
	Uploads         bool   // the floor waits for a continuous backup: see [HistoryFloor.SetUploaded]
	Repair          bool   // open even if log files are lost
	SkipsDamage     bool   // a follower skips damaged records, as a single node does
	Offline         bool   // there are no clients, so compaction is not throttled
	Temporary       bool   // the folder is discarded after use, so the index is small; see also skipsSyncs
	MoveIndexTo     string // if set, Open moves the index there and rebuilds it
	IndexFS         vfs.FS // nil is the operating system's

	// Log holds the owner's settings and callbacks for the log. Open adds those that follow from the other fields.
	Log wal.Config
	// LogOpened is called once the log can be read, before any record is replayed.
	LogOpened func(*wal.Log)

	Term     *group.Term // says when records are safe
	Journal  Journal
	Free     func(folder string) (uint64, error) // returns the free disk space in bytes
	DiskFree func() uint64                       // returns the bytes that must stay free
	Logger   *slog.Logger
	Now      func() int64
	Stop     <-chan struct{} // closing it ends the goroutines
	Failed   func() error    // returns why the log has stopped, or nil
	Deleting sync.Locker     // held while a virtual host is deleted

	Publishes func(*state.Host) timeline.Events // see timeline.Config
}

func (c *Config) logDir() string   { return filepath.Join(c.Data, "log") }
func (c *Config) indexDir() string { return filepath.Join(c.Data, "index") }

func (c *Config) stopping() bool { return chans.Closed(c.Stop) }

// handingOver reports whether the store belongs to a cluster's leader, and is about to close. Work that fails then is not worth a report.
func (c *Config) handingOver() bool {
	return c.Term.Cluster() != nil && (c.Term.Ended() || c.stopping())
}

// Journal writes settlements to the log after messages have left their queues.
type Journal interface {
	// Await waits until all earlier settlements are written. It returns false on timeout.
	Await(timeout time.Duration) bool
	// Err returns the error of the last write, or nil.
	Err() error
	// Blocked reports whether the journal may be waiting for disk space.
	Blocked() bool
	// Full reports whether it certainly is.
	Full() bool
}

// New returns a store for an empty state, or one from [NewState]. It does not touch the disk until Open.
func New(st *state.State, cfg Config) *Store {
	if cfg.skipsSyncs() {
		cfg.IndexFS, cfg.Log.Disk.Datasync = UnsyncedFS(), func(*os.File) error { return nil }
	}
	s := &Store{State: st, cfg: cfg, compacting: make(chan struct{}, 1)}
	s.IndexFolder, s.Disk = &IndexFolder{cfg: &s.cfg, state: st}, &Disk{cfg: &s.cfg}
	s.queues = queueScanner{st, s.IndexFolder}
	s.Checkpoints, s.Compactor, s.TTLUpdater = newCheckpointer(s), newCompactor(s), newTTLUpdater(s)
	s.Scrubber = &Scrubber{store: s, grown: make(chan struct{}, 1), damaged: make(map[string]bool)}
	s.Filters = &FilterBuilder{store: s, changed: make(chan struct{}, 1)}
	s.Erasures = newErasures(s)
	s.Floor = &HistoryFloor{
		cfg: &s.cfg, state: st, disk: s.Disk, queues: s.queues, unfinishedErasures: s.Erasures.unfinished, wakeCompactor: s.Compactor.wake,
	}
	s.Backups = &Backups{
		cfg: &s.cfg, state: st, index: s.IndexFolder, checkpointNow: s.Checkpoints.WriteNow, findMissingFiles: s.Scrubber.findMissing,
		turn: make(chan struct{}, 1),
	}
	s.Timeline = timeline.New(s.timelineConfig())
	return s
}

func (s *Store) timelineConfig() timeline.Config {
	return timeline.Config{State: s.State, Now: s.cfg.Now, Publishes: s.cfg.Publishes}
}

// Open creates the data folder if necessary, locks it, and recovers the state. When it succeeds, the log has begun a new segment and
// accepts appends. Otherwise the store is closed.
func (s *Store) Open() (err error) {
	if err := os.MkdirAll(s.cfg.Data, 0o750); err != nil {
		return fmt.Errorf("data folder %s: %w", s.cfg.Data, err)
	}
	var steps []func() error
	if !s.takeCarryover() {
		if s.lock, err = lockFolder(s.cfg.Data); err != nil {
			return err
		}
		steps = append(steps, s.IndexFolder.move, s.IndexFolder.discardDamaged, s.IndexFolder.open, s.fillGaps)
	}
	for _, step := range append(steps, s.openLog, s.recover, s.Erasures.open) {
		if err := step(); err != nil {
			s.Close()
			return err
		}
	}
	return nil
}

func (s *Store) openLog() (err error) {
	cfg := s.cfg.Log
	cfg.Dir, cfg.SegmentSize, cfg.Repair, cfg.Now, cfg.Logger = s.cfg.logDir(), s.cfg.SegmentSize, s.cfg.Repair, s.cfg.Now, s.cfg.Logger
	cfg.Catalogue, cfg.SnapshotAhead = s.TopologySnapshot, wal.SnapshotAhead{Long: s.SnapshotIsLong, Make: s.SnapshotAhead}
	cfg.SnapshotAhead.Postponed = func() int64 { return s.postponedSnapshot() }
	cfg.Follows = s.Follows()
	if c := s.cfg.Term.Cluster(); c != nil {
		cfg.Member = c.Member()
	}
	s.Floor.beginUploads()
	cfg.NeededFrom = func() segment.LSN { return s.queues.neededFrom(s.Log) }
	cfg.UnreadFrom = func() segment.LSN { return s.queues.unreadFrom(s.Log) }
	cfg.GiveRoom = func() bool { return s.Index.GiveRoom() }
	cfg.Jumps = s.Jumps.Load
	cfg.OnSegment = func() {
		s.Segments.Add(1)
		chans.Signal(s.Compactor.full)
		s.cfg.Log.OnSegment()
	}
	if !s.cfg.Offline {
		cfg.RelocationPace = pace.DefaultLeast
	}
	if s.Log, err = wal.Open(cfg); err != nil {
		return err
	}
	s.Disk.log, s.Floor.log, s.Backups.log, s.Checkpoints.rebuild.log = s.Log, s.Log, s.Log, s.Log
	s.Recovery.Log = s.Log.Recovery()
	if lost := s.Recovery.Log.Lost(); lost > 0 && s.needsEveryRecord() {
		return errDamaged(cfg.Dir, int(lost))
	}
	s.WatchErasures(s.Erasures.changed)
	s.cfg.LogOpened(s.Log)
	if cfg.Member != nil && !cfg.Follows || cfg.After != nil {
		return nil // the node has synced the folders when it first opened them, as a follower
	}
	if s.cfg.skipsSyncs() {
		return nil
	}
	return syncFolders(s.cfg.Data)
}

// needsEveryRecord reports whether the store is one of several copies, which would differ from the others if it skipped a record.
func (s *Store) needsEveryRecord() bool {
	return s.Follows() && !s.cfg.SkipsDamage || s.cfg.Term.Cluster() != nil
}

func errDamaged(dir string, records int) error {
	return fmt.Errorf("%s: %d records are damaged, and a replica must not skip any: %w", dir, records, segment.ErrCorrupt)
}

// Close closes the log and the index, and unlocks the folder, except for what it leaves in a [Carryover]. It writes no checkpoint. The
// goroutines must have ended.
func (s *Store) Close() error { return s.closeLeaving(nil) }

// closeLeaving is Close, and adds f to the Carryover unless it is nil.
func (s *Store) closeLeaving(f *followed) error {
	var errs []error
	if s.Log != nil {
		errs = append(errs, s.Log.Close())
	}
	if s.carriedOver = s.carriedOver || s.leaveCarryover(f); s.carriedOver {
		return errors.Join(errs...)
	}
	if s.Index != nil {
		errs = append(errs, s.IndexFolder.logFailure("index not closed cleanly", s.Index.Close()))
	}
	return errors.Join(append(errs, s.lock.Close())...)
}

// KeepHistory blocks checkpoints, compaction and the history floor until release is called, so that the caller can restore records that no
// queue needs now. It waits for a running compaction and for other callers, so the caller must hold no lock.
func (s *Store) KeepHistory() (release func()) {
	s.historyWanted.Add(1)
	s.compacting <- struct{}{}
	s.historyWanted.Add(-1)
	s.checkpointing.Lock()
	thaw := s.Floor.freeze()
	return func() {
		thaw()
		s.checkpointing.Unlock()
		<-s.compacting
	}
}

// Term returns the term that says when records are safe.
func (s *Store) Term() *group.Term { return s.cfg.Term }
