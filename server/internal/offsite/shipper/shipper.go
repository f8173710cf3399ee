package shipper

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
	"github.com/millrace-mq/millrace/server/internal/store"
)

const (
	// tailTimeout is how long a stopping node may upload its last records.
	tailTimeout = 3 * time.Second
	// cancelTimeout limits the wait for cancelled uploads. A call to a hung network file system cannot be interrupted.
	cancelTimeout = 500 * time.Millisecond
	// pollInterval is the time between two checks for a change that has no event.
	pollInterval = 250 * time.Millisecond
)

// Config says which log a shipper uploads.
type Config struct {
	Data    string // the node's data folder
	Group   int
	Cluster Cluster // nil on a single node
	Logger  *slog.Logger
}

// Cluster is what a shipper needs from a member of a cluster.
type Cluster interface {
	// Line returns the id of the present line, or "" while it is unknown. It must not block.
	Line() string
	// Ancestors returns the lines from which the cluster descends, in the form of groupdir.Lines.
	Ancestors(context.Context) ([]string, error)
	// Groups returns the number of groups.
	Groups() int
	// Stopping reports whether the node is shutting down, so that no other leader may follow.
	Stopping() bool
}

// Shipper uploads one group's log during one term. It implements broker.Uploader.
type Shipper struct {
	// Immutable after Start.
	cfg       Config
	target    *Target
	store     *store.Store
	streams   cold.Streams
	change    func(...access.Change) error
	cancel    context.CancelFunc
	finishing chan struct{} // closed when only the tail is left to upload
	done      chan struct{} // closed when run has returned

	progress progress
	wakeIf   atomic.Pointer[func() bool] // what the chunk goroutine waits for; nil while it is busy
	wake     chan struct{}               // capacity 1
	erased   chan struct{}               // capacity 1; an erasure waits for its note
	asks     chan chan struct{}          // requests for a check; the checking goroutine closes each when it has finished
	copying  sync.Mutex                  // held during calls to the broker, which must not outlast Stop

	rewriting semaphore // held while fragments are rewritten
}

// NewShipper returns a shipper that does nothing before Start.
func (t *Target) NewShipper(cfg Config) *Shipper {
	s := &Shipper{cfg: cfg, target: t, finishing: make(chan struct{}), done: make(chan struct{}), wake: make(chan struct{}, 1)}
	s.asks, s.erased, s.rewriting = make(chan chan struct{}), make(chan struct{}, 1), make(semaphore, 1)
	s.progress.logger = cfg.Logger.With("to", t.location.String())
	s.progress.reset("")
	return s
}

// Status does not wait for the target, and may be called at any time. See also [Shipper.Check].
func (s *Shipper) Status() api.BackupStatus {
	at := s.progress.get()
	status := at.status(s.target.location.String())
	if at.checked.IsZero() { // the shipper may not have started
		return status
	}
	if status.OldestUnsent.IsZero() && s.store.Log.Last() > at.uploaded { // the chunk goroutine has yet to notice
		oldest, _ := s.store.Log.RecordTime(at.uploaded + 1)
		status.OldestUnsent = cmp.Or(oldest, time.Now()).UTC()
	}
	if !s.store.Term().Leased() {
		status.Problem = cmp.Or(status.Problem, "this node has lost its majority, so another may have newer records")
	}
	return status
}

// Start implements broker.Uploader.
func (s *Shipper) Start(st *store.Store, streams cold.Streams, change func(...access.Change) error) {
	ctx, cancel := context.WithCancel(context.Background())
	s.store, s.streams, s.change, s.cancel = st, streams, change, cancel
	go s.run(ctx)
}

// Notice implements broker.Uploader.
func (s *Shipper) Notice() {
	if due := s.wakeIf.Load(); due != nil && (*due)() {
		chans.Signal(s.wake)
	}
}

// Stop implements broker.Uploader. A node that keeps running leaves the tail to the next leader.
func (s *Shipper) Stop() {
	if s.store == nil || chans.Closed(s.done) {
		return
	}
	if s.cfg.Cluster == nil || s.cfg.Cluster.Stopping() {
		close(s.finishing)
		s.awaitDone(tailTimeout)
		if at := s.progress.get(); at.uploaded < s.uploadable() || !at.restorable() {
			s.progress.logger.Warn("the continuous backup lacks the newest records; the next start or leader uploads them")
		}
	}
	s.cancel()
	s.awaitDone(cancelTimeout)
	s.copying.Lock()
	defer s.copying.Unlock()
}

func (s *Shipper) awaitDone(timeout time.Duration) {
	select {
	case <-s.done:
	case <-time.After(timeout):
	}
}

func (s *Shipper) run(ctx context.Context) {
	defer close(s.done)
	err := s.retry(ctx, logTask, s.markFolder)
	for again := err == nil; again; again = err == nil && !chans.Closed(s.finishing) {
		err = s.writeLine(ctx)
	}
	switch {
	case errors.Is(err, ownership.ErrFenced):
		s.progress.stop(fmt.Errorf("%w. Stop it; or, to back it up separately, %s", err, s.branchAdvice()))
	case errors.Is(err, errDiverged):
		s.progress.stop(fmt.Errorf("%w. A data folder was cloned or rolled back; to back this one up separately, %s", err, s.branchAdvice()))
		_ = s.retry(ctx, baseTask, s.holdFragments) // it fails only when the shipper stops
	}
}

func (s *Shipper) branchAdvice() string {
	if s.cfg.Cluster == nil {
		return fmt.Sprintf("rename the file %s in the data folder to %s, and restart", groupdir.BackupLine, groupdir.BackupParent)
	}
	return "restart all nodes with another --backup-to, and with this one in --cold-from"
}

// isFinal reports whether an error ends the uploads of this term.
func isFinal(err error) bool {
	return errors.Is(err, errDiverged) || errors.Is(err, ownership.ErrFenced)
}

// writeLine uploads to the present line. It returns nil when the tail is uploaded, or to start again: the cluster has begun another line,
// or the bucket is not as expected.
func (s *Shipper) writeLine(ctx context.Context) error {
	w := &lineWriter{Shipper: s, sharedAsks: make(chan chan struct{}), steady: make(semaphore, 1)}
	w.moved, w.markDue, w.cleanDue = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	w.erasing.retrying = make(semaphore, 1)
	if err := s.retry(ctx, logTask, w.openOrClean); err != nil {
		return err
	}
	var others sync.WaitGroup
	untilStop, checker := ctx, newChecker(w)
	ctx, w.cancel = context.WithCancelCause(ctx)
	defer w.cancel(nil)
	others.Go(func() { w.sendBases(ctx) })
	others.Go(func() { checker.run(ctx) })
	untilTail, stopNotes := chans.Until(ctx, s.finishing)
	defer stopNotes()
	others.Go(func() { w.sendErasures(untilTail) })
	others.Go(func() { w.keepErased(untilTail) })
	others.Go(func() { w.keepClean(untilTail) })
	others.Go(func() { w.watchShared(untilTail) })
	err := w.sendLog(ctx)
	if err != nil || !chans.Closed(s.finishing) || s.progress.get().restorable() { // otherwise the tail is useless without the pending base
		w.cancel(nil)
	}
	others.Wait()
	if errors.Is(context.Cause(ctx), errReopen) && !isFinal(err) {
		return nil
	}
	if err == nil && chans.Closed(s.finishing) && s.cfg.Cluster == nil { // in a cluster, the next leader writes the marks
		checker.markEnd(untilStop)
	}
	return err
}

// retry repeats an attempt with backoff. It gives up after a final error, or when the shipper stops.
func (s *Shipper) retry(ctx context.Context, t task, attempt func(context.Context) error) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause[t]) {
		last := chans.Closed(s.finishing)
		err := attempt(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if isFinal(err) {
			return err
		}
		// A broker cancels its backups before it stops the shipper.
		if !errors.Is(err, context.Canceled) && s.progress.report(t, err) {
			pause = firstPause
		}
		if err == nil || last {
			return err
		}
		select {
		case <-time.After(pause):
		case <-s.finishing:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lineID returns the id of the present line. It waits until a cluster knows it.
func (s *Shipper) lineID(ctx context.Context) (string, error) {
	if s.cfg.Cluster == nil {
		var id [8]byte
		rand.Read(id[:])
		return groupdir.OwnLine(s.cfg.Data, hex.EncodeToString(id[:]))
	}
	for {
		if id := s.cfg.Cluster.Line(); id != "" {
			return id, nil
		}
		if chans.Closed(s.finishing) || !chans.Sleep(ctx, pollInterval) {
			return "", context.Canceled
		}
	}
}

func (s *Shipper) ancestors(ctx context.Context) (ids []string, err error) {
	if s.cfg.Cluster != nil {
		ids, err = s.cfg.Cluster.Ancestors(ctx)
	} else {
		ids, err = groupdir.Lines(s.cfg.Data)
	}
	isCopy := groupdir.IsCopy(s.cfg.Data) // then the original may still need its line, although it is stopped
	for i := range ids {
		if id := strings.TrimSuffix(ids[i], groupdir.EndedMark); isCopy || s.checkNotStopped(id) != nil { // or another broker has continued it
			ids[i] = id
		}
	}
	return ids, err
}

func (s *Shipper) groups() int {
	if s.cfg.Cluster == nil {
		return 1
	}
	return s.cfg.Cluster.Groups()
}

// lineWriter is a shipper's work on one line.
type lineWriter struct {
	// Immutable once the goroutines have started.
	*Shipper
	lease    *ownership.Lease
	group    *offsite.Group
	moved    chan struct{} // capacity 1; the bucket has another chunk
	markDue  chan struct{} // capacity 1; the bucket has another chunk or base, which the mark may have to cover
	cleanDue chan struct{} // capacity 1; a base is complete, or the line has inherited objects
	steady   semaphore     // held during a check, and while the newest base changes
	cancel   context.CancelCauseFunc

	sharedAsks chan chan struct{} // requests for watchShared; each is closed when that is done

	awaited atomic.Uint64 // the record for which a base waits, until the next attempt to upload it

	erasing  erasing
	cleaning cleaning // owned by the goroutine that opens the line, and then by the one that cleans
}

// superseded reports whether the cluster has begun another line.
func (w *lineWriter) superseded() bool {
	if w.cfg.Cluster == nil {
		return false
	}
	id := w.cfg.Cluster.Line()
	return id != "" && id != w.lease.Line.ID
}
