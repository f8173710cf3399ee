package cluster

import (
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// A change of leader closes every connection, and confirms do not need the leader's sync. If they do wait for it, then too few other nodes
// are fast, and they would wait under any leader. So a slow disk ends a term only if it blocks appends, or syncs nothing for long.

const (
	// blockedAppends is how long appends may block at a time. It outlasts a sync of two seconds.
	blockedAppends = 3 * time.Second
	// lastingDiskFault is how long one sync may take, or appends may be blocked most of the time.
	lastingDiskFault = 30 * time.Second
	// laggingSync is how far a disk must be behind the majority's to be slower than theirs.
	laggingSync = time.Second
)

// diskWatch measures how a leader's disk delays its clients. The replica's mutex guards it.
type diskWatch struct {
	probedAt time.Time     // when the running probe began; zero if none runs
	delays   time.Duration // rises while a lagging disk blocks appends, and falls otherwise
}

// watchDiskLocked is called with each report. It returns for how long appends have been blocked.
func (o *opening) watchDiskLocked() (blocked time.Duration) {
	r, w, lags := o.replica, &o.disk, o.syncLagLocked() > laggingSync
	if !w.probedAt.IsZero() {
		blocked = r.pauses.since(w.probedAt)
	} else if o.log != nil {
		w.probedAt = time.Now()
		r.spawnLocked(func() { o.probeAppends(lags) })
	}
	if blocked > 0 && lags {
		w.delays += reportEvery
	} else {
		w.delays = max(w.delays-reportEvery/2, 0)
	}
	return blocked
}

// probeAppends returns when an append would. A wait for a new file counts only on a lagging disk: under heavy load, any leader would wait.
func (o *opening) probeAppends(lags bool) {
	r := o.replica
	o.log.Barrier() // a write that hangs holds the append lock, and leaves nothing unsynced
	for lags && o.log.Sharing.AwaitsFile() && chans.Sleep(o.serving, r.tickLength()) {
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	o.disk.probedAt = time.Time{}
}

// syncLagLocked returns the age of the oldest record that the other nodes have committed and this one has not synced, or 0.
func (o *opening) syncLagLocked() time.Duration {
	if r := o.replica; len(r.unsynced) > 0 && r.unsynced[0].Index <= o.pastCommits[1] {
		return r.pauses.since(r.unsynced[0].at)
	}
	return 0
}
