package shipper

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// HoldsErased implements broker.Uploader. The broker repeats the question until the answer is "", so a call also asks for an attempt.
func (s *Shipper) HoldsErased(record segment.LSN) string {
	at := s.progress.get()
	foreign, attempted := at.erased[record]
	switch {
	case !attempted:
		chans.Signal(s.erased)
		return "the continuous backup does not know of the erasure yet, or has cold messages to rewrite"
	case foreign != "":
		return fmt.Sprintf("the messages are hidden, but are in cold objects of another broker, whose line is %s. Erase them there too; or, if "+
			"that broker is gone for good, fence it with 'millrace target take-over %s --line %s --original %s'", foreign, s.target.location, at.line, foreign)
	}
	return ""
}

// retryErasures forgets the attempts that have met another broker's fragments.
func (s *Shipper) retryErasures() {
	s.progress.update(func(at *position) {
		at.erased = maps.Clone(at.erased)
		maps.DeleteFunc(at.erased, func(_ segment.LSN, foreign string) bool { return foreign != "" })
	})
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
	unfinished := w.store.History().Erasures
	for _, record := range unfinished {
		before := w.progress.get()
		if _, attempted := before.erased[record]; attempted {
			continue
		}
		if err := w.store.Term().AwaitSafeAndSynced(ctx, record); err != nil {
			return context.Canceled // the term has ended
		}
		foreign, err := w.erase(ctx, record)
		if err != nil {
			return err
		}
		w.progress.update(func(at *position) {
			results := map[segment.LSN]string{}
			for _, other := range unfinished {
				if result, attempted := at.erased[other]; attempted {
					results[other] = result
				}
			}
			if at.erased = results; foreign == "" || at.news.Inherited == before.news.Inherited { // otherwise the attempt is outdated
				results[record] = foreign
			}
		})
	}
	return nil
}

// erase notes an erasure, and removes its messages from the broker's fragments. The log hides them already, so only the uploads under way
// can still have them. It returns a line whose fragments this broker reads, but must not rewrite, or "".
func (w *lineWriter) erase(ctx context.Context, record segment.LSN) (foreign string, _ error) {
	listed, err := w.store.Log.Eraser.Listed(record)
	if err != nil || listed == nil {
		return "", err
	}
	if err := w.lease.Catalog.NoteErasure(ctx, w.lease.Line.ID, w.cfg.Group, record, listed); err != nil {
		return "", err
	}
	needs, err := w.needs(ctx) // it waits for the uploads
	if err != nil {
		return "", err
	}
	if err := w.rewriting.acquire(ctx); err != nil {
		return "", err
	}
	defer w.rewriting.release()
	rights, err := w.lease.Rights(ctx)
	if err != nil {
		return "", err
	}
	if foreign, err = rights.Erase(ctx, w.cfg.Group, (*erasure.Set)(nil).With(listed), needs); err != nil {
		return "", err
	}
	return foreign, w.lease.Verify(ctx) // the listing of a folder that was unmounted meanwhile is empty
}
