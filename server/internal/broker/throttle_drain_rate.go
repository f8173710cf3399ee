package broker

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/wal"
)

// How fast a backlog may be read from disk without delaying light publishers depends on the disk and on the idle CPUs. So
// the rate is found as TCP finds its window: it rises while nothing is delayed, and is halved when something is. Two
// delays are watched, because light publishers suffer the same ones:
//
//   - a draining writer waits for a CPU after its rest;
//   - a sync takes more than twice the 99th percentile of the syncs without a drain.
const (
	// drainWindow is the time between two changes of the rate.
	drainWindow = 100 * time.Millisecond
	// The rate rises by these factors in each window, quickly until the first delay. The slow rise leaves about a second
	// between two delays, so that fewer than 1% of the light messages meet one.
	quickRise, slowRise = 1.25, 1.05
	// lateWake is the oversleeping that shows a shortage of CPUs. Go's timers alone may be late by a millisecond.
	lateWake = 2 * time.Millisecond
	// drainGap is the pause after which a drain starts at the lowest rate again.
	drainGap = 10 * drainWindow
	// usualSyncs is how many syncs are remembered; older ones fade.
	usualSyncs = 10_000
)

// drainRate holds the rate of deliveries from disk. It is used by the connections' writers.
//
// It resembles [allowance], but a shared controller would need a setting for every step. A drain halves its rate at the first delay and
// has no upper bound. An allowance tolerates some late samples, falls gently, has a bound, and is read without a lock.
type drainRate struct {
	mu      sync.Mutex
	since   time.Duration // start of the window
	next    time.Duration // when the bytes sent so far are paid for
	factor  float64       // of the lowest rate; 0 before the first drain
	delayed bool          // something was delayed since the drain began
	held    bool          // a writer has rested in this window
	late    bool          // a writer has waited for a CPU in this window

	seen  wal.Distribution // all syncs before this window
	usual wal.Distribution // the syncs without a drain, or at the lowest rate
}

// rate returns the bytes per second that all writers together may send now. syncs returns the durations of all syncs so far.
func (d *drainRate) rate(now time.Duration, lowest int64, syncs func() wal.Distribution) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.factor == 0 || now-d.since >= drainWindow {
		d.endWindow(d.factor == 0 || now-d.since >= drainGap, syncs())
		d.since = now
	}
	return int64(d.factor * float64(lowest))
}

// pause accounts for sent bytes, and returns how long their writer must wait.
func (d *drainRate) pause(bytes int64, now time.Duration, rate int64) time.Duration {
	if bytes == 0 {
		return 0
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next = min(max(d.next, now-coldCredit)+time.Duration(bytes)*time.Second/time.Duration(rate), now+longestRest)
	return max(d.next-now, 0)
}

// rested records how long a writer wanted to sleep, and how long the sleep took.
func (d *drainRate) rested(wanted, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.held, d.late = d.held || wanted > 0, d.late || took-wanted > lateWake
}

// endWindow sets the rate for the next window. idle means that no drain was paced in the time since the last call.
func (d *drainRate) endWindow(idle bool, syncs wal.Distribution) {
	slowFrom := percentile99(&d.usual) + 2 // each bucket ends at twice the previous one
	delay := d.late
	for i, n := range syncs.Counts {
		if n -= d.seen.Counts[i]; idle || d.factor == 1 {
			d.usual.Counts[i] += n
		} else if n > 0 && i >= slowFrom {
			delay = true
		}
	}
	for total(&d.usual) > usualSyncs {
		for i := range d.usual.Counts {
			d.usual.Counts[i] /= 2
		}
	}
	switch {
	case idle:
		d.factor, d.delayed = 1, false
	case delay:
		d.factor, d.delayed = max(d.factor/2, 1), true
	case d.held && d.delayed:
		d.factor *= slowRise
	case d.held:
		d.factor *= quickRise
	}
	d.seen, d.held, d.late = syncs, false, false
}

func total(d *wal.Distribution) (n uint64) {
	for _, count := range d.Counts {
		n += count
	}
	return n
}

// percentile99 returns the bucket that holds the 99th percentile, or the last one if d is empty.
func percentile99(d *wal.Distribution) int {
	above, most := uint64(0), total(d)/100
	for i := len(d.Counts) - 1; i >= 0; i-- {
		if above += d.Counts[i]; above > most {
			return i
		}
	}
	return len(d.Counts) - 1
}
