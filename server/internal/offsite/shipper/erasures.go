package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/restorer"
)

// The log knows all erasures, so a target that has missed or lost some is told whenever its line is opened, and then hourly. Each unfinished
// erasure has a goroutine of its own, and so does what the target has missed.

const (
	notesInterval = time.Hour
	// stuckPause is the longest time between two attempts that wait for an operator.
	stuckPause = time.Minute
)

// readOnly says that some messages are in fragments which this broker reads, but must not rewrite.
type readOnly string

func (r readOnly) Error() string { return string(r) }

var errNotYet = errors.New("the continuous backup does not know of the erasure yet, or has cold messages to rewrite")

// isStuck reports whether only an operator can remove an obstacle.
func isStuck(err error) bool {
	return errors.As(err, new(readOnly)) || errors.Is(err, offsite.ErrDamaged) || errors.Is(err, offsite.ErrKey) ||
		errors.Is(err, bucket.ErrArchived) || errors.Is(err, bucket.ErrVersions)
}

// HoldsErased implements broker.Uploader. The broker repeats the question until the answer is "", so a call also asks for an attempt.
func (s *Shipper) HoldsErased(record segment.LSN) (why string, stuck bool) {
	obstacle, begun := s.progress.get().erased[record]
	if !begun {
		chans.Signal(s.erased)
		obstacle = errNotYet
	}
	if obstacle == nil {
		return "", false
	}
	return obstacle.Error(), isStuck(obstacle)
}

// Erased returns by when the backup has deleted the objects with the messages of an erasure that was finished at a time. That takes a base
// after it, the keep time, and a cleaning. The time is zero if they outlast that. outOfReach names what the broker cannot clear.
func (t *Target) Erased(finished time.Time) (expires time.Time, outOfReach []string) {
	if t.location.Versioned() {
		outOfReach = append(outOfReach, "the old versions that the bucket keeps of the continuous backup's log, until a lifecycle rule expires them")
	} else {
		expires = finished.Add(t.keep + 2*baseInterval)
	}
	if t.former != nil {
		outOfReach = append(outOfReach, "the backups in --cold-from, which this broker only reads")
	}
	return expires, outOfReach
}

// erasing is a line's work on erasures.
type erasing struct {
	// These are owned by the goroutine that opens the line, and then by keepErased.
	shared bool         // the notes and the log have been compared lately
	missed *erasure.Set // what the target has been told late, and has yet to be cleared of

	links restorer.Links // guarded by the target's only slot for searches

	noting   sync.Mutex // held while the notes change
	retrying semaphore  // held during a repeated attempt, so that those do not crowd out the first ones

	mu   sync.Mutex
	news chan struct{} // closed when an obstacle may be gone; nil while nothing waits for that
}

func (e *erasing) whenNews() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.news == nil {
		e.news = make(chan struct{})
	}
	return e.news
}

// retryErasures repeats the attempts that have met an obstacle.
func (w *lineWriter) retryErasures() {
	e := &w.erasing
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.news != nil {
		close(e.news)
		e.news = nil
	}
}

// shareErasures gives the line's notes all finished erasures, and the log those that only the notes have: the work of an earlier release,
// and the relatives that only the backup has.
func (w *lineWriter) shareErasures(ctx context.Context) error {
	w.erasing.noting.Lock()
	defer w.erasing.noting.Unlock()
	logged, line := w.store.Erased(), w.lease.Line
	noted, err := w.lease.Catalog.CompleteNotes(ctx, line.ID, w.cfg.Group, logged)
	if err != nil {
		return err
	}
	err = w.whileOpen(ctx, func() error {
		return w.store.KeepErased(w.store.Term(), w.unstored(noted.Timed().Without(w.store.Erased())))
	})
	if err != nil {
		w.progress.logger.Debug("the log has not taken the erasures in the backup's notes", "error", err) // the next round tries again
	}
	missed := logged.Without(noted)
	if missed != nil && line.Parent != "" {
		done, _ := w.lease.Catalog.Erased(ctx, line.Parent, nil, w.cfg.Group) // otherwise the parent's work is repeated
		missed = missed.Without(done)
	}
	w.erasing.missed, w.erasing.shared = w.erasing.missed.With(missed.All()), true
	return nil
}

// unstored returns those of some messages that the log has in no file, or only as erased ones.
func (w *lineWriter) unstored(some *erasure.Set) *erasure.Set {
	view := w.store.Log.NewView()
	return some.Where(func(e segment.Erased) bool {
		defer view.Release()
		has := false
		err := view.Read(e.LSN, func(r segment.Record) error {
			_, has = (*erasure.Set)(nil).With([]segment.Erased{e}).Apply(r)
			return nil
		})
		return err == nil && !has || errors.Is(err, segment.ErrGone)
	})
}

// keepErased clears the target of the finished erasures that it has missed, and of the messages in fragments that have come back.
func (w *lineWriter) keepErased(ctx context.Context) {
	for e := &w.erasing; e.shared || w.retry(ctx, erasureTask, w.shareErasures) == nil; e.shared = false {
		if err := w.clearMissed(ctx, e.missed); err == nil {
			e.missed = nil
		} else if ctx.Err() == nil {
			w.progress.logger.Warn("erased messages are hidden, but may be in objects of the target; their removal will be retried", "error", err)
		}
		if !chans.Sleep(ctx, notesInterval) {
			return
		}
	}
}

func (w *lineWriter) clearMissed(ctx context.Context, missed *erasure.Set) error {
	logged := w.store.Erased()
	if logged == nil {
		return nil
	}
	missed, err := w.noteRelatives(ctx, missed)
	back, listErr := w.lease.Catalog.ErasedInTwins(ctx, w.cfg.Group, logged)
	if missed = missed.With(back.All()); missed != nil && listErr == nil {
		listErr = w.rewrite(ctx, offsite.Erasing{Erased: missed})
	}
	return errors.Join(err, listErr)
}

// sendErasures starts the work on each unfinished erasure.
func (w *lineWriter) sendErasures(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for chans.Await(ctx, w.erased) {
		unfinished := w.store.History().Erasures
		w.progress.update(func(at *position) {
			obstacles := make(map[segment.LSN]error, len(unfinished))
			for _, record := range unfinished {
				obstacle, begun := at.erased[record]
				if obstacles[record] = obstacle; !begun {
					obstacles[record] = errNotYet
					running.Go(func() { w.sendErasure(ctx, record) })
				}
			}
			at.erased = obstacles
		})
	}
}

// sendErasure notes an erasure in the target, and removes its messages from the cold parts of streams. It reports what is in the way.
func (w *lineWriter) sendErasure(ctx context.Context, record segment.LSN) {
	if w.store.Term().AwaitSafeAndSynced(ctx, record) != nil {
		return // the term has ended
	}
	var job erasureJob
	err := w.retry(ctx, erasureTask, func(ctx context.Context) error {
		err := w.whileOpen(ctx, func() error {
			listed, err := w.store.Log.Eraser.Listed(record)
			job.erased = job.erased.With(listed)
			return err
		})
		if err != nil {
			return err
		}
		return w.note(ctx, job.erased)
	})
	if err != nil {
		return
	}
	for pause := firstPause; ; pause = min(2*pause, stuckPause) {
		news := w.erasing.whenNews()
		obstacle := w.clear(ctx, &job)
		if ctx.Err() != nil {
			return
		}
		w.progress.update(func(at *position) {
			at.erased = maps.Clone(at.erased)
			at.erased[record] = obstacle
		})
		var retry <-chan time.Time
		switch {
		case obstacle == nil:
			return
		case !isStuck(obstacle):
			retry = time.After(min(pause, longestPause[erasureTask]))
		case !errors.As(obstacle, new(readOnly)):
			retry = time.After(pause)
		}
		select {
		case <-retry:
		case <-news:
		case <-ctx.Done():
			return
		}
	}
}

// erasureJob is an erasure that the target has a note of.
type erasureJob struct {
	erased              *erasure.Set
	tried, hasRelatives bool
}

func (w *lineWriter) note(ctx context.Context, erased *erasure.Set) error {
	if erased == nil {
		return nil
	}
	w.erasing.noting.Lock()
	defer w.erasing.noting.Unlock()
	if err := w.lease.Catalog.NoteErased(ctx, w.lease.Line.ID, w.cfg.Group, erased); err != nil {
		return err
	}
	return w.lease.Verify(ctx) // a store is not identified before each put
}

// clear makes one attempt at the rest of an erasure. The log hides its messages already, so only the uploads under way can still have them.
func (w *lineWriter) clear(ctx context.Context, job *erasureJob) error {
	if job.erased == nil {
		return nil
	}
	if job.tried {
		if err := w.erasing.retrying.acquire(ctx); err != nil {
			return err
		}
		defer w.erasing.retrying.release()
	}
	var unsearched error
	job.tried = true
	if !job.hasRelatives {
		job.erased, unsearched = w.noteRelatives(ctx, job.erased)
		job.hasRelatives = unsearched == nil
	}
	needs, err := w.needs(ctx) // it waits for the uploads
	if err != nil {
		return err
	}
	e := offsite.Erasing{Line: w.lease.Line.ID, Group: w.cfg.Group, Erased: job.erased, Needs: needs}
	if err := cmp.Or(w.rewrite(ctx, e), unsearched); err != nil {
		return err
	}
	return w.checkFormer(ctx, e)
}

// rewrite removes messages from the broker's fragments.
func (w *lineWriter) rewrite(ctx context.Context, e offsite.Erasing) error {
	e.Group, e.Turn = w.cfg.Group, func(ctx context.Context) (func(), error) { return w.rewriting.release, w.rewriting.acquire(ctx) }
	rights, err := w.lease.Rights(ctx)
	if err != nil {
		return err
	}
	foreign, err := rights.Erase(ctx, e)
	if err := cmp.Or(w.lease.Verify(ctx), err); err != nil { // the listing of a folder that was unmounted meanwhile is empty
		return fmt.Errorf("the messages are hidden, but may be in cold objects: %w", err)
	} else if foreign == "" {
		return nil
	}
	return readOnly(fmt.Sprintf("the messages are hidden, but are in cold objects of another broker, whose line is %s. Erase them there too; or, if "+
		"that broker is gone for good, fence it with 'millrace target take-over %s --line %s --original %s'", foreign, w.target.location, w.lease.Line.ID, foreign))
}

// checkFormer returns an error if the fragments that the broker reads in its former target may have one of some messages.
func (w *lineWriter) checkFormer(ctx context.Context, e offsite.Erasing) error {
	former, mayHave := w.target.former, false
	if former == nil {
		return nil
	}
	if err := w.whileOpen(ctx, func() error { mayHave = w.streams.MayHave(e.Erased); return nil }); !mayHave {
		return err
	}
	line, err := former.Catalog().EraseFragments(ctx, e) // it owns none of them
	if line != "" {
		return readOnly(fmt.Sprintf("the messages are hidden, but are in cold objects in %s, which this broker only reads. "+
			"Copy that target's folder cold/ to %s, restart without --cold-from, and delete the former target", former, w.target.location))
	}
	if err == nil { // an absent folder lists nothing
		var fault error
		_, fault, err = w.checkFragments(ctx)
		err = cmp.Or(err, fault)
	}
	if err != nil {
		return fmt.Errorf("the messages are hidden, but may be in cold objects in %s: %w", former, err)
	}
	return nil
}

// noteRelatives returns some messages with the originals and copies that only the backup has, after it has noted those. With an error, it
// returns them as they are.
func (w *lineWriter) noteRelatives(ctx context.Context, erased *erasure.Set) (*erasure.Set, error) {
	var unseen segment.Range
	if err := w.whileOpen(ctx, func() error { unseen = w.unseenRange(erased); return nil }); err != nil || unseen.From == 0 {
		return erased, err
	}
	if err := w.target.searchSlots.acquire(ctx); err != nil {
		return erased, err
	}
	all, err := w.erasing.links.WithRelatives(ctx, w.target.location, w.lease.Line, w.cfg.Group, erased, unseen)
	w.target.searchSlots.release()
	if err == nil {
		err = w.whileOpen(ctx, func() error { // what the log still has was the selection's to choose
			all = erased.With(w.unstored(all.Without(erased)).All())
			return nil
		})
	}
	if err == nil {
		err = w.note(ctx, all.Without(erased))
	}
	if err != nil {
		return erased, fmt.Errorf("the continuous backup may have further copies, and cannot be searched: %w", err)
	}
	return all, nil
}

// unseenRange returns where the backup may have relatives of some messages that the log has dropped. From is 0 if there is no such range.
func (w *lineWriter) unseenRange(erased *erasure.Set) segment.Range {
	log := w.store.Log
	dropped := segment.Range{From: 1, To: max(max(log.First(), 1)-1, log.TotalsFrom(0).LastCompacted)}
	old := erased.Within(dropped)
	if len(old) == 0 {
		return segment.Range{}
	}
	return segment.Range{From: old[0].LSN, To: dropped.To}
}
