package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Compactor replaces mostly dead log files with old-generation files that hold only the live records. The log's size then follows the
// contents of the queues. Otherwise one slow queue would keep everything written since its oldest message. It also compresses the
// segments of old backlogs and streams: see coldPicker. The fuller the disk, the fuller the files that it rewrites: see pressure. When
// it has nothing else to do, it regroups scattered backlogs: see regroup.go.
//
// A failed or interrupted compaction is harmless, because one rename installs the new file. Before that rename, the log has synced every
// acknowledgement made before the live records were chosen. So neither an older index nor a rebuilt one brings an acknowledged message
// back.
//
// Records keep their numbers, and queues hold numbers instead of file offsets. So a compaction changes no queue and no index entry, and
// runs beside publishers and consumers. The compactor's notes are not stored; losing them at a restart only costs extra work.
//
// Estimates choose the files, but never decide which records stay. For each group of files, replace takes these steps in order:
//
//  1. Take Store.compacting, so that no undo brings a dead record back. The live set can now only shrink.
//  2. Collect the live records from the queues and connections.
//  3. Wait until the journal has logged the settlements of all other messages.
//  4. Check the history again, and collect the pinned records. A purge since the group was picked may need these files for its undo.
//  5. Write the new file. Give up if a live record is missing, because replacing the files would hide that damage.
//  6. Wait until the settlements are synced and safe, and rename. A sync alone is not enough in a cluster, where the next leader may
//     cut an uncommitted acknowledgement.
//
// Files that a claim keeps whole are not compacted: see allClaims.
type Compactor struct {
	store *Store
	kick  chan struct{} // capacity 1; requests a pass
	full  chan struct{} // capacity 1; a segment filled up. Most files to compact are far older than the last checkpoint.

	freeing freeing      // see PublishRate
	maxLive atomic.Int64 // of the pressure when the last pass began

	passing sync.Mutex                 // held during a pass; guards the fields below
	notes   map[segment.LSN]*fileNotes // by a file's first record
	checks  doubtChecks
	watch   drainWatch
	cold    coldState

	regrouping regroupState
	bound      boundState

	mu struct {
		sync.Mutex
		stats CompactionStats
	}
}

// CompactionStats holds the compactor's totals since the start, and the current size of the log.
type CompactionStats struct {
	Runs, Files             int   // compactions, and the files that they replaced
	Read, Written, Returned int64 // bytes
	Records, Survivors      int
	// Disk is the size of the log's files. Needed is the share that queued messages take, as the last pass estimated it.
	Disk, Needed int64
	// Appended counts the bytes written to the log other than by compaction.
	Appended int64
}

// Amplification returns the bytes written per byte appended.
func (r *CompactionStats) Amplification() float64 {
	return float64(r.Appended+r.Written) / float64(max(r.Appended, 1))
}

func newCompactor(s *Store) *Compactor {
	return &Compactor{store: s, kick: make(chan struct{}, 1), full: make(chan struct{}, 1), notes: make(map[segment.LSN]*fileNotes)}
}

func (r *Compactor) wake() { chans.Signal(r.kick) }

// CheckPressure asks for a pass if the disk has become nearly full since the last one. Call it regularly: other groups and other programs
// fill the disk while this log is idle.
func (r *Compactor) CheckPressure() {
	s := r.store
	if p := s.Disk.pressure(); p.urgent() && p.maxLive() > r.maxLive.Load() || s.Floor.wantsPass() {
		r.wake()
	}
}

// Run makes passes until stop is closed.
func (r *Compactor) Run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	select {
	case <-r.full: // a start begins a segment without filling one
	default:
	}
	pause := time.Duration(0)
	var due <-chan time.Time // nil while only new records can call for a pass
	if s := r.store; s.cfg.MaxHistoryTime > 0 || s.History().Bound.MaxAge > 0 {
		due = time.After(leastRound)
	} else if s.Follows() && s.Log.TotalsFrom(0).Files > 1 { // a follower's start causes no checkpoint
		due = time.After(restTime)
	}
	for {
		select {
		case <-stop:
			return
		case <-r.kick:
		case <-due:
		case <-r.full:
			if !chans.Sleep(ctx, fullSegmentDelay) {
				return
			}
		}
		due = nil
		wait, rest, err := r.compactAndCompress(ctx)
		chans.Signal(r.store.Filters.changed) // a pass follows each checkpoint and each full segment
		if ctx.Err() != nil || r.store.cfg.handingOver() {
			continue
		}
		if wait != never {
			due = time.After(wait)
		}
		pause = r.pauseAfter(err, pause)
		if rest = max(rest, pause); rest > 0 && !chans.Sleep(ctx, rest) {
			return
		}
	}
}

// A failed pass is retried with backoff, because the cause may last and segments can fill many times a second. The limit is low, because
// compaction may be the only way to free a full disk.
const (
	compactionRetry    = time.Second
	compactionRetryMax = 10 * time.Second
)

// pauseAfter returns the delay before the next pass. It logs the first of a series of failures, and the recovery.
func (r *Compactor) pauseAfter(err error, pause time.Duration) time.Duration {
	switch {
	case err != nil && pause == 0:
		r.store.cfg.Logger.Warn("compaction of log files failed; it will be retried. Until then the log takes more disk space", "error", err)
	case err == nil && pause > 0:
		r.store.cfg.Logger.Info("compaction of log files has resumed")
	}
	if err == nil {
		return 0
	}
	return min(max(2*pause, compactionRetry), compactionRetryMax)
}

// fullSegmentDelay lets one pass handle several full segments. Small ones can fill many times a second.
const fullSegmentDelay = 100 * time.Millisecond

// Stats returns the statistics so far.
func (r *Compactor) Stats() CompactionStats {
	r.mu.Lock()
	defer r.mu.Unlock()
	stats := r.mu.stats
	stats.Appended = r.store.Log.Written()
	return stats
}

// compactAndCompress makes one pass of Run. It returns when the next is due, and for how long none may begin.
func (r *Compactor) compactAndCompress(ctx context.Context) (wait, rest time.Duration, err error) {
	r.passing.Lock()
	defer r.passing.Unlock()
	p := r.beginPass()
	wait, err = p.compactDead(ctx)
	if r.store.cfg.Offline || r.store.cfg.Failed() != nil || ctx.Err() != nil {
		return never, 0, err
	}
	next, replaced := r.keepBound(ctx, p.kept.Bound)
	if wait = min(wait, next); replaced { // the pass's files are outdated
		return 0, 0, err
	}
	r.cold.noteFloor(p.kept.Floor)
	if !p.yielded && (p.replaced == 0 || !p.pressure.urgent()) { // dead files free space faster
		wait = min(wait, p.compressCold(ctx))
	}
	if wait > 0 && err == nil { // otherwise the pass's files may be outdated
		wait = min(wait, p.regroupScattered(ctx))
	}
	return wait, restAfter(len(p.files), p.pressure), err
}

// restAfter returns the pause after a pass. A survey takes time for each file, so a longer log is surveyed less often, and its surveys
// take no more CPU time per second than those of a short one.
func restAfter(files int, p pressure) time.Duration {
	const free, perFile, perFileIfUrgent = 256, 250 * time.Microsecond, 10 * time.Microsecond
	if p.urgent() {
		return time.Duration(max(files-free, 0)) * perFileIfUrgent
	}
	return time.Duration(max(files-free, 0)) * perFile
}

// Compact makes one pass over the log's mostly dead files, and more while that gives up history for a short disk.
func (r *Compactor) Compact(ctx context.Context) error {
	r.passing.Lock()
	defer r.passing.Unlock()
	for {
		p := r.beginPass()
		if _, err := p.compactDead(ctx); err != nil || !p.yielded {
			return err
		}
	}
}

// isOutdatedGroup reports whether a compaction met retired files, a newer topology snapshot or a follower that has returned. Those are not
// faults: the next pass forms new groups.
func isOutdatedGroup(err error) bool {
	return errors.Is(err, wal.ErrGone) || errors.Is(err, wal.ErrSnapshotInside) || errors.Is(err, wal.ErrKept)
}
