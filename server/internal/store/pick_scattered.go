package store

import "time"

const (
	// restTime is how long messages must have waited before their file is regrouped, unless it is fresh.
	restTime = 15 * time.Second
	// floorRestTime is how long the floor must stand still before the files of the history are expected to stay there.
	floorRestTime = 30 * time.Second
	// leastWaitingPercent is the share of a file that must be waiting, unless the history keeps the file for long.
	leastWaitingPercent = 10
	// mostEntries bounds the time and memory for counting a file's reads. Only broadcasts make more, and their consumers share the reads.
	mostEntries = 16 << 20

	// A rewrite costs one operation for each operationBytes that it reads or writes, as cloud volumes count them, and a few for syncs.
	operationBytes  = 256 << 10
	fixedOperations = 16
)

// rewriteCost returns the disk operations that regrouping the file takes. It is regrouped only if that saves consumers more.
func (f *logFile) rewriteCost() int64 { return 2*f.written/operationBytes + fixedOperations }

// scatteredPicker decides from estimates which segments may be worth regrouping, and when. Only segments are regrouped, so no message is
// regrouped twice.
//
// Regrouping copies consumed messages too. A file that has mostly those is better left to compaction, which copies only the others and
// groups them as well. So such a file is regrouped only if the history is going to keep it from compaction.
type scatteredPicker struct {
	now         time.Time
	retainTime  time.Duration
	floorRested time.Duration // since the floor last rose
	follows     bool          // the store is a follower's
	compactable func(*logFile) bool
}

// isFresh reports whether the segment before the active one should have its reads counted at once.
func (c *scatteredPicker) isFresh(f *logFile) bool {
	return f.interleaved && c.now.Sub(f.newest) < restTime && !c.isExcluded(f) && f.mayPay() && f.estimate*100 >= f.written*leastWaitingPercent
}

func (c *scatteredPicker) isExcluded(f *logFile) bool {
	return f.suspicion == damaged || f.isHalfDead() && c.compactable(f)
}

// mayPay reports whether the file's reads are worth counting. An entry saves at most one read.
func (f *logFile) mayPay() bool {
	return f.entries >= f.rewriteCost() && f.entries <= mostEntries && f.estimate > f.notes.inRuns
}

// wait returns 0 if the reads that a segment's consumers need should be counted now, and otherwise when to ask again.
func (c *scatteredPicker) wait(f *logFile) time.Duration {
	switch {
	case c.isExcluded(f):
		return never
	case f.notes.scattered && f.sealed() && f.written < f.size/2: // it was ended for this, and only the rewrite frees its unused part
		return 0
	case !f.mayPay():
		return never
	}
	age := c.now.Sub(f.newest)
	if staysLong := age >= coldAge || c.retainTime-age >= coldAge; !staysLong {
		if f.estimate*100 < f.written*leastWaitingPercent {
			return coldAge - age
		}
		if f.isHalfDead() && c.floorRested < floorRestTime {
			return floorRestTime - c.floorRested
		}
	}
	// Other traffic keeps the active segment young, however long its backlog has waited.
	waited := max(age, c.now.Sub(f.notes.grew))
	if c.follows && !f.sealed() && waited >= watchTime { // before the leader ends it
		return 0
	}
	if waited < restTime {
		return min(restTime-waited, watchTime) // the drain watch needs its looks meanwhile
	}
	if !f.quiet {
		return watchTime
	}
	return 0
}

// noteGrowth notes the time if the file has gained waiting messages.
func (f *logFile) noteGrowth(now time.Time) {
	if n := f.notes; n.grew.IsZero() || f.estimate > n.peak+f.written/256 {
		n.peak, n.grew = f.estimate, now
	}
}
