package broker

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Clock supplies the broker's time, together with Go's monotonic clock. Zero fields select the machine's clocks; tests set their own.
type Clock struct {
	// Wall returns the time of day, which may jump at any moment.
	Wall func() time.Time
	// Suspended returns the total time for which the machine has been suspended since it booted.
	Suspended func() time.Duration
	// Start, unless zero, is the time from which the broker continues instead of the time of day. A new leader passes its cluster's time.
	Start time.Time
}

func (c Clock) withDefaults() Clock {
	if c.Wall == nil {
		c.Wall = time.Now
	}
	if c.Suspended == nil {
		c.Suspended = platform.Suspended
	}
	return c
}

// brokerTime is the clock for all lifetimes, delays and timeouts, in milliseconds since 1970. It reads the time of day once, when the
// broker starts, and counts elapsed time from then on, including the time for which the machine is suspended. So nothing expires early or
// late when the system clock is changed.
//
// Deadlines in the index and times in the log are stored as broker time. After a restart the broker continues from the time of day or the
// newest time in the log, whichever is later. Setting the clock back therefore makes no message younger.
//
// The price: if the clock is set while the broker runs, times in the log differ from the time of day until the next
// start, or until the time of day has caught up. The broker logs that. Times of day that clients and operators read elsewhere
// come from the machine's clock: those in x-death and on standard error, and in the names of folders set aside.
//
// While the broker's time is ahead, the times of day that clients give are converted: see time_ahead.go.
//
// A cluster may never restart as a whole, so it corrects its leader's time with [Broker.AdjustTime].
//
// Heartbeats, socket timeouts, retry delays and measured durations use Go's monotonic clock, which stops while the machine is suspended.
// Afterwards a client has the rest of its time to send something.
type brokerTime struct {
	clock   Clock
	started time.Time    // only its monotonic reading counts
	origin  atomic.Int64 // the broker's time at started, plus the time for which the machine was suspended since, plus adjustments
	latest  atomic.Int64 // the highest result of now

	// byMajority is how far the broker's time is ahead of the clocks of its cluster's majority, in ms. It is nil until that is known.
	byMajority atomic.Pointer[int64]

	// Owned by the goroutine that watches for alarms.
	slept  time.Duration // the suspended time already accounted for
	warned time.Duration // the last logged difference from the time of day
}

// newBrokerTime reads its clocks so that a pause in between cannot put the broker ahead of the time of day. A restore to a time would
// then miss the records of that moment.
func newBrokerTime(c Clock) *brokerTime {
	t := &brokerTime{clock: c.withDefaults()}
	if c.Start.IsZero() {
		c.Start = t.clock.Wall()
	}
	t.started = time.Now()
	t.origin.Store(max(c.Start.UnixMilli(), 1))             // a deadline of 0 or less is none
	t.slept = max(t.clock.Suspended(), t.clock.Suspended()) // a pause makes one reading too small
	return t
}

// now reads one clock, and is cheaper than time.Now, which reads two. It never goes backwards, even if origin does.
func (t *brokerTime) now() int64 {
	now := t.origin.Load() + t.elapsed().Milliseconds()
	for {
		if latest := t.latest.Load(); now <= latest || t.latest.CompareAndSwap(latest, now) {
			return max(now, latest)
		}
	}
}

// elapsed is the time since the start, without suspensions.
func (t *brokerTime) elapsed() time.Duration { return time.Since(t.started) }

// notBefore advances the broker's time to a time from the log, if that is later. It is called before clients are served.
func (t *brokerTime) notBefore(newest time.Time) {
	t.origin.Add(max(0, newest.UnixMilli()-t.now()))
}

// addSuspension adds the time for which the machine was suspended since the last call, and reports whether there was any.
func (t *brokerTime) addSuspension() (resumed bool) {
	missed := (t.clock.Suspended() - t.slept).Truncate(time.Millisecond)
	if missed < leastSuspension {
		return false
	}
	t.slept += missed
	t.origin.Add(missed.Milliseconds())
	return true
}

// warnIfChanged logs a warning if the system clock has been changed.
func (t *brokerTime) warnIfChanged(logger *slog.Logger) {
	off := time.Duration(t.clock.Wall().UnixMilli()-t.now()) * time.Millisecond
	if (off - t.warned).Abs() < leastDifference {
		return
	}
	t.warned = off
	if !t.clock.Start.IsZero() {
		if off.Abs() >= leastDifference {
			logger.Warn("the system clock differs from the cluster's time, which follows the clocks of most nodes", "difference", off.Round(time.Second))
		}
		return
	}
	if off < 0 {
		logger.Warn("the system clock is behind the broker's time, which never goes back; see 'millrace attention'", "difference", off.Round(time.Second))
		return
	}
	logger.Warn("the system clock has changed; the broker adopts the new time at its next start. "+
		"Until then, delays and timeouts are correct, but timestamps in the log are off", "difference", off.Round(time.Second))
}

const (
	leastSuspension = 5 * time.Millisecond // anything less may come from reading two clocks one after the other
	leastDifference = time.Minute          // smaller changes are not logged
)

// Now returns the broker's time in milliseconds since 1970. Lifetimes, delays and timeouts must use it instead of time.Now.
func (b *Broker) Now() int64 { return b.clock.time.now() }
