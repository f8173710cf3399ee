package pace

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// ReadBytes is how much of a long read costs a typical volume as much as one small read.
	ReadBytes = 32 << 10
	// MaxReads is the largest result of [Disk.ReadLimit].
	MaxReads = 256
	minReads = 8
	// readGoal is how long a batch of reads should take. A confirm may need several writes, and each can wait for one batch.
	readGoal = 4 * time.Millisecond
	// fastReads is how many reads a disk must finish within readGoal to be fast. A fast disk is given several batches at once.
	fastReads = 64
	// quickRead is a time that only a fast disk achieves, however small the batch.
	quickRead = readGoal / 16
	// lightMemory is how long reads stay limited after FavourSyncs.
	lightMemory = 2 * time.Second
)

// reads limits the reads that are in flight while a light publisher needs the disk.
type reads struct {
	favoured moment
	measured atomic.Int64 // how many reads the disk finishes within readGoal; 0 = unknown
	turn     sync.Mutex   // held during a batch on a slow disk
}

// FavourSyncs says that a light publisher is waiting for a sync.
func (d *Disk) FavourSyncs() { d.reads.favoured.set() }

// ReadLimit returns how many reads a batch may have. If alone is true, batches take turns, and the caller must start no read that it
// does not wait for.
func (d *Disk) ReadLimit() (limit int, alone bool) {
	if limit = d.reads.capacity(); limit == MaxReads || !d.reads.favoured.within(lightMemory) {
		return MaxReads, false
	}
	return limit, limit < fastReads
}

// Read calls batch, which makes or awaits this many reads, and learns the disk's speed from it. batch must not call Read.
func (d *Disk) Read(count int, batch func()) { d.ReadUnless(nil, count, batch) }

// ReadUnless is Read for pages that another reader may bring in while this one waits for its turn. It does nothing if cached then returns
// true, because such a batch would make the disk seem fast.
func (d *Disk) ReadUnless(cached func() bool, count int, batch func()) {
	if _, alone := d.ReadLimit(); alone {
		d.reads.turn.Lock()
		defer d.reads.turn.Unlock()
		if cached != nil && cached() {
			return
		}
	}
	began := time.Now()
	batch()
	d.reads.measure(count, time.Since(began))
}

func (r *reads) capacity() int {
	if n := r.measured.Load(); n != 0 {
		return int(n)
	}
	return MaxReads
}

// measure adjusts the capacity. It rises slowly, because volumes allow short bursts. One stall does not make a fast disk slow. A small
// batch that is on time proves little, since most of its time is latency.
func (r *reads) measure(count int, took time.Duration) {
	now, shown := r.capacity(), int(min(time.Duration(count)*readGoal/max(took, 1), MaxReads))
	switch {
	case took > readGoal && shown < now:
		r.measured.Store(int64(max(shown, now/4, minReads)))
	case now < MaxReads && (shown > now || took < quickRead):
		r.measured.Store(int64(min(now+now/8, MaxReads)))
	}
}
