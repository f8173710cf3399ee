package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

const (
	baseInterval = 24 * time.Hour
	// spaceInterval is the time between two checks of the space that a pending base takes.
	spaceInterval = 2 * time.Second
)

var errNoRoom = errors.New("the upload was given up to free disk space")

// sendBases uploads a base whenever one is due. A log that has not grown gets none.
func (w *lineWriter) sendBases(ctx context.Context) {
	for {
		if at := w.progress.get(); at.restorable() && (at.uploaded <= at.base.Last || time.Since(at.base.Created) < baseInterval) {
			select {
			case <-w.moved:
				continue
			case <-time.After(baseInterval):
				continue
			case <-w.finishing:
			case <-ctx.Done():
			}
			return
		}
		if w.retry(ctx, baseTask, w.sendBase) != nil {
			return
		}
		chans.Signal(w.cleanDue)
	}
}

func (w *lineWriter) sendBase(ctx context.Context) error {
	if err := w.lease.Verify(ctx); err != nil { // first, so that no copy is made while the bucket is down
		return w.reopenAfter(err)
	}
	base, err := w.uploadCopy(ctx)
	if err != nil {
		return fmt.Errorf("base backup: %w", err)
	}
	base.Groups = w.groups()
	for w.progress.get().uploaded < base.Last { // after that, the record is safe and synced
		w.awaited.Store(uint64(base.Last))
		chans.Signal(w.wake)
		if !chans.Await(ctx, w.moved) {
			return ctx.Err()
		}
	}
	if err := w.completeBase(ctx, base); err != nil {
		return err
	}
	w.progress.logger.Info("base backup uploaded", "line", w.lease.Line.ID, "last", uint64(base.Last), "bytes", base.Bytes())
	w.progress.noteRepair()
	return nil
}

// completeBase writes a base's list, and notes the bucket's newest base. That may be a former leader's.
func (w *lineWriter) completeBase(ctx context.Context, base offsite.Base) error {
	if err := w.steady.acquire(ctx); err != nil {
		return err
	}
	defer w.steady.release()
	if err := w.group.PutBase(ctx, base); err != nil {
		return err
	}
	found, err := w.group.Survey(ctx)
	if err := cmp.Or(err, ctx.Err(), found.Loss); err != nil {
		return err
	}
	if found.Newest < base.Last {
		return fmt.Errorf("%w the base backup that it has just accepted", offsite.ErrLost)
	}
	w.progress.update(func(at *position) { at.base, at.chain = found.Base, at.chain.After(found.Base.Last) })
	chans.Signal(w.markDue)
	return nil
}

// uploadCopy copies the group's folder, mostly by hard links, and uploads the files.
func (w *lineWriter) uploadCopy(ctx context.Context) (base offsite.Base, err error) {
	if err := w.target.baseSlots.acquire(ctx); err != nil {
		return base, err
	}
	defer w.target.baseSlots.release()
	dir, err := groupdir.OutgoingPathNearLog(groupdir.Path(w.cfg.Data, w.cfg.Group))
	if err != nil {
		return base, err
	}
	needs, err := w.needs(ctx) // before the copy, because retention shrinks them
	if err != nil {
		return base, err
	}
	copied, err := w.copyTo(ctx, dir)
	if err != nil {
		return base, err
	}
	whole := w.logIsWhole() // then so is the earlier copy
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher.Go(func() {
		defer os.RemoveAll(dir) // here, because the upload may hang
		for initial := unsharedBytes(dir); chans.Sleep(ctx, spaceInterval); {
			if w.progress.get().gapEnd > copied.Last || unsharedBytes(dir)-initial > w.store.Disk.WorkingSpace() {
				cancel(errNoRoom)
			}
		}
	})
	base, err = w.group.UploadFiles(ctx, dir, w.heads())
	if err == nil && base.Last < min(copied.Last, w.progress.get().gapEnd) { // it would not close the gap, and be due again at once
		err = cmp.Or(w.endDamagedSegment(base.Last+1), fmt.Errorf("the log is damaged after record %d", base.Last))
	}
	if err == nil {
		err = w.addNeeds(ctx, &needs)
	}
	base.Created, base.Whole, base.Cold = copied.Time.UTC(), whole, needs
	return base, cmp.Or(context.Cause(ctx), err) // after a cancellation, files may have been missed
}

func (w *lineWriter) heads() *wal.Heads {
	cluster := w.store.Term().Cluster()
	if cluster == nil {
		return nil
	}
	return cluster.Member().Heads
}

func (w *lineWriter) copyTo(ctx context.Context, dir string) (store.Backup, error) {
	w.copying.Lock()
	defer w.copying.Unlock()
	if w.store.Term().Ended() {
		return store.Backup{}, context.Canceled
	}
	return w.store.Backups.Write(ctx, dir)
}

// logIsWhole reports whether no log file has been retired or compacted yet.
func (w *lineWriter) logIsWhole() bool {
	files := w.store.Log.Segments()
	for i, f := range files {
		if f.Compacted() || i > 0 && f.Base != files[i-1].Last+1 {
			return false
		}
	}
	return len(files) > 0 && files[0].Base == 1
}

// unsharedBytes returns the size of a copy's log files that have no other link. It grows as the log retires files.
func unsharedBytes(dir string) (bytes int64) {
	entries, _ := os.ReadDir(filepath.Join(dir, "log")) // the upload reports errors
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && info.Sys().(*syscall.Stat_t).Nlink == 1 {
			bytes += info.Size()
		}
	}
	return bytes
}
