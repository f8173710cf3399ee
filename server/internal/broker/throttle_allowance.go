package broker

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// How much heavy publishers can send without delaying light ones depends on the disk, the CPUs and the cluster's network. So the broker
// measures what a light message waits for: a CPU, and the time until its batch is safe. The allowance rises while both are short.
const (
	// A batch is late if it takes longer than confirmGoal to become safe, and twice as long as batches do without heavy publishers.
	// Their 99th percentile is then two to three times as long.
	confirmGoal = 3 * time.Millisecond
	cpuGoal     = 2 * time.Millisecond

	// allowanceWindow is the time between two changes of the allowance.
	allowanceWindow = 50 * time.Millisecond
	// One in lateShare samples of a window may be late. A single stall of the disk would also have happened at a lower rate,
	// unless it lasts for half of the window: no other batch is timed meanwhile.
	lateShare = 8
	// The allowance changes by these factors in each window. It doubles until something is late for the first time.
	allowanceRise, allowanceFall = 1.1, 0.8
	// maxAllowance bounds the time that it takes to fall.
	maxAllowance = 256
	// allowanceGap is the pause after which heavy publishers start at the lowest rate again.
	allowanceGap = 2 * time.Second
)

// allowance is the factor by which heavy publishers may exceed their lowest rate, and the unsynced bytes that go with it.
type allowance struct {
	percent atomic.Int64  // the factor; changes under mu
	probe   atomic.Uint64 // the last record of the batch that is being timed, or 0
	held    atomic.Bool   // a heavy publisher has paused in this window

	mu            sync.Mutex    // a leaf lock
	since         time.Duration // start of the window
	batches, cpus samples       // in this window
	fallen        bool          // since the start at the lowest rate
	started       time.Duration // of the probe
	usual         time.Duration // how long probes take without heavy publishers, or at their lowest rate
}

type samples struct{ all, late int }

func (s *samples) add(late bool) {
	if s.all++; late {
		s.late++
	}
}

func (s *samples) tooLate() bool { return s.late*lateShare > s.all }

// scale multiplies a value for the lowest rate by the factor.
func (a *allowance) scale(lowest int64) int64 {
	return int64(min(float64(lowest)*float64(max(a.percent.Load(), 100))/100, 1<<62))
}

// bytes returns how much a heavy publisher may read at once, and how much may be unsynced before that. It rises later than the rate,
// because confirms depend on it most.
func (a *allowance) bytes() int64 { return max(a.scale(turnBytes/4), turnBytes) }

// review is called for each turn of a heavy publisher.
func (a *allowance) review(now time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	factor := float64(a.percent.Load()) / 100
	if factor > 0 && now-a.since < allowanceWindow {
		return
	}
	switch held := a.held.Swap(false); {
	case factor == 0 || now-a.since >= allowanceGap:
		factor, a.fallen = 1, false
	case a.batches.tooLate() || a.cpus.tooLate() || a.probe.Load() != 0 && now-a.started > max(a.goal(), allowanceWindow/2):
		factor, a.fallen = factor*allowanceFall, a.fallen || factor > 1
	case held && a.fallen:
		factor *= allowanceRise
	case held:
		factor *= 2
	}
	a.percent.Store(int64(100 * min(max(factor, 1), maxAllowance)))
	a.since, a.batches, a.cpus = now, samples{}, samples{}
}

// goal returns the time after which a batch is late. The caller holds mu.
func (a *allowance) goal() time.Duration { return max(confirmGoal, 2*a.usual) }

func (a *allowance) waitedForCPU(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.cpus.add(took > cpuGoal)
}

// startProbe begins to time a batch, unless one is being timed.
func (a *allowance) startProbe(last segment.LSN, now time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.probe.CompareAndSwap(0, uint64(last)) {
		a.started = now
	}
}

// probeIsSafe reports whether a batch is being timed and ends at or before safe.
func (a *allowance) probeIsSafe(safe segment.LSN) bool {
	probe := a.probe.Load()
	return probe != 0 && probe <= uint64(safe)
}

// endProbe is called when the timed batch is safe.
func (a *allowance) endProbe(now time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.probe.Store(0)
	took, goal := max(now-a.started, 0), a.goal()
	if a.percent.Load() <= 100 || now-a.since >= allowanceGap {
		a.usual += (min(took, 2*goal) - a.usual) / 8 // one stall of the disk is not usual
	}
	a.batches.add(took > goal)
}
