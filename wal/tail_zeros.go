package wal

import (
	"os"

	"golang.org/x/sys/unix"
)

// The blocks of a new segment are only reserved. The first sync of such a block also writes the file system's metadata, which doubles
// the cost of a small sync and is nothing to a large one. So while syncs are small, zeros are written ahead of the appends, and one sync
// pays for many. To fill whole segments first would write every byte twice at any rate.
const (
	smallSync = 128 << 10 // bytes
	// syncsAhead is for how many syncs zeros are written at least. More would make the one that pays for them longer.
	syncsAhead = 8
)

// firstUnwritten is where a file has its first block that was never written; its size if it has none, or does not tell.
func firstUnwritten(file *os.File, size int64) int64 {
	at, err := unix.Seek(int(file.Fd()), 0, unix.SEEK_HOLE)
	if err != nil {
		return size
	}
	return at
}

// zeroAheadLocked writes zeros from the place of the next batch on, which ends at end, if that pays. With rare syncs it would
// save little time, and double the wear of an SD card.
func (t *tail) zeroAheadLocked(at, end int64) error {
	const step = int64(len(zeros))
	perSync := t.log.syncer.expectedBytes(end - at)
	from, to := max(t.wholeBlocks, at), min(at+syncsAhead*perSync+step-1, t.log.mu.active.size-1)/step*step
	if end <= max(from, t.unwrittenFrom) || to < end || perSync > smallSync || t.log.syncer.isRare() {
		return nil
	}
	for ; from < to; from += step {
		if err := t.log.disk.writeFull(t.log.mu.active.file, zeros[:min(to-from, step)], from); noRoom(err) {
			return nil // the batch itself may still fit
		} else if err != nil {
			return t.log.stopLocked(err)
		}
	}
	t.wholeBlocks = to
	return nil
}
