package shipper

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// sharedInterval is the time between two periodic checks by watchShared. A status request may trigger one sooner.
const sharedInterval = time.Hour

// watchShared checks what a restore needs outside the line: the cold parts of streams, and that no other line is in the way. A listing may
// take minutes, so the other checks do not wait for it. As for the other objects, n pages are listed at most once in n intervals.
func (w *lineWriter) watchShared(ctx context.Context) {
	for pause := checkInterval; ; {
		done := make(chan struct{})
		select {
		case <-time.After(pause):
		case done = <-w.sharedAsks:
		case <-ctx.Done():
			return
		}
		listed, fault, err := w.checkFragments(ctx)
		if err == nil && fault != nil { // a listing may miss a fragment that is being rewritten
			listed, fault, err = w.checkFragments(ctx)
		}
		if err == nil && fault != nil {
			err = w.lease.Verify(ctx)
		}
		if pause = checkInterval; err == nil { // the other checks report a target that fails
			w.progress.report(fragmentTask, fault)
		}
		if err == nil && fault == nil {
			pause = sharedInterval
		}
		w.checkRivals(ctx)
		close(done)
		if pages := listed / w.target.pageObjects; pages > 0 {
			chans.Sleep(ctx, time.Duration(pages)*checkInterval)
		}
	}
}

// askForShared makes watchShared check, unless it is doing so or has too recently. It waits only for a short listing.
func (w *lineWriter) askForShared(ctx context.Context) {
	done := make(chan struct{})
	select {
	case w.sharedAsks <- done:
	default:
		return
	}
	select {
	case <-done:
	case <-time.After(askTimeout):
	case <-ctx.Done():
	}
}

func (w *lineWriter) checkFragments(ctx context.Context) (listed int, fault, err error) {
	all := offsite.Fragments{w.lease.Catalog}
	if former := w.target.former; former != nil {
		all = append(all, former.Catalog())
	}
	var needs []cold.Need
	err = w.whileOpen(ctx, func() error {
		needs = w.streams.OnlyCopies()
		return nil
	})
	if err != nil {
		return 0, nil, err
	}
	return all.Check(ctx, w.cfg.Group, needs)
}

func (w *lineWriter) checkRivals(ctx context.Context) {
	if w.cfg.Group != 0 {
		return
	}
	if rival, err := w.lease.Rival(ctx); err == nil {
		w.progress.update(func(at *position) { at.rival = rival })
	}
}
