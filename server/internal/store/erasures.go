package store

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// An unfinished erasure is tried again after a pause, which grows while nothing changes.
const (
	erasureRetry    = 50 * time.Millisecond
	erasureRetryMax = 2 * time.Second
)

// Erasures removes the bytes of erased messages from this node's files. It stores no progress: after a start it reads the records again, so
// it also notices the files that a repair or a copy has brought. It has no timer while the node is clean.
//
// An erasure is unfinished while the state lists it, or the log has its mark. The mark goes last, once both the state and a check since
// the start say that it may.
type Erasures struct {
	store *Store
	kick  chan struct{} // capacity 1

	clean map[segment.LSN]bool // the unfinished erasures of which this node has no bytes; owned by Run

	marking sync.Mutex // held while the marks change; before mu
	mu      struct {
		sync.Mutex
		marked   []segment.LSN // immutable
		progress group.Erasing
	}
}

func newErasures(s *Store) *Erasures {
	return &Erasures{store: s, kick: make(chan struct{}, 1), clean: make(map[segment.LSN]bool)}
}

// open hides the messages of the unfinished erasures. It must precede the first read for a client.
func (e *Erasures) open() (err error) {
	s := e.store
	marked, err := s.Log.Eraser.Marked()
	if err != nil {
		return err
	}
	e.mu.Lock()
	e.mu.marked = marked
	e.mu.Unlock()
	all, err := e.listed(e.unfinished(new(s.History())))
	if err != nil && (!s.cfg.Repair || s.needsEveryRecord()) {
		return fmt.Errorf("%w; start once with --repair to continue, and then erase its messages again", err)
	}
	s.Log.Eraser.Hide(all.All())
	return nil
}

// changed is for [state.State.WatchErasures].
func (e *Erasures) changed(listed []segment.Erased) {
	if listed != nil {
		e.store.Log.Eraser.Hide(listed)
	}
	chans.Signal(e.kick)
}

// unfinished returns the records of the unfinished erasures, in ascending order.
func (e *Erasures) unfinished(kept *state.History) []segment.LSN {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(kept.Erasures, e.mu.marked))))
}

// listed reads the messages of some erasures. After an error it returns those that it could read.
func (e *Erasures) listed(records []segment.LSN) (_ *erasure.Set, failure error) {
	var all []segment.Erased
	for _, record := range records {
		listed, err := e.store.Log.Eraser.Listed(record)
		if all = append(all, listed...); err != nil {
			failure = fmt.Errorf("the unfinished erasure in record %d cannot be read: %w", record, err)
		}
	}
	return (*erasure.Set)(nil).With(all), failure
}

// Mark waits until an erasure is safe, and then tells the tools that read the folder of it.
func (e *Erasures) Mark(ctx context.Context, record segment.LSN) error {
	if err := e.store.cfg.Term.AwaitSafeAndSynced(ctx, record); err != nil {
		return err
	}
	return e.setMark(record, true)
}

func (e *Erasures) setMark(record segment.LSN, marked bool) error {
	e.marking.Lock()
	defer e.marking.Unlock()
	all, change := slices.DeleteFunc(slices.Clone(e.mu.marked), func(other segment.LSN) bool { return other == record }), e.store.Log.Eraser.Unmark
	if marked {
		all, change = append(all, record), e.store.Log.Eraser.Mark
	}
	if len(all) == len(e.mu.marked) {
		return nil
	}
	if err := change(record); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.marked = all
	return nil
}

// Progress returns how far this node has got.
func (e *Erasures) Progress() group.Erasing {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.mu.progress
}

// report changes the progress. CleanTo never falls.
func (e *Erasures) report(next group.Erasing) {
	e.mu.Lock()
	defer e.mu.Unlock()
	next.CleanTo = max(next.CleanTo, e.mu.progress.CleanTo)
	e.mu.progress = next
	if c := e.store.cfg.Term.Cluster(); c != nil {
		c.ReportErasing(e.mu.progress)
	}
}

// RewriteNow is Run for an offline command. It returns when this folder is clean.
func (e *Erasures) RewriteNow(ctx context.Context) error { return retryDelays(ctx, e.pass) }

// Run works on the unfinished erasures until stop is closed.
func (e *Erasures) Run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	for pause, last := erasureRetry, ""; ctx.Err() == nil; {
		var retry <-chan time.Time
		if err := e.pass(ctx); err != nil && ctx.Err() == nil {
			if pause = min(2*pause, erasureRetryMax); err.Error() != last {
				pause, last = erasureRetry, err.Error()
				e.logDelay(err)
			}
			e.report(group.Erasing{Holds: last, NeedsRecord: errors.Is(err, errNeedsRecord)})
			retry = time.After(pause)
		}
		select {
		case <-stop:
		case <-e.kick:
		case <-retry:
		}
	}
}

func (e *Erasures) logDelay(err error) {
	if _, routine := errors.AsType[delay](err); !routine && !e.store.cfg.handingOver() {
		e.store.cfg.Logger.Warn("erased messages are still on this node's disk; their removal will be retried", "error", err)
	}
}

// pass tries to finish all erasures on this node. Its error says what still has their bytes.
func (e *Erasures) pass(ctx context.Context) error {
	s := e.store
	kept := s.History()
	all := e.unfinished(&kept)
	if due := slices.DeleteFunc(slices.Clone(all), func(record segment.LSN) bool { return e.clean[record] }); len(due) > 0 {
		for _, record := range due {
			if !slices.Contains(kept.Erasures, record) { // it is marked, so it was safe, unless a restore has taken the log back
				continue
			}
			if err := e.Mark(ctx, record); err != nil {
				return err
			}
		}
		listed, err := e.listed(due)
		if err != nil && !s.cfg.Repair {
			return err
		}
		if err := (&scouring{store: s, erased: listed, progress: func(holds string) { e.report(group.Erasing{Holds: holds}) }}).run(ctx); err != nil {
			return err
		}
		for _, record := range due {
			e.clean[record] = true
		}
	}
	cleanTo := segment.LSN(0)
	for _, record := range all {
		if slices.Contains(kept.Erasures, record) {
			cleanTo = record
		} else if err := e.setMark(record, false); err != nil {
			return err
		} else {
			delete(e.clean, record)
		}
	}
	e.report(group.Erasing{CleanTo: cleanTo})
	return nil
}
