package broker

import "time"

// A sync is most of the cost of a single message. A publisher that sends at a steady pace does not wait for its confirms, so its messages
// can share a sync. Two signs identify it: it has published while a confirm was outstanding, and it rarely pauses until one arrives. A
// publisher that awaits each confirm never shows the first. One that sends a burst and then waits fails the second with each burst.
const (
	// sharedBy is how many of a steady publisher's intervals a sync is delayed by.
	sharedBy = 5
	// Each punctual batch earns a point of trust. A wait for a confirm costs more than a typical burst earns. A stalled machine looks
	// like a wait, so some trust can be saved up.
	waitCost = 110
	maxTrust = 20 * waitCost
	// A slow publisher's waits may show only once its sync is delayed. Trials then back off exponentially, counted in batches.
	minProbation = 2 * waitCost
	maxProbation = 1 << 18
	// sharedBytes is the size of a batch that is worth a sync of its own.
	sharedBytes = 32 << 10
)

// stride detects a steady publisher, whose syncs may be delayed. The connection's reader owns it. Times count from the broker's start.
type stride struct {
	last, interval time.Duration // when the last batch came, and the usual time between two
	overlaps       bool          // a batch has come while confirms were owed
	trust          int           // syncs are delayed from minProbation on
	probation      int           // how far trust falls below zero at the next failed trial
}

// step accounts for a batch, and returns how long its sync may be delayed, up to limit. answered is [Confirms.answeredAt].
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

// syncDelay returns how long the sync of the staged batch may be delayed.
func (t *Throttle) syncDelay() time.Duration {
	c := t.conn
	b := c.vhost.broker
	if b.cfg.SyncGather < 0 || c.batch.Len() > sharedBytes {
		return 0
	}
	answered := c.Confirms.answeredAt()
	return c.stride.step(b.clock.time.elapsed(), answered, b.cfg.SyncGather)
}
