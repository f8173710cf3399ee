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

// Compactor rewrites the log's files, one job at a time. Each reason states its wants, plan picks the next, and execute.go carries it out.
//
// The main reason is compaction: it replaces mostly dead files with old-generation files that hold only the live records. Otherwise one slow
// queue would keep everything written since its oldest message. The fuller the disk, the fuller the files that it takes: see pressure.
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
	erase chan struct{} // capacity 1; an erasure has begun or ended
	full  chan struct{} // capacity 1; a segment filled up. Most files to compact are far older than the last checkpoint.

	freeing  freeing                   // see PublishRate
	maxLive  atomic.Int64              // of the pressure when the last pass began
	rewrites atomic.Pointer[[]Rewrite] // see show

	passing  sync.Mutex                 // held during a pass; guards the fields below
	notes    map[segment.LSN]*fileNotes // by a file's first record
	checks   doubtChecks
	watch    drainWatch
	retries  map[retryKey]retry
	surveyed []Rewrite // see show

	floor      floorWatch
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
	return &Compactor{
		store: s, kick: make(chan struct{}, 1), erase: make(chan struct{}, 1), full: make(chan struct{}, 1),
		notes: make(map[segment.LSN]*fileNotes), retries: make(map[retryKey]retry),
	}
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

// Run makes passes until stop is closed. Erasures need no survey, so they also go on while the passes rest.
func (r *Compactor) Run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	select {
	case <-r.full: // a start begins a segment without filling one
	default:
	}
	var due, rested time.Time // due is zero while only new records can call for a pass
	passIn := func(wait time.Duration) {
		if at := time.Now().Add(max(wait, time.Until(rested))); wait != never && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	if s := r.store; s.cfg.MaxHistoryTime > 0 || s.History().Bound.MaxAge > 0 {
		passIn(leastRound)
	} else if s.Follows() && s.Log.TotalsFrom(0).Files > 1 { // a follower's start causes no checkpoint
		passIn(restTime)
	}
	for ctx.Err() == nil {
		if !due.IsZero() && time.Until(due) <= 0 {
			wait, rest := r.makePass(ctx)
			due, rested = time.Time{}, time.Now().Add(rest)
			passIn(wait)
			chans.Signal(r.store.Filters.changed) // a pass follows each checkpoint and each full segment
		}
		wait := r.stepErasures(ctx)
		if !due.IsZero() {
			wait = min(wait, time.Until(due))
		}
		var timer <-chan time.Time
		if wait != never {
			timer = time.After(wait)
		}
		select {
		case <-ctx.Done():
		case <-timer:
		case <-r.erase:
		case <-r.kick:
			passIn(0)
		case <-r.full:
			passIn(fullSegmentDelay)
		}
	}
}

// stepErasures is pass.step without a survey.
func (r *Compactor) stepErasures(ctx context.Context) time.Duration {
	r.passing.Lock()
	defer r.passing.Unlock()
	return (&pass{Compactor: r}).step(ctx)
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

// makePass has each reason state its wants, and carries out the jobs. It returns when the next pass is due, and for how long none may begin.
// Compression and regrouping read files to find their wants, so they are asked last, and get one job at most.
func (r *Compactor) makePass(ctx context.Context) (wait, rest time.Duration) {
	r.passing.Lock()
	defer r.passing.Unlock()
	s, p := r.store, r.beginPass()
	serves := func() bool { return !s.cfg.Offline && s.cfg.Failed() == nil && ctx.Err() == nil && !p.stopped }
	r.floor.note(p.kept.Floor)
	bound := time.Duration(p.kept.Bound.MaxAge) * time.Millisecond
	if bound > 0 && serves() && time.Until(r.bound.due) <= 0 {
		p.keepBound(ctx, bound)
	} else {
		p.compactDead(ctx)
	}
	if bound > 0 && serves() {
		p.lookAgain(time.Until(r.bound.due))
	}
	if serves() && !p.yielded && (p.replaced == 0 || !p.pressure.urgent()) { // dead files free space faster
		p.wantCompression()
	}
	if serves() && p.wait > 0 && p.replaced == 0 && p.outcomes[toCompact] == nil { // otherwise the pass's files may be outdated
		p.wantRegrouping(ctx)
	}
	if p.step(ctx) == 0 || p.replaced > 0 || p.stopped || p.outcomes[toCompact] != nil {
		p.lookAgain(0)
	}
	if ctx.Err() != nil || s.cfg.handingOver() {
		return never, 0
	}
	for why, err := range p.outcomes {
		r.note(retryKey{why, 0}, err)
	}
	_, wake := plan(p.wants, p.limits())
	return min(p.wait, wake), max(restAfter(len(p.files), p.pressure), time.Until(r.retries[retryKey{toCompact, 0}].notBefore))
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
		p.asked = true
		p.compactDead(ctx)
		if p.outcomes[toCompact] != nil || !p.yielded {
			return p.outcomes[toCompact]
		}
	}
}

// isOutdatedGroup reports whether a compaction met retired files, a newer topology snapshot or a follower that has returned. Those are not
// faults: the next pass forms new groups.
func isOutdatedGroup(err error) bool {
	return errors.Is(err, wal.ErrGone) || errors.Is(err, wal.ErrSnapshotInside) || errors.Is(err, wal.ErrKept)
}
