package state

import (
	"github.com/millrace-mq/millrace/internal/invariants"
	"github.com/millrace-mq/millrace/internal/locktime"
)

// stateLock guards Host.Queues, the contents of the queues, and every queue.Session and queue.Consumer of a host. Packages above the broker
// never take it: they use the queries in query.go.
type stateLock struct {
	locktime.Mutex
	requests uint64 // the agenda's count when the lock was taken; the agenda itself may still hold older work
}

// LockQueues takes the state lock. If in doubt, release it with [Host.UnlockAndDispatch].
func (h *Host) LockQueues() {
	h.stateLock.Lock()
	if invariants.Enabled {
		h.stateLock.requests = h.Queues.Agenda.Requests()
	}
}

// UnlockAndDispatch makes any deliveries that have become possible, wakes the workers that have work, and releases the state lock.
func (h *Host) UnlockAndDispatch() { h.leader.UnlockAndDispatch() }

// UnlockAfter is UnlockAndDispatch after [Batch.Commit]. It dispatches as of the batch's time, so that a consumer with room gets a message
// whose TTL is shorter than the append (TTL-04). A batch that has waited for a full disk is not backdated all the way.
func (h *Host) UnlockAfter(c Committed) {
	const longestAppend = 5000 // ms
	h.leader.UnlockAndDispatchAt(max(c.Time, h.of.cfg.Now()-longestAppend))
}

// UnlockQuiet releases the state lock. The caller must have scheduled no work, because a consumer could wait for it forever. Builds with the
// race detector check that.
func (h *Host) UnlockQuiet() {
	scheduled := invariants.Enabled && h.stateLock.requests != h.Queues.Agenda.Requests()
	h.stateLock.Unlock()
	if scheduled {
		panic("state: UnlockQuiet after work was scheduled; use UnlockAndDispatch")
	}
}

// UnlockUnchecked is UnlockQuiet without the check. It is for the dispatcher itself, and for callers after which a dispatch is certain.
// Each call has a comment that names that dispatch.
func (h *Host) UnlockUnchecked() { h.stateLock.Unlock() }
