package store

import (
	"math"
	"sync/atomic"
	"time"
)

// Publishers can fill a disk faster than compaction frees it. The disk alarm would then stop and release them about once a second. So
// while compaction is urgent, they may use only a part of the remaining room each second, and settle at the rate that compaction sustains.
// If there is nothing to compact or to give up, they are not slowed down, and the alarm tells the operator.
const (
	roomLasts = 4 // seconds, at the permitted rate
	// Without room, publishers get half of the rate at which compaction frees space, within these bounds in bytes per second.
	minRateWithoutRoom, maxRateWithoutRoom = 64 << 10, 4 << 20
	// freeingLasts bridges the gaps between urgent compactions.
	freeingLasts = 10 * time.Second
)

// freeing describes the recent urgent compactions.
type freeing struct {
	until atomic.Int64 // in ms; 0 if that has passed
	rate  atomic.Int64 // the bytes that they freed per second; 0 if unknown

	bytes, seconds float64 // decaying sums, guarded by Compactor.passing
}

// begin notes the start of a compaction.
func (f *freeing) begin() { f.until.Store(math.MaxInt64) }

// expect notes that space can be freed when it is needed. The time is in ms.
func (f *freeing) expect(now int64) { f.until.Store(now + freeingLasts.Milliseconds()) }

// end notes the result of a compaction. The times are in ms.
func (f *freeing) end(began, now, freed int64) {
	const decay = 0.9
	f.bytes, f.seconds = decay*f.bytes+float64(max(freed, 0)), decay*f.seconds+float64(max(now-began, 1))/1000
	f.rate.Store(int64(f.bytes / f.seconds))
	f.expect(now)
}

// publishRate returns the bytes per second that publishers may send to a disk with some usable room.
func (f *freeing) publishRate(room int64) int64 {
	least := int64(maxRateWithoutRoom)
	if rate := f.rate.Load(); rate > 0 {
		least = min(max(rate/2, minRateWithoutRoom), least)
	}
	return max(room/roomLasts, least)
}

// MayLimitPublishers reports whether PublishRate may return a limit. It is cheap.
func (r *Compactor) MayLimitPublishers() bool { return r.freeing.until.Load() != 0 }

// PublishRate returns how many bytes per second all publishers together may send now, or 0 if there is no limit.
func (r *Compactor) PublishRate() int64 {
	s := r.store
	if until := r.freeing.until.Load(); until < s.cfg.Now() {
		r.freeing.until.CompareAndSwap(until, 0)
		return 0
	}
	up, _ := s.Disk.voters()
	if !pressureOf(up[0].diskSpace, s.cfg.RetainBytes).urgent() {
		return 0
	}
	usable := up[0].usable()
	for _, other := range up[1:] {
		if other.room > 0 { // a full voter falls behind, and must not hold up the others
			usable = min(usable, other.usable())
		}
	}
	rate := r.freeing.publishRate(usable)
	if usable <= 0 { // the last two segments must last until space has been freed
		rate = min(rate, max(s.cfg.SegmentSize, 1<<20)/2)
	}
	return rate
}
