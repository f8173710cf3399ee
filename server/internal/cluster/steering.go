package cluster

import (
	"slices"
	"time"
)

const (
	// clockTolerance is how far the cluster's time may be from the machines' clocks.
	clockTolerance = 100 * time.Millisecond
	// A difference is corrected once it has lasted for steerAfter. A step forward expires messages and cannot be undone, so a difference of
	// more than clockJump must last for steerAfterJump.
	steerAfter     = 2 * time.Second
	clockJump      = time.Minute
	steerAfterJump = 30 * time.Second
)

// steering moves a leader's time towards the median of the voters' clocks. It moves only as far as a majority agrees, so one wrong clock
// has no effect, even while another node is down. A time that is behind steps forward, and one that is ahead runs slower.
type steering struct {
	// provisional is set while the time comes from the few clocks that were known after a start of all nodes. It is corrected at once,
	// before many deadlines depend on it.
	provisional bool
	measured    bool          // the clocks of a majority have been known in this term
	off         time.Duration // the difference that is being watched, or 0
	since       time.Time
}

// active reports whether a correction or the first measurement may be due at the next tick.
func (s *steering) active() bool { return s.provisional || !s.measured || s.off != 0 }

// correction returns what to add to the cluster's time. offsets says how far each known clock is ahead of that time.
func (s *steering) correction(offsets []time.Duration, majority int) time.Duration {
	if len(offsets) < majority {
		s.off = 0
		return 0
	}
	s.measured = true
	slices.Sort(offsets)
	atLeast, atMost := offsets[len(offsets)-majority], offsets[majority-1]
	off, provisional := max(atLeast, 0)+min(atMost, 0), s.provisional
	s.provisional = provisional && atMost-atLeast > clockJump // the median is still unknown
	if off.Abs() <= clockTolerance {
		s.off = 0
		return 0
	}
	if s.off == 0 || (off-s.off).Abs() > steerAfter { // the clocks have jumped again
		s.since = time.Now()
	}
	s.off = off
	wait := steerAfter
	if off.Abs() > clockJump {
		wait = steerAfterJump
	}
	if !provisional && time.Since(s.since) < wait {
		return 0
	}
	return off
}

// steerTimeLocked corrects the broker's time. It is called with each report, and at each tick while the steering is active.
func (o *opening) steerTimeLocked() {
	if o.leader == nil {
		return
	}
	r, voters := o.replica, 0
	offsets := make([]time.Duration, 0, 8)
	add := func(ms int64) { offsets = append(offsets, time.UnixMilli(ms).Sub(time.UnixMilli(o.leader.Now()))) }
	for _, m := range r.state.Membership.Members {
		if !m.Voter {
			continue
		}
		if voters++; m.ID == r.id {
			add(r.cfg.Wall().UnixMilli())
		} else if p := r.peers[m.ID]; p != nil && time.Since(p.wall.at) < 2*r.cfg.ElectionTimeout {
			add(p.wall.now())
		}
	}
	majority := max(voters/2+1, 2)
	by := r.steering.correction(offsets, majority)
	if len(offsets) >= majority {
		o.leader.SetAhead(max(-r.steering.off, 0))
	}
	if by >= time.Second {
		r.logger.Warn("the cluster's time was behind the clocks of most nodes, and is set forward", "by", by)
	}
	if by != 0 {
		o.leader.AdjustTime(max(by, -r.tickLength()/2)) // at least half speed
	}
}
