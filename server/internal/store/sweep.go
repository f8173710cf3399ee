package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// sweep is the work of one erasure on this node. First the files with its messages are rewritten, and those with stale bytes that cannot be
// zeroed in place, which may be of any message. Then the folder is scoured of what reuse, a repair or a cut has left behind. No sweep waits for
// the files of another.
type sweep struct {
	record segment.LSN
	began  time.Time
	listed *erasure.Set
	holds  map[lookup.Identity]bool // the files that have been checked; nil until the erasure is marked and read
	wants  []want
	logged bool // the state lists it. Otherwise it is finished, or a restore has taken the log back
	clean  bool
}

const (
	errNeedsRecord = delay("the leader must write another record first")
	errBeingEnded  = delay("the newest is being ended")
)

// maxReported bounds the single erasures in a report. The newest are reported, so that none waits for older ones.
const maxReported = 256

// wantScouring begins a sweep without messages.
func (e *Erasures) wantScouring() {
	e.sweeps = append([]*sweep{{holds: map[lookup.Identity]bool{}}}, slices.DeleteFunc(e.sweeps, func(w *sweep) bool { return w.record == 0 })...)
}

// wants returns the wants of all sweeps. Those with the fewest files come first, so a small erasure overtakes a large one.
func (e *Erasures) wants(ctx context.Context) (all []want) {
	s, r := e.store, e.store.Compactor
	e.begun.Store(false)
	kept := s.History()
	for _, record := range e.unfinished(&kept) {
		if i, found := slices.BinarySearchFunc(e.sweeps, record, func(w *sweep, record segment.LSN) int { return cmp.Compare(w.record, record) }); !found {
			e.sweeps = slices.Insert(e.sweeps, i, &sweep{record: record})
		}
	}
	stale := sync.OnceValue(func() []wal.SegmentInfo {
		return slices.DeleteFunc(s.Log.Eraser.Stale(), func(f wal.SegmentInfo) bool { return s.Log.Eraser.ZeroGap(ctx, f) })
	})
	e.sweeps = slices.DeleteFunc(e.sweeps, func(w *sweep) (ended bool) {
		_, logged := slices.BinarySearch(kept.Erasures, w.record)
		if logged && !w.logged { // its number may have been that of an older mark
			*w = sweep{record: w.record, began: time.Now()}
		}
		var err error
		if w.logged = logged; w.clean && !logged {
			err = e.setMark(w.record, false)
		} else if !w.clean && w.holds == nil {
			err = e.read(ctx, w)
		}
		poll := min(max(time.Since(w.began)/2, erasureRetry), erasureRetryMax)
		if w.wants = nil; err != nil {
			r.note(retryKey{toErase, w.record}, err)
			w.wants = []want{{delay: err, poll: poll}}
		} else if !w.clean {
			w.wants = e.wantsOf(w, stale(), poll)
		}
		return w.clean && !logged && err == nil
	})
	for _, w := range slices.SortedStableFunc(slices.Values(e.sweeps), func(a, b *sweep) int { return len(a.wants) - len(b.wants) }) {
		all = append(all, w.wants...)
	}
	if len(all) == 0 {
		maps.DeleteFunc(r.retries, func(key retryKey, _ retry) bool { return key.reason == toErase })
	}
	return all
}

// read marks an erasure and reads its messages.
func (e *Erasures) read(ctx context.Context, w *sweep) error {
	if w.logged {
		if err := e.Mark(ctx, w.record); err != nil {
			return err
		}
	}
	listed, err := e.listed(w.record)
	if err != nil && !e.store.cfg.Repair {
		return err
	}
	w.listed, w.holds = w.listed.With(listed), make(map[lookup.Identity]bool)
	// The state lists an erasure just before it is hidden, and Holds finds only hidden messages.
	e.store.Log.Eraser.Hide(w.listed.All())
	return nil
}

// wantsOf returns the files that a sweep has left, newest first, or else its scouring. It asks others to let go of those files.
func (e *Erasures) wantsOf(w *sweep, stale []wal.SegmentInfo, poll time.Duration) (wants []want) {
	s, retries := e.store, e.store.Compactor.retries
	files := slices.Clone(stale)
	for f := range s.Log.SegmentsFrom(0) {
		if len(w.listed.Within(segment.Range{From: f.Base, To: f.Last})) == 0 || slices.Contains(stale, f) {
			continue
		}
		id := lookup.IdentityOf(f)
		if _, checked := w.holds[id]; !checked {
			w.holds[id] = s.Log.Eraser.Holds(f, w.listed)
		}
		if w.holds[id] {
			files = append(files, f)
		}
	}
	for _, f := range slices.Backward(files) {
		next := want{fileGroup: fileGroup{f.Base, f.Last, f.Size}, poll: poll, retry: retries[retryKey{toErase, f.Base}]}
		next.run = func(ctx context.Context) error { return e.rewrite(ctx, f) }
		if f.Sealed {
			next.batches, next.cost = !f.Old, f.End
			if c := s.cfg.Term.Cluster(); c != nil {
				c.GiveUpBelow(f.Last + 1)
			}
			if next.batches && !s.cfg.Offline && s.Follows() && f.Last == s.Log.Last() {
				next.delay = errNeedsRecord // a start has sealed it, but the leader's next batch may continue it
			} else if next.batches && !s.cfg.Offline && f.Last > s.Index.Mark() {
				s.Checkpoints.want()
			}
		}
		wants = append(wants, next)
	}
	if len(wants) == 0 {
		return []want{{retry: retries[retryKey{toErase, 0}], run: e.scour}}
	}
	return wants
}

// within returns the messages that a rewrite of some files must leave out.
func (e *Erasures) within(v fileGroup) *erasure.Set {
	var all []segment.Erased
	for _, w := range e.sweeps {
		all = append(all, w.listed.Within(segment.Range{From: v.from, To: v.to})...)
	}
	return (*erasure.Set)(nil).With(all)
}

// rewrite replaces one file for all sweeps, or ends it if it is the active segment.
func (e *Erasures) rewrite(ctx context.Context, f wal.SegmentInfo) (err error) {
	s, v := e.store, fileGroup{f.Base, f.Last, f.Size}
	var got wal.Compacted
	if f.Sealed {
		got, err = s.Log.Eraser.Rewrite(ctx, f, e.within(v))
	} else {
		err = cmp.Or(s.Log.EndSegment(f.Base), error(errBeingEnded))
		s.Log.SyncSoon()
	}
	switch cluster := s.cfg.Term.Cluster(); {
	case err == nil:
		s.Compactor.report(v, got, true)
		chans.Signal(s.Filters.changed)
		for fresh := range s.Log.SegmentsFrom(f.Base) {
			for _, w := range e.sweeps {
				if w.listed != nil && fresh.Base == f.Base {
					w.holds[lookup.IdentityOf(fresh)] = false
				}
			}
			break
		}
	case isOutdatedGroup(err):
		return delay("it has just been replaced")
	case platform.IsDiskFull(err) || errors.Is(err, wal.ErrFull):
		return errNoRoomToRewrite
	case errors.Is(err, segment.ErrCorrupt) && cluster != nil:
		cluster.Damaged(err)
	case errors.Is(err, segment.ErrCorrupt):
		return fmt.Errorf("%s is damaged; see 'millrace log verify'", filepath.Base(f.Path))
	}
	return err
}

// scour removes the bytes that belong to no file of the log, and so ends the sweeps that have no file left.
func (e *Erasures) scour(ctx context.Context) error {
	s := e.store
	if err := s.Log.Eraser.Scour(ctx); errors.Is(err, wal.ErrBusy) {
		return delay("the log's spare files")
	} else if err != nil {
		return fmt.Errorf("the log's spare files: %w", err)
	}
	if len(s.Log.Eraser.Stale()) > 0 { // sealed meanwhile, on a full disk
		return delay("the unused part of a log file")
	}
	if err := groupdir.RemoveSetAside(s.cfg.Data); err != nil {
		return fmt.Errorf("files that were kept for inspection: %w", err)
	}
	if groupdir.HasStaged(s.cfg.Data) {
		return errHeld
	}
	for _, w := range e.sweeps {
		if len(w.wants) == 1 && w.wants[0].to == 0 && w.wants[0].delay == nil {
			*w = sweep{record: w.record, logged: w.logged, clean: true}
		}
	}
	return nil
}

// holder says what has the bytes of a sweep that is not clean, and returns its first obstacle.
func (w *sweep) holder(l *limits) (holds string, obstacle error) {
	for i := 0; i < len(w.wants) && obstacle == nil; i++ {
		_, obstacle = l.obstacle(&w.wants[i])
		obstacle = cmp.Or(obstacle, w.wants[i].retry.err) // it counts until an attempt succeeds
	}
	switch files := units.Count(len(w.wants), "log file"); {
	case w.wants[0].to == 0:
		return cmp.Or(obstacle, error(delay("the log's spare files"))).Error(), obstacle
	case obstacle == nil:
		return files + ", being rewritten", nil
	default:
		return files + ": " + obstacle.Error(), fmt.Errorf("%s: %w", files, obstacle)
	}
}

// report publishes the progress of the sweeps. CleanTo never falls.
func (e *Erasures) report(l *limits) {
	next, first, later := group.Erasing{CleanTo: e.Progress().CleanTo, Later: make(map[segment.LSN]string)}, error(nil), false
	for i, w := range e.sweeps {
		holds := ""
		if !w.clean {
			var obstacle error
			holds, obstacle = w.holder(l)
			first = cmp.Or(first, obstacle)
			next.NeedsRecord = next.NeedsRecord || slices.ContainsFunc(w.wants, func(w want) bool { return errors.Is(w.delay, errNeedsRecord) })
		}
		if !w.logged || w.record <= next.CleanTo {
			continue
		}
		if later, next.Holds = later || !w.clean, cmp.Or(next.Holds, holds); !later {
			next.CleanTo = w.record
		} else if i >= len(e.sweeps)-maxReported {
			next.Later[w.record] = holds
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.progress, e.mu.obstacle = next, first
	if c := e.store.cfg.Term.Cluster(); c != nil {
		c.ReportErasing(next)
	}
}
