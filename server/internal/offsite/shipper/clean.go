package shipper

import (
	"context"
	"errors"
	"time"
)

// failingCleanInterval is the time between two cleanings while uploads fail. The target may be full, and get room as objects expire.
const failingCleanInterval = time.Hour

// cleaning is what a line's cleanings remember.
type cleaning struct {
	last           time.Time
	fragmentsClean bool // no fragment can become needless before the next base
}

// keepClean deletes what has expired: at first, after each base, and daily. It waits for no upload, because a full target accepts none.
func (w *lineWriter) keepClean(ctx context.Context) {
	if w.progress.get().base.Last > 0 {
		w.clean(ctx)
	}
	for opened := time.Now(); ; {
		select {
		case <-w.cleanDue:
			w.cleaning.fragmentsClean = false
		case <-time.After(failingCleanInterval):
			if w.progress.get().problem() == nil && min(time.Since(w.cleaning.last), time.Since(opened)) < baseInterval {
				continue
			}
		case <-ctx.Done():
			return
		}
		w.clean(ctx)
		w.retryErasures() // the fragments that they wait for may have expired
	}
}

func (w *lineWriter) clean(ctx context.Context) {
	w.cleaning.last = time.Now()
	if err := w.deleteExpired(ctx, w.cleaning.last.Add(-w.target.keep)); err != nil && ctx.Err() == nil {
		w.progress.logger.Warn("old backup objects were not deleted; this is retried within a day", "error", err)
	}
}

func (w *lineWriter) deleteExpired(ctx context.Context, cutoff time.Time) error {
	rights, err := w.lease.Rights(ctx)
	if err != nil {
		return err
	}
	if err := w.group.Clean(ctx, cutoff); err != nil {
		return err
	}
	if w.cfg.Group == 0 {
		err = rights.DeleteReplaced(ctx, w.groups(), cutoff)
	}
	return errors.Join(err, w.cleanFragments(ctx, rights.Owned))
}

// cleanFragments deletes the fragments of some lines that nothing needs.
func (w *lineWriter) cleanFragments(ctx context.Context, lines []string) error {
	if w.cleaning.fragmentsClean {
		return nil
	}
	trim := w.store.History().Bound.MaxAge > 0
	if trim {
		if err := w.rewriting.acquire(ctx); err != nil {
			return err
		}
		defer w.rewriting.release()
	}
	again, err := w.lease.Catalog.CleanFragments(ctx, w.lease.Line.ID, lines, w.cfg.Group, trim)
	w.cleaning.fragmentsClean = !again
	return err
}
