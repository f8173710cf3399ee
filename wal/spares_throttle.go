package wal

// Callers that append much can throttle themselves here, so that callers that append little do not have to wait.

// Tight tells callers that append much whether to wait. It returns nil while there is room for many more appends. When the
// active segment is more than half full and no spare is ready, it returns a channel, which is closed when that may have
// changed: the other half of the segment is for callers that append little.
//
// If the disk has no room for another segment it returns nil, and Append returns ErrFull. For a second after each call, the log
// keeps more spares.
func (l *Log) Tight() <-chan struct{} {
	l.spares.throttledAt.Store(l.cfg.Now())
	l.mu.Lock()
	defer l.mu.Unlock()
	active := l.mu.active
	switch {
	case l.mu.stopped != nil, l.mu.closed, active == nil, l.spares.err != nil:
		return nil
	case active.end.Load() <= active.size/2, l.spares.hasLocked(l.cfg.SegmentSize, readyReserve):
		return nil
	}
	if l.spares.roomChanged == nil {
		l.spares.roomChanged = make(chan struct{})
	}
	wake(l.wakePreallocator)
	return l.spares.roomChanged
}

// throttled reports whether Tight was called recently.
func (sp *sparePool) throttled() bool {
	at := sp.throttledAt.Load()
	return at != 0 && sp.log.cfg.Now()-at < gentleFor.Milliseconds()
}

// signalRoomLocked wakes appends that wait for a spare, and callers that wait for Tight.
func (sp *sparePool) signalRoomLocked() {
	sp.room.Broadcast()
	if sp.roomChanged != nil {
		close(sp.roomChanged)
		sp.roomChanged = nil
	}
}
