package broker

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Clock is where the broker's time comes from, beside Go's monotonic clock. Zero fields stand for the machine's; tests
// set clocks of their own.
type Clock struct {
	// Wall is the time of day, which somebody may set at any moment.
	Wall func() time.Time
	// Suspended is for how long the machine was suspended since it started.
	Suspended func() time.Duration
	// Start, unless zero, is the time from which the broker continues instead of the time of day. A new leader passes its cluster's time.
	Start time.Time
}

func (c Clock) withDefaults() Clock {
	if c.Wall == nil {
		c.Wall = time.Now
	}
	if c.Suspended == nil {
		c.Suspended = suspended
	}
	return c
}

// brokerTime is the one clock by which lifetimes, delays and time-outs are reckoned, in milliseconds since 1970. It reads
// the time of day once, when the broker starts, and counts elapsed time from then on, including the time for which the
// machine is suspended. So nothing expires early or late because somebody sets the machine's clock.
//
// What must survive a restart is stored as broker time: deadlines in the index, times in the log. The next broker goes on
// from the time of day or from the newest time in the log, whichever is later: a clock that was ahead and has been set
// back makes nothing younger.
//
// The price: if the clock is set while the broker runs, times in the log differ from the time of day until the next
// start, or until the time of day has caught up. The broker logs that. Times of day that clients and operators read elsewhere
// come from the machine's clock: those in x-death and on standard error, and in the names of folders set aside.
//
// Heartbeats, time-outs of sockets, pauses between attempts and measured durations use Go's monotonic clock, which stands
// still while the machine is suspended. Afterwards a client has the rest of its time to send something.
type brokerTime struct {
	clock   Clock
	started time.Time    // only its monotonic reading counts
	origin  atomic.Int64 // the broker's time at started, plus the time for which the machine was suspended since

	// Owned by the goroutine that watches for alarms.
	slept time.Duration // what clock.Suspended said last
	told  time.Duration // the difference from the time of day that was logged last
}

func newBrokerTime(c Clock) *brokerTime {
	t := &brokerTime{clock: c.withDefaults(), started: time.Now()}
	if c.Start.IsZero() {
		c.Start = t.clock.Wall()
	}
	t.origin.Store(max(c.Start.UnixMilli(), 1)) // a deadline of 0 or less is none
	t.slept = t.clock.Suspended()
	return t
}

// now reads one clock, and is cheaper than time.Now, which reads two.
func (t *brokerTime) now() int64 { return t.origin.Load() + t.elapsed().Milliseconds() }

// elapsed is the time since the start, without suspensions.
func (t *brokerTime) elapsed() time.Duration { return time.Since(t.started) }

// notBefore goes on from a time in the log, if that is later. It is called before the broker serves anybody.
func (t *brokerTime) notBefore(newest time.Time) {
	t.origin.Add(max(0, newest.UnixMilli()-t.now()))
}

// look adds the time for which the machine was suspended since the last look, and reports whether it was.
func (t *brokerTime) look() (resumed bool) {
	missed := (t.clock.Suspended() - t.slept).Truncate(time.Millisecond)
	if missed < leastSuspension {
		return false
	}
	t.slept += missed
	t.origin.Add(missed.Milliseconds())
	return true
}

// compare logs when the machine's clock has been set.
func (t *brokerTime) compare(logger *slog.Logger) {
	off := time.Duration(t.clock.Wall().UnixMilli()-t.now()) * time.Millisecond
	if (off - t.told).Abs() < leastDifference {
		return
	}
	t.told = off
	logger.Warn("the system clock has changed; the broker adopts the new time at its next start. "+
		"Until then, delays and timeouts are correct, but timestamps in the log are off", "difference", off.Round(time.Second))
}

const (
	leastSuspension = 5 * time.Millisecond // anything less may come from reading two clocks one after the other
	leastDifference = time.Minute          // worth a line in the log
)

// suspended compares the clock that goes on while the machine is suspended with the one that does not, which Go uses.
// They are read in this order so that a pause in between makes the result smaller, never larger: the next reading puts it right.
func suspended() time.Duration {
	var boot, monotonic unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &monotonic) != nil {
		return 0
	}
	return time.Duration(boot.Nano() - monotonic.Nano())
}

// Now is the broker's time in milliseconds since 1970. Lifetimes, delays and time-outs are reckoned by it, not by time.Now.
func (b *Broker) Now() int64 { return b.clock.time.now() }
