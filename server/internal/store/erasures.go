package store

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// An unfinished erasure is tried again after a pause, which grows while nothing changes.
const (
	erasureRetry    = 50 * time.Millisecond
	erasureRetryMax = 2 * time.Second
)

// Erasures has the [Compactor] remove the bytes of erased messages from this node's files. It stores no progress: after a start it reads the records again, so
// it also notices the files that a repair or a copy has brought. It has no timer while the node is clean.
//
// An erasure is unfinished while the state lists it, or the log has its mark. The mark goes last, once both the state and a check since
// the start say that it may.
type Erasures struct {
	store *Store
	kick  chan struct{} // capacity 1

	begun atomic.Bool // an erasure has been marked since the compactor last asked for the wants

	// Guarded by Compactor.passing.
	sweeps []*sweep // ascending; record 0 stands for a scouring without messages

	marking sync.Mutex // held while the marks change; before mu
	mu      struct {
		sync.Mutex
		marked   []segment.LSN // immutable
		progress group.Erasing
		obstacle error // of the oldest erasure that is held up
	}
}

func newErasures(s *Store) *Erasures {
	return &Erasures{store: s, kick: make(chan struct{}, 1)}
}

// open hides the messages of all erasures. It must precede the first read for a client.
func (e *Erasures) open() (err error) {
	s := e.store
	marked, err := s.Log.Eraser.Marked()
	if err != nil {
		return err
	}
	e.mu.Lock()
	e.mu.marked = marked
	e.mu.Unlock()
	var all []segment.Erased
	for _, record := range e.unfinished(new(s.History())) {
		listed, err := e.listed(record)
		if all = append(all, listed...); err != nil && (!s.cfg.Repair || s.needsEveryRecord()) {
			return fmt.Errorf("%w; start once with --repair to continue, and then erase its messages again", err)
		}
	}
	s.Log.Eraser.Hide(append(all, s.Erased().All()...))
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

func (e *Erasures) listed(record segment.LSN) ([]segment.Erased, error) {
	listed, err := e.store.Log.Eraser.Listed(record)
	if err != nil {
		err = fmt.Errorf("the unfinished erasure in record %d cannot be read: %w", record, err)
	}
	return listed, err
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

// Run marks new erasures and tells the compactor of each change, until stop is closed. The marks must not wait for a running job.
func (e *Erasures) Run(stop <-chan struct{}) {
	ctx, cancel := chans.Until(context.Background(), stop)
	defer cancel()
	for last := segment.LSN(0); chans.Woken(e.kick, stop); chans.Signal(e.store.Compactor.erase) {
		for _, record := range e.store.History().Erasures {
			if record > last {
				e.begun.Store(true)
				last, _ = record, e.Mark(ctx, record) // the compactor tries again, and reports the error
			}
		}
	}
}

// Scour is for an offline command. It returns when the folder has no bytes of erased messages, nor of others that the log no longer has.
// It waits out delays, such as a file that is being sealed, for up to a minute.
func (e *Erasures) Scour(ctx context.Context) error {
	r := e.store.Compactor
	r.passing.Lock()
	e.wantScouring()
	r.passing.Unlock()
	for began := time.Now(); ctx.Err() == nil; {
		wait := r.stepErasures(ctx)
		e.mu.Lock()
		err := e.mu.obstacle
		e.mu.Unlock()
		if wait == never {
			return nil
		} else if wait > 0 && err != nil && (!isDelay(err) || time.Since(began) > time.Minute) {
			return err
		}
		chans.Sleep(ctx, min(wait, erasureRetry))
	}
	return ctx.Err()
}
