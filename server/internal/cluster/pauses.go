package cluster

import "time"

// pauses detects pauses of the whole process by the gaps between ticks. Such time must not count against the disk or the peers. The
// replica's mutex guards it.
type pauses struct {
	tickedAt  time.Time
	resumedAt time.Time // the end of the last pause
}

// noteTick reports whether a pause has just ended. While the process runs, the calls are about interval apart at most.
func (p *pauses) noteTick(interval time.Duration) (resumed bool) {
	now := time.Now()
	if resumed = !p.tickedAt.IsZero() && now.Sub(p.tickedAt) > interval+time.Second; resumed {
		p.resumedAt = now
	}
	p.tickedAt = now
	return resumed
}

// since returns the time from t or the last pause, whichever is later, to the last tick.
func (p *pauses) since(t time.Time) time.Duration {
	return max(0, min(p.tickedAt.Sub(t), p.tickedAt.Sub(p.resumedAt)))
}
