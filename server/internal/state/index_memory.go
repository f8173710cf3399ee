package state

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
)

// A message takes a few bytes of the index in each queue that it reaches, until a checkpoint has stored them. With thousands of queues
// behind one exchange, a megabyte of input would fill gigabytes. So batches are bounded by their index entries too, and a virtual host
// whose entries exceed [IndexMemory.Limit] takes no more messages until a checkpoint has made room.
//
// Measuring visits every queue. Batches therefore add to an estimate, and the host measures only when that reaches the limit.

const (
	entryBytes = 16  // an index entry with a deadline
	laneBytes  = 700 // the first entry of a priority in a queue

	// maxBatchIndex is the estimate at which a batch should be committed: some milliseconds under the state lock.
	maxBatchIndex = 4 << 20

	indexDivisor  = 3 // the index gets this fraction of the limit of Memory.Objects, in addition to it
	minIndexLimit = 8 << 20
)

// IndexMemory tracks the memory of a virtual host's index entries.
type IndexMemory struct {
	host *Host // immutable

	estimate atomic.Int64 // the last measurement and the batches since
	checkAt  atomic.Int64 // the estimate at which Check has work
	full     atomic.Bool

	// Entries with due times, and those of broadcasts, since their last request for a checkpoint. Guarded by the state lock.
	scheduled, copies int

	checking   sync.Mutex // taken before the append lock
	measuredAt int64      // in ms; guarded by checking
}

// indexBytes estimates what a message adds to the index.
func indexBytes(p *message.Message, r *Route) int64 {
	if p.Header.Priority > 0 {
		return laneBytes * int64(len(r.Queues))
	}
	return entryBytes * int64(len(r.Queues))
}

// countScheduledLocked asks for an early checkpoint after many scheduled entries. They take twice the memory of others until they are stored.
func (im *IndexMemory) countScheduledLocked(entries int) {
	const checkpointAfter = 1 << 20
	if im.scheduled += entries; im.scheduled >= checkpointAfter {
		im.scheduled = 0
		im.host.of.CheckpointWanted.Store(true)
	}
}

// countCopiesLocked asks for an early checkpoint after many broadcasts to backlogs. A checkpoint takes two bytes of the disk for each entry
// until Pebble has compressed it, which is far more than these messages take in the log.
func (im *IndexMemory) countCopiesLocked(entries int) {
	const checkpointAfter = 2 << 20
	if im.copies += entries; im.copies >= checkpointAfter {
		im.copies = 0
		im.host.of.CheckpointWanted.Store(true)
	}
}

// IndexBytes estimates the memory that the batch's messages will take in their queues, and their keys.
func (b *Batch) IndexBytes() int { return int(b.indexBytes) + b.stagedClaims()*claimBytes }

// Wide reports whether the batch's messages reach so many queues that it should be committed now.
func (b *Batch) Wide() bool { return b.IndexBytes() >= maxBatchIndex }

// Limit returns the bytes that the index entries of the host's queues may take, or 0 if there is no limit.
func (im *IndexMemory) Limit() int64 {
	_, limit := im.host.Memory.Objects.Usage()
	if limit == math.MaxInt64 {
		return 0
	}
	return max(limit/indexDivisor, minIndexLimit)
}

// Full returns the result of the last Check.
func (im *IndexMemory) Full() bool { return im.full.Load() }

// Check reports whether the host must take no more messages for now. If so, it has asked for a checkpoint, and the caller checks
// again later. Call it after committing a batch, with no lock held.
func (im *IndexMemory) Check() (full bool) {
	const (
		limitEvery   = 1 << 20 // bytes of the estimate after which a changed limit is noticed
		measureEvery = 100     // ms, while the index is full
	)
	if im.estimate.Load() < im.checkAt.Load() {
		return false
	}
	im.checking.Lock() // other publishers wait, or they would outrun the measurement
	defer im.checking.Unlock()
	limit := im.Limit()
	if limit > 0 && (im.full.Load() || im.estimate.Load() >= limit) {
		if since := im.host.of.cfg.Now() - im.measuredAt; im.full.Load() && since >= 0 && since < measureEvery {
			return true
		}
		room := limit / 8 * 7 // so that the next measurement is not due at once
		full = im.measure(false) > room && im.measure(true) > room
		im.measuredAt = im.host.of.cfg.Now()
	}
	im.checkAt.Store(im.estimate.Load() + limitEvery)
	im.full.Store(full)
	if full {
		im.checkAt.Store(0)
		im.host.of.CheckpointWanted.Store(true)
	}
	return full
}

// Await waits until Check finds room, and refuses if checkpoints make none. It is for requests that publish, which cannot be
// held indefinitely like a connection. Errors are *refusal.Error, or from Config.Interrupted.
func (im *IndexMemory) Await() error {
	const timeout, interval = 10 * time.Second, 100 * time.Millisecond
	for waited := time.Duration(0); im.Check(); waited += interval {
		if interrupted := im.host.of.cfg.Interrupted; interrupted != nil && interrupted() != nil {
			return interrupted()
		}
		if waited >= timeout {
			return refusal.AtLimit(refusal.Precondition,
				"the messages in the queues of vhost '%s' have reached their share of max-object-memory (%d bytes)", im.host.Name, im.Limit())
		}
		time.Sleep(interval)
	}
	return nil
}

// measure returns the bytes that the entries of all queues take, and corrects the estimate. It can free stored entries first.
func (im *IndexMemory) measure(pageOut bool) (bytes int64) {
	estimate := im.estimate.Load()
	for q := range im.host.QueuesInTurn {
		for level := range q.Levels() {
			if pageOut {
				level.PageOut()
			}
			bytes += level.Memory()
		}
		bytes += q.KeyMemory()
	}
	im.estimate.Add(bytes - estimate)
	return bytes
}

func (im *IndexMemory) add(bytes int64) { im.estimate.Add(bytes) }
