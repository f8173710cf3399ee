package store

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// ErrStopped is returned for requests during a shutdown.
var ErrStopped = errors.New("broker is shutting down")

// Data is a data folder in use: the log, the index, and the state that they describe. It writes checkpoints, retires and compacts files
// of the log, rebuilds a damaged index, and copies all of it for a backup.
type Data struct {
	*state.State

	// Immutable once the log is open.
	cfg     Config
	Log     *wal.Log
	Journal Journal

	Checkpoints  *Checkpointer
	Compactor    *Compactor
	indexDamaged atomic.Bool // the index, see MarkIndexDamaged
	backup       sync.Mutex  // one Backup at a time

	// Each is held from finding out which records are needed until the others are given up. See KeepHistory.
	compacting, checkpointing sync.Mutex
}

// Config says where the folder is and how much history to keep.
type Config struct {
	Data            string
	SegmentSize     int64
	RetainBytes     int64
	RetainTime      time.Duration
	CheckpointEvery time.Duration
	CheckpointBytes int64
	Free            func(folder string) (uint64, error) // of the disk, in bytes
	DiskFree        func() uint64                       // stays free
	Repair          bool                                // start in spite of lost log files
	Offline         bool                                // no clients are served, so work need not be limited
	Logger          *slog.Logger
	Now             func() int64
	Stop            <-chan struct{} // ends the goroutines
	Failed          func() error    // why the log has stopped, nil while it works
	Deleting        sync.Locker     // held while a virtual host is deleted
}

// Journal writes settlements, by which messages have left the queues, to the log.
type Journal interface {
	// Await waits until everything noted before the call is written. It returns false after the patience.
	Await(patience time.Duration) bool
	// Err is the error of the last write, or nil.
	Err() error
	// Blocked reports whether it waits for room on the disk.
	Blocked() bool
}

func New(s *state.State, cfg Config) *Data {
	d := &Data{State: s, cfg: cfg}
	d.Checkpoints = newCheckpointer(d)
	d.Compactor = newCompactor(d)
	return d
}

// KeepHistory lets the caller give records to queues that no queue needs now. Until release is called no record goes and no checkpoint
// is written. It waits for a running compaction and for other callers, so the caller must hold no lock.
func (d *Data) KeepHistory() (release func()) {
	d.compacting.Lock()
	d.checkpointing.Lock()
	return func() {
		d.checkpointing.Unlock()
		d.compacting.Unlock()
	}
}

func (d *Data) stopping() bool {
	select {
	case <-d.cfg.Stop:
		return true
	default:
		return false
	}
}
