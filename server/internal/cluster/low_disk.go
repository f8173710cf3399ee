package cluster

import (
	"slices"
	"time"
)

// The members of a cluster store the same records, so their disks tend to fill together. A handover between such nodes gains nothing. It
// disconnects all clients, and restarts every copy that is being sent. So a leader whose disk blocks publishers first waits for compaction,
// unless its successor has much more room.
const (
	ampleRoomPercent = 5 // of the log's size, above the limit for free space
	lowDiskPatience  = time.Minute
	// reportAge is how old a report on a disk may be. Until then, a successor may have filled up too without saying so.
	reportAge = measureEvery + 2*reportEvery
)

// lowDisk is the latest period in which the leader's disk has blocked publishers. Short gaps do not end the period, so a disk that hovers
// around its limit does not restart the wait.
type lowDisk struct {
	since, until time.Time
	active       bool      // false in a gap, when there is no reason to hand over
	refusedAt    time.Time // the last call of OutOfSpace, unless the disk has had room since
}

func (d *lowDisk) note(now time.Time, low bool) {
	// A disk that refuses writes although it reports free space is never low, so only the change withdraws that request.
	if d.active && !low {
		d.refusedAt = time.Time{}
	}
	if d.active = low; !low {
		return
	}
	if now.After(d.until) {
		d.since = now
	}
	d.until = now.Add(unfitFor)
}

// SetLowOnDisk implements group.Cluster.
func (o *opening) SetLowOnDisk(low bool) {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	o.lowDisk.note(time.Now(), low)
}

// OutOfSpace implements group.Cluster.
func (o *opening) OutOfSpace() {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	o.lowDisk.refusedAt = time.Now()
}

// needsRoomOfLocked reports whether this node should hand over to a successor for lack of disk space.
func (o *opening) needsRoomOfLocked(successor member) bool {
	r, now := o.replica, time.Now()
	if now.Sub(o.lowDisk.refusedAt) < unfitFor {
		return true
	}
	if !o.lowDisk.active || now.After(o.lowDisk.until) || o.lowDisk.until.Sub(o.lowDisk.since) < unfitFor+reportAge {
		return false
	}
	if o.log == nil || r.peers[successor.ID].report.DiskFree >= r.cfg.DiskFree()+uint64(o.log.TotalsFrom(0).Bytes*ampleRoomPercent/100) {
		return true
	}
	getsCopy := func(m member) bool { return o.sendsCopyLocked(m.ID) }
	return now.Sub(o.lowDisk.since) >= lowDiskPatience && !slices.ContainsFunc(r.state.Membership.Members, getsCopy)
}
