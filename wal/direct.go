package wal

import (
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/platform"
	"github.com/millrace-mq/millrace/segment"
)

// DirectWrites says when appends bypass the page cache. See the package's description.
type DirectWrites int

const (
	// DirectNever writes everything through the page cache.
	DirectNever DirectWrites = iota
	// DirectAuto bypasses the page cache while the log grows quickly and the disk keeps up.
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
	buffer  atomic.Pointer[writeBuffer] // nil = appends use the page cache; changes under the log's mu
	written atomic.Int64                // bytes flushed since Start
	timed   atomic.Bool                 // timer is running
	timer   *time.Timer                 // wakes the flusher after flushDelay
	wake    chan struct{}               // wakes the flusher; nil = this log never writes directly
	sector  atomic.Int64                // the alignment of direct reads; 0 = there are none
	rule    bypassRule                  // guarded by the log's mu
}

// startDirect starts the flusher if the log may write directly.
func (l *Log) startDirect() {
	if l.cfg.Direct == DirectNever {
		return
	}
	inPlace := platform.OverwritesInPlace(l.dir) // a direct write happens after Append has returned, when it is too late for ErrFull
	if inPlace {
		l.direct.sector.Store(minSector)
	}
	if l.cfg.Sync == SyncOS || !inPlace { // at SyncOS a confirm promises that the kernel has the record
		if l.cfg.Direct == DirectAlways {
			l.logger.Info("direct writes need sync level disk, and ext4 or XFS; the log uses the page cache")
		}
		return
	}
	l.direct.wake, l.direct.timer = make(chan struct{}, 1), time.NewTimer(flushDelay)
	l.direct.timer.Stop()
	if l.cfg.Direct == DirectAlways {
		l.addWriteBuffer()
	}
	l.background.Go(l.runFlusher)
}

// runFlusher is the flusher's goroutine. It creates and frees the write buffer, and flushes batches that no sync waits for.
func (l *Log) runFlusher() {
	var review <-chan time.Time
	for {
		reviewDue := false
		select {
		case <-l.direct.wake:
		case <-l.direct.timer.C:
			l.direct.timed.Store(false)
		case <-review:
			review, reviewDue = nil, true
		case <-l.backgroundCtx.Done():
			return
		}
		err := l.flush(l.deleteSpare)
		if b := l.direct.buffer.Load(); b == nil {
			l.addWriteBuffer()
		} else if err == nil && (reviewDue || b.refused.Load()) {
			err = l.reviewWriteBuffer(b)
		}
		if err != nil {
			l.fail(err)
			return
		}
		if review == nil && l.cfg.Direct == DirectAuto && l.direct.buffer.Load() != nil {
			review = time.After(reviewEvery)
		}
	}
}

// addWriteBuffer makes appends bypass the page cache, if they should.
func (l *Log) addWriteBuffer() {
	l.mu.Lock()
	wanted := l.direct.rule.wanted(l.cfg.Direct)
	l.mu.Unlock()
	if !wanted {
		return
	}
	b, err := newWriteBuffer(l.cfg.WriteBuffer, l.disk)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.refuseDirectLocked(err)
		return
	}
	l.direct.rule.begin(l.mu.timeMs, l.Written())
	l.direct.buffer.Store(b)
}

// reviewWriteBuffer returns to the page cache if direct writes no longer pay.
func (l *Log) reviewWriteBuffer(b *writeBuffer) error {
	throughput := b.throughput()
	l.mu.Lock()
	defer l.mu.Unlock()
	if b.refused.Load() {
		l.refuseDirectLocked(unix.EINVAL)
	} else if l.direct.rule.review(l.cfg.Now(), l.Written(), throughput, b.lagging) {
		b.lagging = false
		return nil
	}
	return l.removeWriteBufferLocked()
}

// refuseDirectLocked records why the log could not write directly. Only a shortage is worth another try.
func (l *Log) refuseDirectLocked(cause error) {
	if noRoom(cause) {
		l.direct.rule.pause(l.mu.timeMs)
		return
	}
	l.direct.rule.refused = true
	l.logger.Info("direct writes are not supported here; the log uses the page cache", "cause", cause)
}

// removeWriteBufferLocked makes appends use the page cache again.
func (l *Log) removeWriteBufferLocked() error {
	b := l.direct.buffer.Load()
	if b == nil {
		return nil
	}
	if err := l.finishRunLocked(); err != nil {
		return err
	}
	if err := b.closeWindows(len(b.windows)); err != nil {
		return l.stopLocked(err)
	}
	l.freeWriteBuffer()
	return nil
}

// closeWindowsLocked makes the write buffer give up s, in which no run may be in progress, and all older segments.
func (l *Log) closeWindowsLocked(s *segmentFile) error {
	b := l.direct.buffer.Load()
	if b == nil {
		return nil
	}
	n := len(b.windows)
	for n > 0 && b.windows[n-1].run.segment != s {
		n--
	}
	if err := b.closeWindows(n); err != nil {
		return l.stopLocked(err)
	}
	return nil
}

func (l *Log) freeWriteBuffer() {
	if b := l.direct.buffer.Swap(nil); b != nil {
		b.free()
	}
}

// finishRunLocked flushes the write buffer and ends its run in the active segment. So a file is complete before the next one begins,
// and no write through the page cache overlaps a direct one.
func (l *Log) finishRunLocked() error {
	b := l.direct.buffer.Load()
	if b == nil || b.run == nil {
		return nil
	}
	if err := l.flushLocked(); err != nil {
		return err
	}
	l.mu.wholeBlocks = max(l.mu.wholeBlocks, roundUp(l.mu.active.end.Load(), blockSize))
	if err := b.finish(l.mu.active.footerAt()); err != nil {
		return l.stopLocked(err)
	}
	return nil
}

// bufferLocked adds a batch to the write buffer. It returns false if the batch must go through the page cache instead.
func (l *Log) bufferLocked(batch []byte) (buffered bool, err error) {
	b := l.direct.buffer.Load()
	switch {
	case b == nil:
		if l.direct.wake != nil && l.direct.rule.appended(l.mu.timeMs, l.Written()) {
			wake(l.direct.wake)
		}
		return false, nil
	case b.run != nil:
	case l.mu.failedEnd > l.mu.active.end.Load():
		return false, nil
	default:
		if err := b.begin(l.mu.active); err != nil {
			l.refuseDirectLocked(err)
			return false, l.removeWriteBufferLocked()
		}
	}
	l.direct.rule.buffered()
	for len(batch) > 0 {
		n, err := b.append(batch)
		if batch = batch[n:]; errors.Is(err, errBufferFull) {
			err = l.flushLocked()
		}
		if err != nil {
			return false, l.stopLocked(err)
		}
	}
	if b.unflushed() >= flushSize {
		wake(l.direct.wake)
	} else if !l.direct.timed.Swap(true) {
		l.direct.timer.Reset(flushDelay)
	}
	return true, nil
}

// flush writes the write buffer to the active segment. If blocks of the segment are shared with a copy, that can need disk space after
// all. It then calls deleteSpare, which frees more than the buffer holds.
func (l *Log) flush(deleteSpare func() bool) error {
	b := l.direct.buffer.Load()
	if b == nil {
		return nil
	}
	for {
		n, err := b.flush()
		if l.direct.written.Add(n); !noSpace(err) || !deleteSpare() {
			return err
		}
	}
}

func (l *Log) flushLocked() error {
	if err := l.flush(func() bool { return l.deleteSpareLocked(0) }); err != nil {
		return l.stopLocked(err)
	}
	return nil
}

// bufferedRange is the part of a segment that is read from the write buffer. It is empty if to is 0.
type bufferedRange struct {
	from, to atomic.Int64
	missed   atomic.Int64 // bytes that were read from the segment after they had left the buffer
}

func (r *bufferedRange) has(from, to int64) bool { return to <= r.to.Load() && from >= r.from.Load() }

// footerAt returns where the footer of a full segment begins.
func (s *segmentFile) footerAt() int64 {
	return s.size - segment.FooterSize(s.places.Load().offsets.Len(), s.setCount())
}
