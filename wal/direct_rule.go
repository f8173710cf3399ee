package wal

import (
	"sync/atomic"
	"time"
)

// Bypassing the page cache saves CPU time in proportion to the rate, but a backlog must then be read back from the disk. So the log
// does it only while the rate is high and the disk is fast, or while appends are frequent: each is otherwise a system call under the lock.
//
// A scattered backlog that grows quickly uses the write buffer on any disk. The kernel may evict its pages before they are regrouped, and
// each message would then cost a read.
const (
	// bypassRate is the rate from which appends bypass the page cache, in bytes per second. They return to it below half of that.
	bypassRate = 64 << 20
	// bypassAfter is how many bytes must be appended at that rate first. A shorter burst is not worth a write buffer.
	bypassAfter = 8 << 20
	// frequentAppends is the same as bypassRate in appends per second. That many must be made first.
	frequentAppends = 8000
	// smallAppend is the largest average size of frequent appends. For larger ones the system call costs less than reading them back.
	smallAppend = 2 << 10
	// appendsPerSync is how many frequent appends must share a sync, because a sync after direct writes costs more.
	appendsPerSync = 8
	// slowDisk is the throughput below which the disk limits the log, and not the CPU, in bytes per second.
	slowDisk = 150 << 20
	// scatteredRate is the same as bypassRate for a scattered backlog.
	scatteredRate = 16 << 20
	// scatteredStay is how long the write buffer stays after such a backlog has grown, in ms. By then its last segment is usually regrouped.
	scatteredStay = 30_000
	// reviewEvery is how often the decision is reviewed while appends bypass the page cache.
	reviewEvery = time.Second
	// bypassPause is how long the log stays with the page cache after the disk was slow or a resource was short, in ms.
	bypassPause = 10_000
)

// bypassRule decides when appends bypass the page cache. Times are in ms, and written is the number of bytes appended since Start.
type bypassRule struct {
	since, written int64        // at the start of the current measurement
	appends        int64        // since then
	jumps          int64        // likewise: see Config.Jumps
	syncs          atomic.Int64 // likewise; the syncer adds to it without the lock
	fast           bool         // the last measurement reached bypassRate or frequentAppends
	pausedUntil    int64
	scatteredUntil int64 // see scatteredStay
	refused        bool  // the system does not support direct writes
}

// appended is called for each append through the page cache. It reports whether later ones should bypass it.
func (r *bypassRule) appended(now, written int64) bool {
	if r.appends++; written-r.written < bypassAfter && r.appends < frequentAppends {
		return false
	}
	bulky, frequent := r.measure(now, written, 1)
	r.fast = ((bulky || frequent) && now >= r.pausedUntil || now < r.scatteredUntil) && !r.refused
	return r.fast
}

// buffered is called for each append that bypasses the page cache.
func (r *bypassRule) buffered() { r.appends++ }

// wanted reports whether the log should create a write buffer now.
func (r *bypassRule) wanted(mode DirectWrites) bool {
	return r.fast || mode == DirectAlways && r.pausedUntil == 0 && !r.refused
}

// begin records that appends bypass the page cache from now on.
func (r *bypassRule) begin(now, written int64) {
	r.since, r.written, r.appends, r.jumps, r.fast = now, written, 0, 0, false
}

// review reports whether appends should go on bypassing the page cache. throughput is the disk's, in bytes per second. lagging says
// that readers have fallen out of the write buffer.
func (r *bypassRule) review(now, written int64, throughput float64, lagging bool) bool {
	bulky, frequent := r.measure(now, written, 2)
	if now < r.scatteredUntil {
		return true
	}
	if !bulky {
		if frequent && lagging { // reading back costs more than the system calls
			r.pause(now)
		}
		return frequent && !lagging // small writes say nothing about the disk's throughput
	}
	if throughput < slowDisk {
		r.pause(now)
	}
	return throughput >= slowDisk
}

func (r *bypassRule) pause(now int64) {
	r.pausedUntil, r.scatteredUntil, r.fast = now+bypassPause, 0, false
}

// measure reports whether bytes and appends have reached their rates, divided by divisor, since the last call. It also notes a
// scattered backlog.
func (r *bypassRule) measure(now, written int64, divisor float64) (bulky, frequent bool) {
	seconds := float64(now-r.since) / 1000 / divisor
	bulky, frequent = float64(written-r.written) > seconds*bypassRate, float64(r.appends) > seconds*frequentAppends
	sharesSyncs := float64(r.appends)*divisor >= float64(r.syncs.Swap(0)*appendsPerSync)
	frequent = frequent && sharesSyncs && written-r.written <= r.appends*smallAppend
	if bytes := written - r.written; float64(bytes) > seconds*scatteredRate && isScattered(r.jumps, bytes) {
		r.scatteredUntil = now + scatteredStay
	}
	r.since, r.written, r.appends, r.jumps = now, written, 0, 0
	return bulky, frequent
}
