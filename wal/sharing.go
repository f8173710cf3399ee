package wal

import (
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
)

// A sync is slow if the disk takes this long for at least this many bytes. A confirm may wait for two syncs.
const (
	slowSync      = 8 * time.Millisecond
	slowSyncBytes = 256 << 10
)

// Sharing is the part of a log through which its callers share the disk.
type Sharing struct {
	device *pace.Disk   // that holds the log's folder; immutable after Open
	slow   atomic.Int64 // see SlowSyncTime

	outrunning   atomic.Pointer[chan struct{}] // closed when the regrouping that outruns the appends has ended; nil without one
	awaitingFile atomic.Int32                  // see AwaitsFile
}

// FavourSyncs says that a caller that appends little is waiting for a sync. For the next two seconds, readers keep the disk's queue short.
func (s *Sharing) FavourSyncs() { s.device.FavourSyncs() }

// SlowSyncTime returns the total time of the syncs that were slow because they had much to write. It grows about as fast as time passes
// while appends have a queue at the disk.
func (s *Sharing) SlowSyncTime() time.Duration { return time.Duration(s.slow.Load()) }

// AwaitsFile reports whether an append is waiting for the next segment's file. Such an append does not hold up [Log.Barrier].
func (s *Sharing) AwaitsFile() bool { return s.awaitingFile.Load() > 0 }

// measure calls sync, which covers about this many bytes, and tells background work and SlowSyncTime of it.
func (s *Sharing) measure(bytes int64, sync func() error) error {
	s.device.BeginSync()
	defer s.device.EndSync(bytes)
	if bytes < slowSyncBytes {
		return sync()
	}
	began := time.Now()
	err := sync()
	if took := time.Since(began); took >= slowSync {
		s.slow.Add(int64(took))
	}
	return err
}
