package wal

import "github.com/millrace-mq/millrace/segment"

// tail writes to the active segment through the page cache, and knows what the file holds behind its last batch. The log's mu guards it.
type tail struct {
	log           *Log
	wholeBlocks   int64 // all blocks up to here were written whole
	unwrittenFrom int64 // where the file had its first block that was only reserved
	failedEnd     int64 // end of the bytes that failed writes have left
}

// beginLocked is called when a spare becomes the active segment.
func (t *tail) beginLocked(s *spare) {
	t.failedEnd, t.wholeBlocks, t.unwrittenFrom = 0, segment.HeaderSize, s.unwrittenFrom
}

// hasFailedBytesLocked reports whether a failed write must be erased before the segment ends or is written directly.
func (t *tail) hasFailedBytesLocked() bool { return t.failedEnd > t.log.mu.active.end.Load() }

// flushedLocked notes that direct writes have completed the blocks of all batches.
func (t *tail) flushedLocked() {
	t.wholeBlocks = max(t.wholeBlocks, roundUp(t.log.mu.active.end.Load(), blockSize))
}

// writePaddedLocked writes the bytes of a sealed batch.
func (t *tail) writePaddedLocked(b *segment.Batch, bytes []byte, at int64, vital bool) error {
	end := at + int64(len(bytes))
	if err := t.zeroAheadLocked(at, end); err != nil {
		return err
	}
	if end <= t.wholeBlocks {
		return t.writeBatchLocked(bytes, at, vital)
	}
	// Zeros complete the last block. Otherwise the kernel would first read it from the disk, unless it is cached.
	padding := -end & (blockSize - 1)
	err := t.writeBatchLocked(b.Padded(int(padding)), at, vital)
	if err == nil {
		t.wholeBlocks = end + padding
	}
	return err
}

// writeBatchLocked writes a batch to the end of the active segment, or returns ErrFull.
func (t *tail) writeBatchLocked(batch []byte, at int64, vital bool) error {
	for {
		written := 0
		err := t.eraseFailedLocked(at + int64(len(batch)))
		if err == nil {
			written, err = t.log.disk.write(t.log.mu.active.file, batch, at)
		}
		if err == nil {
			return nil
		}
		t.failedEnd = max(t.failedEnd, at+int64(written))
		if !noRoom(err) {
			return t.log.stopLocked(err)
		}
		if !noSpace(err) || !t.log.spares.deleteOneLocked(reserveFor(vital)) {
			return full(err)
		}
	}
}

// eraseFailedLocked overwrites with zeros what failed writes left in the active segment, from an offset on. It may contain sound
// records whose numbers were given out again. Behind a batch that is damaged later they could be taken for the real ones.
func (t *tail) eraseFailedLocked(from int64) error {
	for at := from; at < t.failedEnd; at += int64(len(zeros)) {
		if err := t.log.disk.writeFull(t.log.mu.active.file, zeros[:min(int64(len(zeros)), t.failedEnd-at)], at); err != nil {
			return err
		}
	}
	t.failedEnd = min(t.failedEnd, from)
	return nil
}
