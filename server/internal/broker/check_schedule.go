package broker

import (
	"cmp"
	"time"
)

// The defaults of Config.CheckAfter and Config.Checks.
const (
	DefaultCheckAfter = 10 * time.Second
	DefaultChecks     = 8
)

// longestCheckInterval is where the intervals stop growing, in ms.
const longestCheckInterval = 60 * 60 * 1000

// checkSchedule says when the producer of a transactional message is asked for its decision. It depends only on what the log has of the
// branch, so it continues after a restart or a change of leader. Each interval begins with the previous check-back, not at its planned time:
// a broker that was down must not use up all check-backs at once.
type checkSchedule struct {
	first  int64 // interval, in ms
	checks int
}

func (c *Config) checkSchedule() checkSchedule {
	return checkSchedule{first: max(cmp.Or(c.CheckAfter, DefaultCheckAfter).Milliseconds(), 1), checks: cmp.Or(c.Checks, DefaultChecks)}
}

// interval returns the time before the next check-back, in ms, given the number already sent.
func (s checkSchedule) interval(sent int) int64 {
	if s.first >= longestCheckInterval {
		return s.first
	}
	return min(s.first<<min(sent, 32), longestCheckInterval)
}

// NextCheck returns when a branch's next check-back is due, in ms, or 0 if there will be none.
func (b *Broker) NextCheck(info BranchInfo) int64 {
	if info.CheckQueue == "" || info.Outcome != Undecided || info.Checks >= b.checks.checks {
		return 0
	}
	return max(info.Time, info.CheckedAt) + b.checks.interval(info.Checks)
}

// Unanswered reports whether a transactional message needs an operator: its last check-back has had the first interval for an answer. A
// message without a check queue gets as much time as its check-backs would have taken.
func (b *Broker) Unanswered(info BranchInfo) bool {
	s := b.checks
	if info.ID.IsXA() || info.Outcome != Undecided || b.NextCheck(info) != 0 {
		return false
	}
	waited := b.Now() - max(info.Time, info.CheckedAt) - s.first
	for sent := info.Checks; sent < s.checks && waited >= 0; sent++ {
		waited -= s.interval(sent)
	}
	return waited >= 0
}
