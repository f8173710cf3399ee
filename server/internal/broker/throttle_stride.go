package broker

import "time"

// A sync costs more than all else that happens to a lone message. A publisher that sends at its own steady pace does not wait for its
// confirms, so its messages can share one. No publisher says that it is of this kind. It shows: it has sent while it was owed a
// confirm, and it is hardly ever silent before one comes. Whoever awaits each confirm never does the first, and whoever sends a batch and
// then waits fails the second with each batch.
const (
	// sharedBy is for how many of its intervals a steady publisher's message waits for company.
	sharedBy = 5
	// Each batch in stride earns a point of trust, and each wait for a confirm costs more than batches are long. A stalled machine looks
	// like a wait, so some trust can be saved up.
	waitCost = 110
	maxTrust = 20 * waitCost
	// A slow publisher's waits may show only once its sync was put off. Then the next trial is ever further away, in batches.
	minProbation = 2 * waitCost
	maxProbation = 1 << 18
	// sharedBytes is the size of a batch that is worth a sync of its own.
	sharedBytes = 32 << 10
)

// stride tells how long the syncs of a publisher may be put off. Owned by the connection's reader. Times are elapsed ones.
type stride struct {
	last, interval time.Duration // when the last batch came, and the usual time between two
	overlaps       bool          // a batch has come while confirms were owed
	trust          int           // syncs are put off from minProbation on
	probation      int           // how far trust falls below zero at the next failed trial
}

// step accounts for a batch, and returns how long its sync may be put off, up to a limit. answered is when the last of all earlier
// publishes was confirmed, 0 if that is still to come.
func (s *stride) step(now, answered, limit time.Duration) time.Duration {
	since, silent := now-s.last, answered-s.last
	s.last, s.overlaps = now, s.overlaps || answered == 0
	trusted := s.trust >= minProbation
	switch {
	case silent <= 3*s.interval:
		s.interval += (min(since, 2*s.interval+time.Microsecond) - s.interval) / 16
		if s.trust = min(s.trust+1, maxTrust); s.trust == maxTrust {
			s.probation = 0
		}
	case trusted && s.trust-waitCost < minProbation:
		s.trust, s.probation = -s.probation, min(max(4*s.probation, minProbation), maxProbation)
	default:
		s.interval += s.interval/16 + time.Microsecond // it may have slowed down
		s.trust = min(s.trust, max(s.trust-waitCost, 0))
	}
	if !s.overlaps || 3*s.interval > limit {
		s.trust = min(s.trust, minProbation-1)
	}
	if s.trust < minProbation {
		return 0
	}
	return min(sharedBy*s.interval, limit)
}

// syncDelay is how long the sync of the staged batch may be put off.
func (t *Throttle) syncDelay() time.Duration {
	b := t.conn.vhost.broker
	if b.cfg.SyncGather < 0 || t.conn.batch.Len() > sharedBytes {
		return 0
	}
	answered := t.conn.Confirms.answeredAt()
	return t.conn.stride.step(b.clock.time.elapsed(), answered, b.cfg.SyncGather)
}
