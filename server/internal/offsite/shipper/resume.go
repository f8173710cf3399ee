package shipper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/wal"
)

var errDiverged = errors.New("the backup has a different history")

// stoppedFile, in a group's folder, names a line that has a different history. Without it, a later term would take the difference for a
// gap once the records are compacted, and write into that line.
const stoppedFile = "backup-stopped"

func (s *Shipper) stoppedPath() string {
	return filepath.Join(groupdir.Path(s.cfg.Data, s.cfg.Group), stoppedFile)
}

func (s *Shipper) heading(line string) string {
	return fmt.Sprintf("%s/%s: ", s.target.location, line)
}

func (s *Shipper) checkNotStopped(line string) error {
	note, _ := os.ReadFile(s.stoppedPath()) // usually there is none
	if how, found := strings.CutPrefix(string(note), s.heading(line)); found {
		return fmt.Errorf("%w: %s", errDiverged, how)
	}
	return nil
}

// openOrClean opens the line. If the target is the broker's but refuses that, it may be full, so what has expired is deleted.
func (w *lineWriter) openOrClean(ctx context.Context) error {
	if err := w.identify(ctx); err != nil {
		return err
	}
	err := w.open(ctx)
	if err != nil && !isFinal(err) && !errors.Is(err, context.Canceled) && w.lease.Exists() && time.Since(w.cleaning.last) >= failingCleanInterval {
		w.clean(ctx)
	}
	return err
}

// open finds the position in the line. It assumes nothing about the line's objects, so it also begins each repair.
func (w *lineWriter) open(ctx context.Context) error {
	if err := w.establish(ctx); err != nil {
		return err
	}
	found, err := w.group.Survey(ctx)
	if err == nil {
		err = w.checkNotAhead(found.Newest)
	}
	if err != nil {
		return err
	}
	w.progress.noteLoss(found.Loss)
	w.progress.update(func(at *position) { at.base, at.gapEnd = found.Base, found.GapEnd })
	if err := w.resume(ctx); err != nil {
		return err
	}
	if err := w.holdForOriginal(ctx); err != nil {
		return err
	}
	if err := w.shareErasures(ctx); ctx.Err() == nil { // before the backup counts as up to date; the log must not wait for it
		w.progress.report(erasureTask, err)
	}
	news, err := w.lease.Check(ctx)
	if err != nil {
		return err
	}
	w.progress.noteRepair()
	w.progress.update(func(at *position) { at.checked, at.news = time.Now(), news })
	return nil
}

// resume continues after the bucket's last chunk if it can, and otherwise at the end of the log.
func (w *lineWriter) resume(ctx context.Context) error {
	chain, err := w.trace(ctx)
	if err != nil {
		return err
	}
	known := w.progress.get().base.Last
	if len(chain) == 0 {
		return w.skipToEnd(ctx, known)
	}
	last := chain[len(chain)-1].First
	switch err = w.adopt(ctx, chain); {
	case err == nil:
		uploaded := w.progress.get().uploaded
		if _, err = w.store.Log.Entries(uploaded + 1).Next(); !w.lost(err) {
			return nil
		}
		if stuck := w.leaveFile(uploaded + 1); stuck != nil {
			return fmt.Errorf("%w; uploads continue with the next log file: %w", err, stuck)
		}
	case !errors.Is(err, offsite.ErrDamaged):
		return err
	default:
		w.progress.noteLoss(fmt.Errorf("%w %w", offsite.ErrLost, err))
		if newest, _ := w.batchOf(w.store.Log.Last()); newest == last { // an idle log has no later chunk, so a restore would stop at this one
			if err := w.group.DeleteChunk(ctx, last); err != nil {
				return err
			}
			last--
		}
	}
	if err := w.skipToEnd(ctx, max(known, last)); err != nil {
		return err
	}
	if errors.Is(err, segment.ErrCorrupt) {
		w.progress.logger.Error("continuous backup has skipped a damaged record; run 'millrace log verify'", "error", err)
	}
	return nil
}

// trace returns the bucket's last chunks that have no hole, and notes a gap if they do not continue the base.
func (w *lineWriter) trace(ctx context.Context) (offsite.Chain, error) {
	if err := w.target.chunkSlots.acquire(ctx); err != nil {
		return nil, err
	}
	defer w.target.chunkSlots.release()
	var base segment.LSN
	if at := w.progress.get(); at.restorable() {
		base = at.base.Last
	}
	found, err := w.group.Trace(ctx, base)
	if err != nil {
		return nil, err
	}
	w.progress.noteLoss(found.Loss)
	if len(found.Chain) > 0 {
		w.progress.noteGap(found.Chain[0].First - 1)
	}
	for _, next := range found.Holes {
		if err := w.group.MarkGap(ctx, next); err != nil {
			return nil, err
		}
	}
	return found.Chain, nil
}

// leaveFile makes sure that the newest batch is in a later file than a lost record, because a restore cannot append to a damaged file.
func (w *lineWriter) leaveFile(lost segment.LSN) error {
	log := w.store.Log
	if err := w.endDamagedSegment(lost); err != nil {
		return err
	}
	for _, file := range log.Segments() {
		if lost < file.Base && file.Base <= log.Last() {
			return nil
		}
	}
	return errors.New("it is not ready yet")
}

// endDamagedSegment ends the segment of a damaged record on a single node. A cluster repairs the record instead.
func (w *lineWriter) endDamagedSegment(record segment.LSN) error {
	if w.store.Term().Cluster() != nil {
		return nil
	}
	return w.store.Log.EndSegment(record)
}

// skipToEnd continues with the newest batch, so that even an idle log gets a chunk to compare. known is a record that the bucket has, or 0.
func (w *lineWriter) skipToEnd(ctx context.Context, known segment.LSN) error {
	if err := w.checkNotAhead(known); err != nil {
		return err
	}
	last := w.store.Log.Last()
	if err := w.store.Term().AwaitSafeAndSynced(ctx, last); err != nil {
		return context.Canceled // the term or the log has ended, which the broker reports
	}
	next, err := w.batchOf(last)
	if err != nil {
		return err
	}
	if next <= known || next == 0 {
		next = last + 1
	}
	w.progress.noteGap(next - 1)
	if known > 0 {
		if err := w.group.MarkGap(ctx, next); err != nil {
			return err
		}
	}
	w.advance(nil, next-1, w.progress.get().newest)
	return nil
}

// batchOf returns the first record of the batch that has a record.
func (w *lineWriter) batchOf(lsn segment.LSN) (first segment.LSN, err error) {
	err = w.store.Log.Walk(lsn, func(batch wal.Stored) bool {
		first = batch.First
		return false
	})
	return first, err
}

// adoptNext continues after a chunk that follows the chain, and that this shipper was about to upload.
func (w *lineWriter) adoptNext(ctx context.Context, first segment.LSN) error {
	link, err := w.group.Link(ctx, first)
	if err == nil {
		err = w.adopt(ctx, append(w.progress.get().chain, link))
	}
	if errors.Is(err, offsite.ErrDamaged) {
		return w.resume(ctx)
	}
	return err
}

// adopt continues after the last chunk of a chain, once it has compared the batches that the log still has.
func (w *lineWriter) adopt(ctx context.Context, chain offsite.Chain) error {
	if err := w.target.chunkSlots.acquire(ctx); err != nil {
		return err
	}
	defer w.target.chunkSlots.release()
	first := chain[len(chain)-1].First
	chunk, err := w.group.Chunk(ctx, first)
	if err == nil {
		err = w.checkNotAhead(chunk.Last)
	}
	if err != nil {
		return err
	}
	entries := w.store.Log.Entries(first)
	for theirs := range chunk.Entries() {
		switch ours, err := entries.Next(); {
		case errors.Is(err, wal.ErrGone), errors.Is(err, segment.ErrCorrupt):
			entries = w.store.Log.Entries(offsite.Header(theirs).Last() + 1)
		case errors.Is(err, wal.ErrDiverged), err == nil && !offsite.SameBatch(ours, theirs):
			return w.diverged(fmt.Sprintf("its record %d differs from the log's", offsite.Header(theirs).First))
		case err != nil:
			return err
		}
	}
	w.advance(chain, chunk.Last, chunk.LastTime)
	return nil
}

func (w *lineWriter) checkNotAhead(theirs segment.LSN) error {
	if ours := w.store.Log.Last(); theirs > ours {
		return w.diverged(fmt.Sprintf("it has record %d, but the log ends with record %d", theirs, ours))
	}
	return nil
}

// diverged returns errDiverged, unless a later leader may have written the difference.
func (w *lineWriter) diverged(how string) error {
	if w.cfg.Cluster != nil && !w.store.Term().Leased() {
		return context.Canceled
	}
	_ = os.WriteFile(w.stoppedPath(), []byte(w.heading(w.lease.Line.ID)+how), 0o640) // the floor keeps the evidence too, while there is room
	return fmt.Errorf("%w: %s", errDiverged, how)
}
