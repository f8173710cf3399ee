package load

import (
	"runtime"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// pacer says when messages are due. A late sender sends at once what has become due meanwhile, and the
// time it was due at counts: a broker that stalls is charged with all that should have been sent
// (open loop, no coordinated omission).
type pacer struct {
	start    time.Duration // of the run
	interval time.Duration
	times    timetable // of a recording or a schedule, whose interval is only the mean
}

// due is when the message is to be sent.
func (p *pacer) due(sequence uint64) time.Duration {
	if p.times != nil {
		return p.start + p.times.due(sequence)
	}
	return p.start + time.Duration(sequence)*p.interval
}

// ready is how many messages are due at a time, of all.
func (p *pacer) ready(now time.Duration) uint64 {
	if now < p.start {
		return 0
	}
	if p.times != nil {
		return readyIn(p.times, now-p.start)
	}
	return uint64((now-p.start)/p.interval) + 1
}

// punctual gives the goroutine a thread of its own, which sleeps in the kernel and is woken when it is time, not up
// to 50 µs later with others: that would count as the broker's latency. It does so until release is called.
func punctual() (release func()) {
	runtime.LockOSThread()
	platform.SetThreadTimerSlack(time.Nanosecond)
	return func() {
		platform.SetThreadTimerSlack(0) // as it was: a broker that this thread starts later would inherit it
		runtime.UnlockOSThread()
	}
}

// clock counts the time of a run; all latencies are differences on it.
type clock struct{ epoch time.Time }

func newClock() clock { return clock{time.Now()} }

func (c clock) now() time.Duration { return time.Since(c.epoch) }
