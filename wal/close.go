package wal

import (
	"errors"
	"fmt"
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
	l.spares.signalRoomLocked()
	l.mu.Unlock()

	l.stopBackground()
	l.background.Wait()
	l.compacting.Lock() // soon free: the background context has ended, which cancels compactions
	defer l.compacting.Unlock()
	l.syncer.finish()

	l.mu.Lock()
	err := l.mu.stopped
	if err == nil {
		err = l.direct.removeWriteBufferLocked()
	}
	l.direct.freeWriteBuffer()
	l.mu.Unlock()
	if started && err == nil {
		l.retiring.Lock()
		if err = l.sealer.sealAll(); err == nil {
			l.noteCleanClose()
		}
		l.spares.restoreStartReserve()
		l.retiring.Unlock()
		if errors.Is(err, ErrFull) { // all is synced, and the spares are left for the next start
			l.logger.Warn("disk full: segments not sealed; the next start scans them as after a crash", "cause", err)
			err = nil
		}
	}
	if started {
		err = errors.Join(err, l.writeBackAtClose())
	}
	l.syncer.refuse(ErrClosed)
	l.retiring.Lock()
	l.release()
	l.retiring.Unlock()
	if err != nil {
		return fmt.Errorf("close log %s: %w", l.cfg.Dir, err)
	}
	return nil
}
