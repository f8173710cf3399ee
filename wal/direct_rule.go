package wal

import "time"

// Bypassing the page cache saves CPU time in proportion to the rate, but a backlog must then be read back from the disk. So the log
// does it only while the rate is high and the disk is fast.
const (
	// bypassRate is the rate from which appends bypass the page cache, in bytes per second. They return to it below half of that.
	bypassRate = 64 << 20
	// bypassAfter is how many bytes must be appended at that rate first. A shorter burst is not worth a write buffer.
	bypassAfter = 8 << 20
	// slowDisk is the throughput below which the disk limits the log, and not the CPU, in bytes per second.
	slowDisk = 150 << 20
	// reviewEvery is how often the decision is reviewed while appends bypass the page cache.
	reviewEvery = time.Second
	// bypassPause is how long the log stays with the page cache after the disk was slow or a resource was short, in ms.
	bypassPause = 10_000
)

// bypassRule decides when appends bypass the page cache. Times are in ms, and written is the number of bytes appended since Start.
type bypassRule struct {
	since, written int64 // at the start of the current measurement
	fast           bool  // the last measurement reached bypassRate
	pausedUntil    int64
	refused        bool // the system does not support direct writes
}

// appended is called for each append through the page cache. It reports whether later ones should bypass it.
func (r *bypassRule) appended(now, written int64) bool {
	if written-r.written < bypassAfter {
		return false
	}
	r.fast = r.measure(now, written, bypassRate) && now >= r.pausedUntil && !r.refused
	return r.fast
}

// wanted reports whether the log should create a write buffer now.
func (r *bypassRule) wanted(mode DirectWrites) bool {
	return r.fast || mode == DirectAlways && r.pausedUntil == 0 && !r.refused
}

// begin records that appends bypass the page cache from now on.
func (r *bypassRule) begin(now, written int64) { r.since, r.written, r.fast = now, written, false }

// review reports whether appends should go on bypassing the page cache. throughput is the disk's, in bytes per second.
func (r *bypassRule) review(now, written int64, throughput float64) bool {
	if !r.measure(now, written, bypassRate/2) {
		return false
	}
	if throughput < slowDisk {
		r.pause(now)
	}
	return throughput >= slowDisk
}

func (r *bypassRule) pause(now int64) { r.pausedUntil, r.fast = now+bypassPause, false }

// measure reports whether the log has grown at the given rate since the last call.
func (r *bypassRule) measure(now, written, rate int64) bool {
	reached := float64(written-r.written)*1000 > float64(now-r.since)*float64(rate)
	r.since, r.written = now, written
	return reached
}
