package shipper

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// HasErasure implements broker.Uploader. The broker repeats the question until the answer is yes, so each call also asks for an attempt.
func (s *Shipper) HasErasure(record segment.LSN) bool {
	if record <= s.progress.get().erasedTo {
		return true
	}
	chans.Signal(s.erased)
	return false
}

// ErasedExpires returns by when the backup has deleted the objects with the messages of an erasure that was finished at a time. That takes
// a base after it, the keep time, and a cleaning.
func (t *Target) ErasedExpires(finished time.Time) time.Time {
	return finished.Add(t.keep + 2*baseInterval)
}

// sendErasures notes the unfinished erasures in the bucket, and removes their messages from the cold parts of streams.
func (w *lineWriter) sendErasures(ctx context.Context) {
	for chans.Await(ctx, w.erased) && w.retry(ctx, erasureTask, w.noteErasures) == nil {
	}
}

func (w *lineWriter) noteErasures(ctx context.Context) error {
	for _, record := range w.store.History().Erasures {
		if record <= w.progress.get().erasedTo {
			continue
		}
		if err := w.store.Term().AwaitSafeAndSynced(ctx, record); err != nil {
			return context.Canceled // the term has ended
		}
		listed, err := w.store.Log.Eraser.Listed(record)
		if err == nil && listed != nil {
			err = w.target.catalog.NoteErasure(ctx, w.line.ID, w.cfg.Group, record, listed)
		}
		if err == nil && listed != nil {
			err = w.eraseFragments(ctx, (*erasure.Set)(nil).With(listed))
		}
		if err != nil {
			return err
		}
		w.progress.update(func(at *position) { at.erasedTo = record })
	}
	return nil
}
