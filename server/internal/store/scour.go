package store

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// delay is a reason why a scouring must be repeated, although nothing has failed.
type delay string

func (d delay) Error() string { return string(d) }

// scouring removes from a data folder all bytes of messages that the log does not have: erased ones, and those that reuse, a repair or a cut
// has left behind.
type scouring struct {
	store    *Store
	erased   *erasure.Set       // may be nil
	progress func(holds string) // may be nil
}

// Scour removes the bytes of all messages that the log no longer has. It waits for the files that are being sealed.
func (e *Erasures) Scour(ctx context.Context) error {
	return retryDelays(ctx, (&scouring{store: e.store}).run)
}

// run makes one attempt. Its error says what still has such bytes.
func (c *scouring) run(ctx context.Context) error {
	s := c.store
	if err := c.rewriteAll(ctx); err != nil {
		return err
	}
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
		return delay("a backup or a copy between nodes that is under way")
	}
	return nil
}

// rewriteAll rewrites the files that it may, and returns the first obstacle of the others.
func (c *scouring) rewriteAll(ctx context.Context) (obstacle error) {
	s := c.store
	files := s.Log.Eraser.Holding(c.erased)
	for _, stale := range s.Log.Eraser.Stale() {
		if !slices.ContainsFunc(files, func(f wal.SegmentInfo) bool { return f.Base == stale.Base }) {
			files = append(files, stale)
		}
	}
	left := len(files)
	for _, f := range slices.Backward(files) { // the newest may have to be ended first
		if c.progress != nil && obstacle == nil {
			c.progress(units.Count(left, "log file") + ", being rewritten")
		}
		switch err := c.rewrite(ctx, f); {
		case err == nil:
			left--
		case ctx.Err() != nil:
			return ctx.Err()
		case obstacle == nil:
			obstacle = err
		}
	}
	if obstacle != nil {
		return fmt.Errorf("%s: %w", units.Count(left, "log file"), obstacle)
	}
	return nil
}

const errNeedsRecord = delay("the leader must write another record first")

var errNoRoomToRewrite = errors.New("the disk is too full for the rewrite")

// rewrite replaces one file, or prepares for that and says what it waits for.
func (c *scouring) rewrite(ctx context.Context, f wal.SegmentInfo) error {
	s := c.store
	if !f.Sealed {
		if err := s.Log.EndSegment(f.Base); errors.Is(err, wal.ErrFull) {
			return errNoRoomToRewrite
		} else if err != nil {
			return err
		}
		s.Log.SyncSoon()
		return delay("the newest is being ended")
	}
	if err := c.awaitedBy(f); err != nil {
		return err
	}
	if s.Disk.WorkingSpace() < f.End {
		return errNoRoomToRewrite
	}
	got, err := s.Log.Eraser.Rewrite(ctx, f, c.erased)
	switch cluster := s.cfg.Term.Cluster(); {
	case err == nil:
		s.Compactor.report(fileGroup{f.Base, f.Last, f.Size}, got, true)
		chans.Signal(s.Filters.changed)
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

// awaitedBy says what still needs the batches of a sealed file, and asks it to let go where that is possible.
func (c *scouring) awaitedBy(f wal.SegmentInfo) error {
	s := c.store
	if c := s.cfg.Term.Cluster(); c != nil {
		c.GiveUpBelow(f.Last + 1)
	}
	switch {
	case f.Old || s.cfg.Offline:
		return nil
	case s.Follows() && f.Last == s.Log.Last(): // a start has sealed it, but the leader's next batch may continue it
		return errNeedsRecord
	case f.Last < s.Floor.regroupableBelow():
		return nil
	case f.Last > s.Index.Mark():
		s.Checkpoints.want()
		return delay("a checkpoint must come first")
	case f.Last >= s.Floor.uploadsFrom():
		return delay("the continuous backup must catch up first")
	}
	return delay("the leader must release it first")
}

// retryDelays repeats an attempt for as long as its error is a delay, but for at most a minute.
func retryDelays(ctx context.Context, attempt func(context.Context) error) error {
	for began := time.Now(); ; {
		err := attempt(ctx)
		if _, waits := errors.AsType[delay](err); !waits || time.Since(began) > time.Minute || !chans.Sleep(ctx, erasureRetry) {
			return err
		}
	}
}
