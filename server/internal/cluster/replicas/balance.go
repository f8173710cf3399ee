package replicas

import (
	"maps"
	"time"
)

// Returning a group to its preferred leader closes the group's connections, so it waits until that leader is likely to stay. These times are
// multiples of Config.RebalanceAfter.
const (
	// absentWait is how long a node that is down counts as restarting.
	absentWait = 10
	// faultWait is the wait for a preferred leader that gave way because of its network or disk.
	faultWait = 15
	// provenAfter is how long a preferred leader must lead until its earlier failures are forgotten.
	provenAfter = 30
	// maxBackoff is the longest wait for a preferred leader that keeps failing.
	maxBackoff = 32
)

// stability tracks when a node of the cluster last stopped or started.
type stability struct {
	starts map[string]int64 // see [cluster.Node.Starts]
	since  time.Time
}

func (s *stability) observe(starts map[string]int64, now time.Time) {
	if !maps.Equal(starts, s.starts) {
		s.starts, s.since = starts, now
	}
}

// isStable reports whether a rolling restart seems to be over.
func (s *stability) isStable(unit time.Duration, now time.Time) bool {
	units := now.Sub(s.since) / unit
	for _, start := range s.starts {
		if start < 0 {
			return units >= absentWait
		}
	}
	return units >= 1
}

// backoff doubles the wait each time that a group's preferred leader loses the group again, whether it has crashed or given way. Every
// replica keeps one, because any of them may lead next.
type backoff struct {
	preferred string
	ledSince  time.Time // zero while another node leads
	factor    int       // 0 before the first loss
}

// observe notes the group's leader, which is "" if none is known.
func (b *backoff) observe(preferred, leader string, unit time.Duration, now time.Time) {
	if preferred != b.preferred {
		*b = backoff{preferred: preferred}
	}
	switch led := !b.ledSince.IsZero(); {
	case leader == "":
	case leader == preferred && !led:
		b.ledSince = now
	case leader != preferred && led:
		if now.Sub(b.ledSince)/unit >= provenAfter {
			b.factor = 0
		}
		b.ledSince, b.factor = time.Time{}, min(max(2*b.factor, 1), maxBackoff)
	}
}

// allows reports whether the preferred leader has been healthy for long enough.
func (b *backoff) allows(healthy, unit time.Duration) bool {
	return int(healthy/unit) >= max(b.factor, 1)
}
