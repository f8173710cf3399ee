package broker

import (
	"math"
	"sync/atomic"
)

// The limit max-stored-bytes stops publishes, and nothing else: acks and commits are what frees it. A connection that has published at
// the limit therefore waits before its next publish, not after its last. Package frontend keeps reading it meanwhile.
const (
	// recountEvery is the shortest time between two counts of a virtual host's bytes, in ms. With 100,000 queues a count takes some ms.
	recountEvery = 1000
	// storedPortion is how many bytes a connection may publish between two checks of the limit.
	storedPortion = 64 << 10
	// workerHeadroom is how far a connection with unacked deliveries may grow a full virtual host. A worker acks a job only after it
	// has published the result.
	workerHeadroom = 1 << 20
	// heldHeadroom is how many bytes of prepared transactions do not count for a connection that sends transactional messages. It may
	// have to publish several before it can commit any.
	heldHeadroom = 64 << 20
)

// stored counts the bytes in a virtual host's queues. Publishing connections update it, and only under a limit. Safe for concurrent use.
type stored struct {
	countedAt atomic.Int64 // in ms
	bytes     atomic.Int64 // the last count, plus the publishes since
	held      atomic.Int64 // the part of the last count that prepared transactions hold
	overshoot atomic.Int64 // all bytes ever published at the limit, except in the headroom of workers
}

// headroom is a connection's workerHeadroom. The overshoot of other publishers does not count against it, or they could stop the only worker.
type headroom struct {
	atLimit bool  // the connection has published at the limit
	used    bool  // it was then allowed to go on as a worker
	ceiling int64 // for stored.bytes minus stored.overshoot
}

// storedBytes estimates the size of the bodies in all queues.
func (vh *VHost) storedBytes() int64 {
	s, now := &vh.stored, vh.broker.Now()
	if last := s.countedAt.Load(); now-last >= recountEvery && s.countedAt.CompareAndSwap(last, now) {
		var sum, held int64
		for q := range vh.QueuesInTurn {
			all, _ := q.Bytes()
			if sum += all; vh.Branches.IsQueue(q) {
				held = all
			}
		}
		s.bytes.Store(sum)
		s.held.Store(held)
	}
	return s.bytes.Load()
}

// payStored counts published bytes against max-stored-bytes.
func (q *Quota) payStored(bytes int64) {
	q.conn.vhost.storedBytes()
	total := q.conn.vhost.stored.bytes.Add(bytes)
	if total < q.stored.rate || q.headroom.used {
		return
	}
	if overshoot := q.conn.vhost.stored.overshoot.Add(bytes); !q.headroom.atLimit {
		q.headroom = headroom{atLimit: true, ceiling: total - overshoot + workerHeadroom}
	}
}

// StorageFull reports whether the connection's next publish must wait for max-stored-bytes. The decision of a transaction never waits.
// Only the connection's reader may call it, with no lock held.
func (q *Quota) StorageFull() bool { return q.headroom.atLimit && q.checkStored() }

func (q *Quota) checkStored() (full bool) {
	c := q.conn
	bytes := c.vhost.storedBytes()
	q.Limited()
	if q.stored == nil || bytes < q.stored.rate {
		q.headroom = headroom{}
		return false
	}
	if bytes-c.vhost.stored.overshoot.Load() < q.headroom.ceiling && c.HasUnacked() {
		q.headroom.used = true
		return false
	}
	if c.reader != nil && c.transactional != nil && bytes-min(c.vhost.stored.held.Load(), heldHeadroom) < q.stored.rate {
		return false
	}
	q.pausedBy.Store(q.stored)
	return true
}

// StorageRoom estimates how many bytes the virtual host can take before it reaches max-stored-bytes. The caller is as for StorageFull.
func (q *Quota) StorageRoom() int64 {
	if q.stored == nil {
		return math.MaxInt64
	}
	return q.stored.rate - q.conn.vhost.storedBytes()
}
