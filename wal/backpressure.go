package wal

// Callers that append much can throttle themselves here, so that callers that append little do not have to wait.

// Tight tells callers that append much whether to wait. It returns nil while there is room for many more appends. When the
// active segment is more than half full and no spare is ready, it returns a channel, which is closed when that may have
// changed: the other half of the segment is for callers that append little.
//
// If the disk has no room for another segment it returns nil, and Append returns ErrFull. For a second after each call, spares
// are written in small steps.
func (l *Log) Tight() <-chan struct{} {
	l.throttledAt.Store(l.cfg.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	active := l.mu.active
	switch {
	case l.mu.stopped != nil, l.mu.closed, active == nil, l.mu.spareErr != nil:
		return nil
	case active.end.Load() <= active.size/2, l.hasSpareLocked(l.cfg.SegmentSize, readyReserve):
		return nil
	}
	if l.mu.roomChanged == nil {
		l.mu.roomChanged = make(chan struct{})
	}
	wake(l.wakePreallocator)
	return l.mu.roomChanged
}

// throttled reports whether Tight was called recently.
func (l *Log) throttled() bool {
	at := l.throttledAt.Load()
	return at != 0 && l.cfg.Now()-at < gentleFor.Milliseconds()
}

// signalRoomLocked wakes appends that wait for a spare, and callers that wait for Tight.
func (l *Log) signalRoomLocked() {
	l.room.Broadcast()
	if l.mu.roomChanged != nil {
		close(l.mu.roomChanged)
		l.mu.roomChanged = nil
	}
}

// Behind returns nil while at most so many bytes wait for an fdatasync. With more, it requests one and returns a channel, which
// is closed when a sync has ended or the log has stopped. Without SyncDisk it always returns nil.
func (l *Log) Behind(bytes int64) <-chan struct{} {
	if l.cfg.Sync != SyncDisk || l.written.Load()-l.covered.Load() <= bytes {
		return nil
	}
	changed, _ := l.requestSync(l.Last()) // if the log has stopped, the next Append says so
	return changed
}
