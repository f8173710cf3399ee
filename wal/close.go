package wal

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// Close syncs what was appended, seals the newest segment, cuts it to size and stops the goroutines.
// Views keep the records they hold until they are released. After a failure Close only writes back removed files and releases
// everything, and returns why the log stopped.
func (l *Log) Close() error {
	l.mu.Lock()
	if l.mu.closed {
		l.mu.Unlock()
		return nil
	}
	l.mu.closed = true
	started := l.mu.started
	l.signalRoomLocked()
	l.mu.Unlock()

	l.stopBackground()
	l.background.Wait()
	l.compacting.Lock() // soon free: the background context has ended, which cancels compactions
	defer l.compacting.Unlock()
	close(l.stopSyncer)
	l.syncer.Wait()

	l.mu.Lock()
	err := l.mu.stopped
	if err == nil {
		err = l.removeWriteBufferLocked()
	}
	l.freeWriteBuffer()
	l.mu.Unlock()
	if started && err == nil {
		l.retiring.Lock()
		if err = l.sealAll(); err == nil {
			l.noteCleanClose()
		}
		l.restoreStartReserve()
		l.retiring.Unlock()
		if errors.Is(err, ErrFull) { // all is synced, and the spares are left for the next start
			l.logger.Warn("disk full: segments not sealed; the next start scans them as after a crash", "cause", err)
			err = nil
		}
	}
	if started {
		err = errors.Join(err, l.writeBackAtClose())
	}
	l.syncing.Lock()
	if l.syncing.err == nil {
		l.syncing.err = ErrClosed
	}
	l.notifyLocked()
	l.syncing.Unlock()
	l.retiring.Lock()
	l.release()
	l.retiring.Unlock()
	if err != nil {
		return fmt.Errorf("close log %s: %w", l.cfg.Dir, err)
	}
	return nil
}

// sealAll writes the missing footers, the active segment's included. The goroutines have ended and appends are refused, so it needs
// no lock.
func (l *Log) sealAll() error {
	for _, s := range l.mu.sealing {
		if err := l.seal(s); err != nil {
			return err
		}
	}
	if err := l.disk.sync(l.dir); err != nil {
		return err
	}
	active := l.mu.active
	if active == nil { // a follower that has taken no entry
		return nil
	}
	if active.snapshotEnd == snapshotIncomplete {
		return nil // a footer would declare an incomplete topology snapshot complete
	}
	end := active.end.Load()
	// Cut first: a footer that stands alone at the end of the file is found, and without one recovery
	// reads the segment. Readers never look beyond the last batch. The footer's blocks stay the file's: the disk may be full.
	size := end + segment.FooterSize(active.places.Load().offsets.Len(), active.setCount())
	if err := active.file.Truncate(size); err != nil {
		return asFull(err)
	}
	return l.writeFooter(active, active.mapping.Bytes()[:size], end, true)
}
