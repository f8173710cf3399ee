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

	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// ErrStopped is returned for requests made during a shutdown.
var ErrStopped = errors.New("broker is shutting down")

// Store is an open data folder: the log, the index, and the state that they describe.
type Store struct {
	*state.State

	// Immutable after Open.
	cfg         Config
	lock        *os.File
	Log         *wal.Log
	Recovery    Recovery
	Checkpoints *Checkpointer
	Compactor   *Compactor

	indexDamaged atomic.Bool // see MarkIndexDamaged
	backup       sync.Mutex  // allows one Backup at a time

	// Each is held from finding the needed records until the others are removed. See KeepHistory.
	compacting, checkpointing sync.Mutex
}

// Config says where the data folder is, how much history to keep, and how the store reaches its owner.
type Config struct {
	Data            string
	SegmentSize     int64
	RetainBytes     int64
	RetainTime      time.Duration
	CheckpointEvery time.Duration
	CheckpointBytes int64
	Repair          bool   // open even if log files are lost
	Offline         bool   // there are no clients, so compaction is not throttled
	MoveIndexTo     string // if set, Open moves the index there and rebuilds it
	IndexFS         vfs.FS // nil is the operating system's

	// Log holds the owner's settings and callbacks for the log. Open adds those that follow from the other fields.
	Log wal.Config
	// LogOpened is called once the log can be read, before any record is replayed.
	LogOpened func(*wal.Log)

	Journal  Journal
	Free     func(folder string) (uint64, error) // returns the free disk space in bytes
	DiskFree func() uint64                       // returns the bytes that must stay free
	Logger   *slog.Logger
	Now      func() int64
	Stop     <-chan struct{} // closing it ends the goroutines
	Failed   func() error    // returns why the log has stopped, or nil
	Deleting sync.Locker     // held while a virtual host is deleted
}

func (c *Config) logDir() string   { return filepath.Join(c.Data, "log") }
func (c *Config) indexDir() string { return filepath.Join(c.Data, "index") }

// Journal writes settlements to the log after messages have left their queues.
type Journal interface {
	// Await waits until all earlier settlements are written. It returns false on timeout.
	Await(timeout time.Duration) bool
	// Err returns the error of the last write, or nil.
	Err() error
	// Blocked reports whether the journal is waiting for disk space.
	Blocked() bool
}

// New returns a store for an empty state. It does not touch the disk until Open.
func New(s *state.State, cfg Config) *Store {
	d := &Store{State: s, cfg: cfg}
	d.Checkpoints, d.Compactor = newCheckpointer(d), newCompactor(d)
	return d
}

// Open creates the data folder if necessary, locks it, and recovers the state. When it succeeds, the log has begun a new segment and
// accepts appends. Otherwise the store is closed.
func (d *Store) Open() (err error) {
	if err := os.MkdirAll(d.cfg.Data, 0o750); err != nil {
		return fmt.Errorf("data folder %s: %w", d.cfg.Data, err)
	}
	if d.lock, err = lockFolder(d.cfg.Data); err != nil {
		return err
	}
	for _, step := range []func() error{d.moveIndex, d.discardDamagedIndex, d.openIndex, d.openLog, d.recover} {
		if err := step(); err != nil {
			d.Close()
			return err
		}
	}
	return nil
}

func (d *Store) openLog() (err error) {
	cfg := d.cfg.Log
	cfg.Dir, cfg.SegmentSize, cfg.Repair, cfg.Now, cfg.Logger = d.cfg.logDir(), d.cfg.SegmentSize, d.cfg.Repair, d.cfg.Now, d.cfg.Logger
	cfg.Catalogue, cfg.SnapshotAhead = d.TopologySnapshot, wal.SnapshotAhead{Long: d.SnapshotIsLong, Make: d.SnapshotAhead}
	cfg.NeededFrom, cfg.GiveRoom = d.neededFrom, func() bool { return d.Index.GiveRoom() }
	cfg.OnSegment = func() {
		d.Segments.Add(1)
		signal(d.Compactor.full)
		d.cfg.Log.OnSegment()
	}
	if !d.cfg.Offline {
		cfg.RelocationPace = 32 << 20 // bytes per second, so that compaction leaves the disk to clients
	}
	if d.Log, err = wal.Open(cfg); err != nil {
		return err
	}
	d.Recovery.Log = d.Log.Recovery()
	d.cfg.LogOpened(d.Log)
	return syncFolders(d.cfg.Data)
}

// Close closes the log and the index, and unlocks the folder. It writes no checkpoint. The goroutines must have ended.
func (d *Store) Close() error {
	var errs []error
	if d.Log != nil {
		errs = append(errs, d.Log.Close())
	}
	if d.Index != nil {
		errs = append(errs, d.logIndexFailure("index not closed in order", d.Index.Close()))
	}
	return errors.Join(append(errs, d.lock.Close())...)
}

// KeepHistory lets the caller give records to queues that no queue needs now. Until release is called no record goes and no checkpoint
// is written. It waits for a running compaction and for other callers, so the caller must hold no lock.
func (d *Store) KeepHistory() (release func()) {
	d.compacting.Lock()
	d.checkpointing.Lock()
	return func() {
		d.checkpointing.Unlock()
		d.compacting.Unlock()
	}
}

func (d *Store) stopping() bool {
	select {
	case <-d.cfg.Stop:
		return true
	default:
		return false
	}
}
