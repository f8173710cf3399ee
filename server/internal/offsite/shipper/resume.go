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

func (s *Shipper) stoppedHeading(line string) string {
	return fmt.Sprintf("%s/%s: ", s.target.bucket, line)
}

func (s *Shipper) checkNotStopped(line string) error {
	note, _ := os.ReadFile(s.stoppedPath()) // usually there is none
	if how, found := strings.CutPrefix(string(note), s.stoppedHeading(line)); found {
		return fmt.Errorf("%w: %s", errDiverged, how)
	}
	return nil
}

// open finds the line, and the position in it.
func (w *lineWriter) open(ctx context.Context) error {
	id, err := w.lineID(ctx)
	if err != nil {
		return err
	}
	w.progress.reset(id)
	if err := w.checkNotStopped(id); err != nil {
		return err
	}
	line := offsite.Line{ID: id, Created: time.Now().UTC(), Cluster: w.store.Control.State().ClusterName()}
	if w.line, err = w.target.openLine(ctx, line, w.ancestors); err != nil {
		return err
	}
	w.group = w.target.catalog.Group(id, w.cfg.Group)
	bases, err := w.group.Bases(ctx)
	if err != nil && !offsite.Unreadable(err) { // a new base replaces unreadable ones
		return err
	}
	gaps, err := w.group.Gaps(ctx)
	if err != nil {
		return err
	}
	if len(gaps) > 0 {
		w.progress.noteGap(gaps[len(gaps)-1] - 1)
	}
	if len(bases) > 0 {
		newest := bases[len(bases)-1]
		if err := w.group.CheckParts(ctx, newest); offsite.Unreadable(err) {
			newest.Created = time.Time{} // so that the next one is due
		} else if err != nil {
			return err
		}
		w.noteBase(newest)
	}
	return w.resume(ctx)
}

// resume continues after the bucket's last chunk if it can, and otherwise at the end of the log.
func (w *lineWriter) resume(ctx context.Context) error {
	chunks, err := w.group.Chunks(ctx)
	if err != nil {
		return err
	}
	known := w.progress.get().baseLast
	if len(chunks) > 0 {
		known = max(known, chunks[len(chunks)-1])
		if err = w.adopt(ctx, chunks[len(chunks)-1]); err == nil {
			uploaded := w.progress.get().uploaded
			if _, err = w.store.Log.Entries(uploaded + 1).Next(); !w.lost(err) {
				return nil
			}
			if stuck := w.leaveFile(uploaded + 1); stuck != nil {
				return fmt.Errorf("%w; uploads continue with the next log file: %w", err, stuck)
			}
		} else if !errors.Is(err, offsite.ErrDamaged) {
			return err
		}
	}
	if err := w.skipToEnd(ctx, known); err != nil {
		return err
	}
	if errors.Is(err, segment.ErrCorrupt) {
		w.progress.logger.Error("continuous backup has skipped a damaged record; run 'millrace log verify'", "error", err)
	}
	return nil
}

// leaveFile makes sure that the newest batch is in a later file than a lost record, because a restore cannot append to a damaged file.
func (w *lineWriter) leaveFile(lost segment.LSN) error {
	log := w.store.Log
	if err := log.EndSegment(lost); err != nil {
		return err
	}
	for _, file := range log.Segments() {
		if lost < file.Base && file.Base <= log.Last() {
			return nil
		}
	}
	return errors.New("it is not ready yet")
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
	next := last + 1
	err := w.store.Log.Walk(last, func(batch wal.Stored) bool {
		if batch.First > known {
			next = batch.First
		}
		return false
	})
	if err == nil && known > 0 {
		w.progress.noteGap(next - 1)
		err = w.group.MarkGap(ctx, next)
	}
	if err == nil {
		w.advance(next-1, w.progress.get().newest)
	}
	return err
}

// adopt continues after a chunk of the bucket, once it has compared the batches that the log still has.
func (w *lineWriter) adopt(ctx context.Context, first segment.LSN) error {
	if err := w.target.chunkSlots.acquire(ctx); err != nil {
		return err
	}
	defer w.target.chunkSlots.release()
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
	w.advance(chunk.Last, chunk.LastTime)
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
	_ = os.WriteFile(w.stoppedPath(), []byte(w.stoppedHeading(w.line.ID)+how), 0o640) // the floor keeps the evidence too, while there is room
	return fmt.Errorf("%w: %s", errDiverged, how)
}
