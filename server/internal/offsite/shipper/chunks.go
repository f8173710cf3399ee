package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// chunkInterval leaves half of the 10 s that may be at risk to the sync and the upload.
	chunkInterval = 5 * time.Second
	// dueBytes of new records are uploaded at once. Chunks are larger only while the bucket is behind.
	dueBytes = 4 << 20
	// safeTimeout keeps records that cannot be committed from delaying earlier ones.
	safeTimeout = time.Second
)

// uploadable returns the last record that neither a crash nor a change of leader can replace.
func (s *Shipper) uploadable() segment.LSN { return min(s.store.Term().Safe(), s.store.Log.Durable()) }

// lost reports whether an error of the log means that a batch can never be uploaded. A cluster can replace a damaged one.
func (s *Shipper) lost(err error) bool {
	return errors.Is(err, wal.ErrGone) || s.cfg.Cluster == nil && errors.Is(err, segment.ErrCorrupt)
}

// sendLog uploads chunks until the tail is sent or the line is superseded.
func (w *lineWriter) sendLog(ctx context.Context) error {
	log := w.store.Log
	for !w.superseded() {
		last, began, written := chans.Closed(w.finishing), time.Now(), log.Written()
		if err := w.retry(ctx, logTask, w.catchUp); err != nil || last {
			return err
		}
		uploaded := w.progress.get().uploaded
		w.await(ctx, nil, func() bool { return log.Last() > uploaded || w.superseded() })
		w.noteUnsent(uploaded)
		// A leader without a lease is about to lose its term, and may have no successor.
		due := func() bool {
			return log.Written()-written >= dueBytes || time.Since(began) >= chunkInterval ||
				!w.store.Term().Leased() && w.uploadable() > uploaded
		}
		poll := time.NewTicker(pollInterval)
		w.await(ctx, poll.C, due)
		poll.Stop()
	}
	return nil
}

// await waits until due returns true, a base needs a chunk, or the shipper stops. Notice calls due as well.
func (w *lineWriter) await(ctx context.Context, poll <-chan time.Time, due func() bool) {
	w.wakeIf.Store(&due)
	defer w.wakeIf.Store(nil)
	for !due() && w.awaited.Load() <= uint64(w.progress.get().uploaded) {
		select {
		case <-w.wake:
		case <-poll:
		case <-w.finishing:
			return
		case <-ctx.Done():
			return
		}
	}
}

// catchUp uploads the records that the bucket lacks.
func (w *lineWriter) catchUp(ctx context.Context) error {
	w.awaited.Store(0)
	if term := w.store.Term(); term.Leased() {
		ctx, cancel := context.WithTimeout(ctx, safeTimeout)
		_ = term.AwaitSafeAndSynced(ctx, w.store.Log.Last()) // uploadable tells how far it got
		cancel()
	}
	for ctx.Err() == nil {
		err := w.sendChunks(ctx)
		switch next := w.progress.get().uploaded + 1; {
		case errors.Is(err, bucket.ErrExists): // from another leader, or a put whose reply was lost
			err = w.adoptNext(ctx, next)
		case w.lost(err) && ctx.Err() == nil:
			w.progress.noteGap(next)
			err = w.resume(ctx)
		default:
			return err
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// sendChunks uploads chunks until one is not full. It reads and compresses each during the upload of the previous one.
func (w *lineWriter) sendChunks(ctx context.Context) (err error) {
	last := w.progress.get().uploaded
	entries := w.store.Log.Entries(last + 1)
	var older, newer *upload
	for full := true; full && older.wait() == nil && last < w.uploadable() && !w.superseded(); {
		var chunk *offsite.ChunkBuilder
		if chunk, err = w.cut(ctx, entries); err != nil {
			break
		}
		last, full = chunk.Last, chunk.Full()
		older, newer = newer, w.startUpload(ctx, chunk, newer)
	}
	return cmp.Or(newer.wait(), err)
}

// cut reads the next chunk, which the caller must pass to recycle.
func (w *lineWriter) cut(ctx context.Context, entries *wal.Entries) (*offsite.ChunkBuilder, error) {
	if err := w.target.chunkSlots.acquire(ctx); err != nil {
		return nil, err
	}
	chunk := w.target.chunks.get()
	for limit := w.uploadable(); chunk.Last < limit && !chunk.Full(); {
		err := chunk.AddNext(entries)
		if err != nil && chunk.Last > 0 { // the next attempt meets the error again
			break
		} else if err != nil {
			w.recycle(chunk)
			return nil, fmt.Errorf("read the log: %w", err)
		}
	}
	return chunk, nil
}

func (w *lineWriter) recycle(chunk *offsite.ChunkBuilder) {
	w.target.chunks.put(chunk)
	w.target.chunkSlots.release()
}

// startUpload puts a chunk once the previous upload has succeeded.
func (w *lineWriter) startUpload(ctx context.Context, chunk *offsite.ChunkBuilder, previous *upload) *upload {
	u := &upload{done: make(chan struct{})}
	go func() {
		defer close(u.done)
		defer w.recycle(chunk)
		if u.err = previous.wait(); u.err != nil {
			return
		}
		if u.err = w.group.PutChunk(ctx, chunk); u.err == nil {
			w.advance(append(w.progress.get().chain, offsite.Link{First: chunk.First, Size: chunk.Stored}), chunk.Last, chunk.LastTime)
			w.progress.report(logTask, nil)
		}
	}()
	return u
}

// advance notes that the bucket needs no more records up to last, with which the chain ends.
func (w *lineWriter) advance(chain offsite.Chain, last segment.LSN, newest time.Time) {
	w.progress.update(func(at *position) { at.chain, at.uploaded, at.newest = chain.After(at.base.Last), last, newest })
	w.noteUnsent(last)
	w.store.Floor.SetUploaded(last)
	chans.Signal(w.moved)
	chans.Signal(w.markDue)
}

func (w *lineWriter) noteUnsent(uploaded segment.LSN) {
	oldest, _ := w.store.Log.RecordTime(uploaded + 1) // zero at the end of the log
	w.progress.update(func(at *position) { at.oldestUnsent = oldest })
}

// upload is a chunk on its way to the bucket.
type upload struct {
	done chan struct{}
	err  error // its own, or that of an earlier chunk
}

// wait returns the result. A nil upload has succeeded.
func (u *upload) wait() error {
	if u == nil {
		return nil
	}
	<-u.done
	return u.err
}
