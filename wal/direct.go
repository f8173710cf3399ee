package wal

import (
	"errors"
	"io/fs"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal/internal/aio"
)

// DirectWrites says when appends bypass the page cache. See the package's description.
type DirectWrites int

const (
	// DirectNever writes everything through the page cache.
	DirectNever DirectWrites = iota
	// DirectAuto bypasses the page cache while the log grows quickly and the disk keeps up, and for Config.KeepsScattered.
	DirectAuto
	// DirectAlways bypasses it at any rate.
	DirectAlways
)

const (
	// DefaultWriteBuffer is the default of Config.WriteBuffer. With half of it, a consumer of a publisher at full speed often falls
	// out of the buffer.
	DefaultWriteBuffer = 64 << 20
	// flushDelay is the longest that a batch stays only in the write buffer, if the disk is idle.
	flushDelay = 10 * time.Millisecond
	// flushSize is the amount that is flushed without delay.
	flushSize = 1 << 20
)

// direct is a log's state for direct writes and reads.
type direct struct {
	log     *Log                        // immutable
	buffer  atomic.Pointer[writeBuffer] // nil = appends use the page cache; changes under the log's mu
	written atomic.Int64                // bytes flushed since Start
	timed   atomic.Bool                 // timer is running
	slow    atomic.Bool                 // the disk took the buffer's last writes at less than slowDisk; false without a buffer
	timer   *time.Timer                 // wakes the flusher after flushDelay
	wake    chan struct{}               // wakes the flusher; nil = this log never writes directly
	sector  atomic.Int64                // the alignment of direct reads; 0 = there are none
	rule    bypassRule                  // guarded by the log's mu
	jumps   int64                       // the last result of Config.Jumps; guarded by the log's mu
}

// sectorSize returns the alignment of direct reads, or 0 if there are none.
func (d *direct) sectorSize() int64 { return d.sector.Load() }

func (d *direct) diskIsSlow() bool    { return d.slow.Load() }
func (d *direct) flushedBytes() int64 { return d.written.Load() }
func (d *direct) countSync()          { d.rule.syncs.Add(1) }

// start starts the flusher if the log may write directly.
func (d *direct) start() {
	if d.log.cfg.Direct == DirectNever {
		return
	}
	inPlace := platform.OverwritesInPlace(d.log.dir) // a direct write happens after Append has returned, when it is too late for ErrFull
	if inPlace {
		d.sector.Store(minSector)
	}
	if d.log.cfg.Sync == SyncOS || !inPlace { // at SyncOS a confirm promises that the kernel has the record
		if d.log.cfg.Direct == DirectAlways {
			d.log.logger.Info("direct writes need sync level disk, and ext4 or XFS; the log uses the page cache")
		}
		return
	}
	d.wake, d.timer = make(chan struct{}, 1), time.NewTimer(flushDelay)
	d.timer.Stop()
	if d.log.cfg.Direct == DirectAlways {
		d.addWriteBuffer()
	}
	d.log.background.Go(d.runFlusher)
}

// runFlusher is the flusher's goroutine. It creates and frees the write buffer, and flushes batches that no sync waits for.
func (d *direct) runFlusher() {
	var review <-chan time.Time
	for {
		reviewDue := false
		select {
		case <-d.wake:
		case <-d.timer.C:
			d.timed.Store(false)
		case <-review:
			review, reviewDue = nil, true
		case <-d.log.backgroundCtx.Done():
			return
		}
		err := d.flush(d.log.spares.deleteOne)
		if b := d.buffer.Load(); b == nil {
			d.addWriteBuffer()
		} else if err == nil && (reviewDue || b.refused.Load()) {
			err = d.reviewWriteBuffer(b)
		}
		if err != nil {
			d.log.fail(err)
			return
		}
		if review == nil && d.log.cfg.Direct == DirectAuto && d.buffer.Load() != nil {
			review = time.After(reviewEvery)
		}
	}
}

// addWriteBuffer makes appends bypass the page cache, if they should.
func (d *direct) addWriteBuffer() {
	d.log.mu.Lock()
	wanted := d.rule.wanted(d.log.cfg.Direct)
	d.log.mu.Unlock()
	if !wanted {
		return
	}
	b, err := newWriteBuffer(&d.log.cfg, d.log.disk)
	d.log.mu.Lock()
	defer d.log.mu.Unlock()
	if err != nil {
		d.refuseLocked(err)
		return
	}
	d.rule.begin(d.log.mu.timeMs, d.log.Written())
	d.buffer.Store(b)
}

// reviewWriteBuffer returns to the page cache if direct writes no longer pay.
func (d *direct) reviewWriteBuffer(b *writeBuffer) error {
	throughput := b.throughput()
	if !math.IsInf(throughput, 0) {
		d.slow.Store(throughput < slowDisk)
	}
	d.log.mu.Lock()
	defer d.log.mu.Unlock()
	if b.refused.Load() {
		d.refuseLocked(unix.EINVAL)
	} else if d.rule.review(d.log.cfg.Now(), d.log.Written(), throughput, b.lagging) {
		b.lagging = false
		return nil
	}
	return d.removeWriteBufferLocked()
}

// refuseLocked records why the log could not write directly. Only a shortage is worth another try.
func (d *direct) refuseLocked(cause error) {
	if noRoom(cause) {
		d.rule.pause(d.log.mu.timeMs)
		return
	}
	d.rule.refused = true
	d.log.logger.Info("direct writes are not supported here; the log uses the page cache", "cause", cause)
}

// removeWriteBufferLocked makes appends use the page cache again.
func (d *direct) removeWriteBufferLocked() error {
	b := d.buffer.Load()
	if b == nil {
		return nil
	}
	if err := d.finishRunLocked(); err != nil {
		return err
	}
	if err := b.closeWindows(len(b.windows)); err != nil {
		return d.log.stopLocked(err)
	}
	d.freeWriteBuffer()
	return nil
}

// closeWindowsLocked makes the write buffer give up s, in which no run may be in progress, and all older segments.
func (d *direct) closeWindowsLocked(s *segmentFile) error {
	b := d.buffer.Load()
	if b == nil {
		return nil
	}
	n := len(b.windows)
	for n > 0 && b.windows[n-1].run.segment != s {
		n--
	}
	if err := b.closeWindows(n); err != nil {
		return d.log.stopLocked(err)
	}
	return nil
}

func (d *direct) freeWriteBuffer() {
	if b := d.buffer.Swap(nil); b != nil {
		b.free()
		d.slow.Store(false)
	}
}

// finishRunLocked flushes the write buffer and ends its run in the active segment. So a file is complete before the next one begins,
// and no write through the page cache overlaps a direct one.
func (d *direct) finishRunLocked() error {
	b := d.buffer.Load()
	if b == nil || b.run == nil {
		return nil
	}
	if err := d.flushLocked(); err != nil {
		return err
	}
	d.log.tail.flushedLocked()
	if err := b.finish(d.log.mu.active.footerAt()); err != nil {
		return d.log.stopLocked(err)
	}
	return nil
}

// countJumpsLocked charges the jumps since the last append to the active segment.
func (d *direct) countJumpsLocked() {
	cfg := &d.log.cfg
	if cfg.Jumps == nil {
		return
	}
	if n := cfg.Jumps() - d.jumps; n > 0 {
		d.jumps += n
		d.log.mu.active.jumps.Add(n)
		if cfg.KeepsScattered {
			d.rule.jumps += n
		}
	}
}

// bufferLocked adds a batch to the write buffer. It returns false if the batch must go through the page cache instead.
func (d *direct) bufferLocked(batch []byte) (buffered bool, err error) {
	d.countJumpsLocked()
	b := d.buffer.Load()
	switch {
	case b == nil:
		if d.wake != nil && d.rule.appended(d.log.mu.timeMs, d.log.Written()) {
			wake(d.wake)
		}
		return false, nil
	case b.run != nil:
	case d.log.tail.hasFailedBytesLocked():
		return false, nil
	default:
		if err := b.begin(d.log.mu.active); err != nil {
			d.refuseLocked(err)
			return false, d.removeWriteBufferLocked()
		}
	}
	d.rule.buffered()
	for len(batch) > 0 {
		n, err := b.append(batch)
		if batch = batch[n:]; errors.Is(err, errBufferFull) {
			err = d.flushLocked()
		}
		if err != nil {
			return false, d.log.stopLocked(err)
		}
	}
	if b.unflushed() >= flushSize {
		wake(d.wake)
	} else if !d.timed.Swap(true) {
		d.timer.Reset(flushDelay)
	}
	return true, nil
}

// flush writes the write buffer to the active segment. If blocks of the segment are shared with a copy, that can need disk space after
// all. It then calls deleteSpare, which frees more than the buffer holds.
func (d *direct) flush(deleteSpare func() bool) error {
	b := d.buffer.Load()
	if b == nil {
		return nil
	}
	for {
		n, err := b.flush()
		d.written.Add(n)
		if !noSpace(err) || !deleteSpare() {
			return err
		}
	}
}

func (d *direct) flushLocked() error {
	if err := d.flush(func() bool { return d.log.spares.deleteOneLocked(0) }); err != nil {
		return d.log.stopLocked(err)
	}
	return nil
}

// bufferedRange is the part of a segment that is read from the write buffer. It is empty if to is 0.
type bufferedRange struct {
	from, to atomic.Int64
	missed   atomic.Int64 // bytes that were read from the segment after they had left the buffer, since the buffer last grew for that
}

func (r *bufferedRange) has(from, to int64) bool { return to <= r.to.Load() && from >= r.from.Load() }

// footerAt returns where the footer of a full segment begins.
func (s *segmentFile) footerAt() int64 {
	return s.size - segment.FooterSize(s.places.Load().offsets.Len(), s.setCount())
}

// awaitRead reports whether a read has succeeded. It learns from a refusal that sectors are larger, or that the system cannot fetch.
func (d *direct) awaitRead(read *aio.Read, sector int64) bool {
	err := read.Wait()
	switch {
	case errors.Is(err, unix.EINVAL) && sector < blockSize:
		d.sector.CompareAndSwap(sector, blockSize)
	case errors.Is(err, unix.EINVAL), errors.Is(err, errors.ErrUnsupported), errors.Is(err, fs.ErrPermission):
		d.sector.Store(0)
	}
	return err == nil
}
