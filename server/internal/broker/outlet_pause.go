package broker

import (
	"sync"
	"time"
	"unsafe"

	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A consumer without a prefetch limit may hold any number of unacked deliveries while there is memory for them. When memory is short,
// its connection gets no more until it acks: a refusal would not help, because the client has asked for nothing.
const (
	// Deliveries stop at this many unacked ones per connection…
	unackedInAlarm = 100_000 // …during the memory alarm,
	unackedIfTight = 1024    // …if the virtual host has used three quarters of its client memory,
	unackedIfFull  = 64      // …and if it has used all of it.

	// The unacked deliveries are counted after this many deliveries, or after unackedIfFull if memory is not to spare.
	countEvery = 1024
	// pauseInterval is the time between checks of whether a paused connection may go on.
	pauseInterval = time.Second
)

// memoryPause counts the memory of a connection's deliveries, and passes its consumers over while memory is short. Its timer resumes them,
// because their queues do not learn when memory is free again.
type memoryPause struct {
	// Guarded by the state lock.
	active     bool
	spare      bool  // the virtual host had memory to spare at the last count
	untilCount int32 // deliveries before the next count
	counted    int   // bytes

	mu    sync.Mutex
	timer *time.Timer // guarded by mu; nil if the connection was never paused
	gone  bool        // guarded by mu
}

// outletMessages is how many deliveries may wait to be sent. The state lock is held.
func (h *memoryPause) outletMessages() int64 {
	if h.spare {
		return maxOutletMessages
	}
	return unackedIfFull
}

// pausedForMemory reports whether the client's consumers must ack before they get more. The state lock is held.
func (o *Outlet) pausedForMemory() bool {
	c := o.conn
	h := &o.pause
	if h.untilCount > 0 {
		return false
	}
	unacked := o.countUnackedLocked()
	used, limit := c.host.Memory.Clients.Usage()
	h.spare = used < limit/2
	var reason string
	switch {
	case unacked >= unackedInAlarm && c.vhost.broker.alarms.Active()&alarm.Memory != 0:
		reason = "memory is low"
	case unacked >= unackedIfTight && used > limit/4*3, unacked >= unackedIfFull && used > limit:
		reason = "max-client-memory of the virtual host is nearly used up"
	default:
		if h.untilCount = unackedIfFull; h.spare {
			h.untilCount = countEvery
		}
		if unacked < unackedInAlarm {
			h.untilCount = min(h.untilCount, int32(unackedInAlarm-unacked))
		}
		return false
	}
	if !h.active {
		h.active = true
		c.vhost.broker.logger.Warn("deliveries to a connection are paused until it acks: "+reason,
			"vhost", c.vhost.Name, "user", c.user.Name, "unacked", unacked)
		o.scheduleResume()
	}
	return true
}

// countUnackedLocked returns the number of unacked deliveries, and updates the count of their memory.
func (o *Outlet) countUnackedLocked() (unacked int) {
	bytes := (cap(o.pending) + max(o.countUnsent()-maxOutletMessages, 0)) * int(unsafe.Sizeof(queue.Delivery{}))
	for _, s := range o.conn.sessions {
		unacked += s.Unsettled()
		bytes += s.UnsettledBytes()
	}
	o.conn.Memory.Recount(&o.pause.counted, bytes)
	return unacked
}

// releaseAckedLocked gives back the memory of acked deliveries. Channels keep the memory of a few thousand, so it skips small counts.
func (o *Outlet) releaseAckedLocked() {
	if o.pause.counted > 512<<10 {
		o.countUnackedLocked()
	}
}

func (o *Outlet) scheduleResume() {
	o.pause.mu.Lock()
	defer o.pause.mu.Unlock()
	if !o.pause.gone {
		o.pause.timer = time.AfterFunc(pauseInterval, o.endPause)
	}
}

// endPause resumes the consumers, unless they must stay paused.
func (o *Outlet) endPause() {
	vh := o.conn.vhost
	if vh.broker.stopping.Load() {
		return
	}
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	if o.pausedForMemory() {
		o.scheduleResume()
		return
	}
	o.pause.active = false
	for _, s := range o.conn.sessions {
		s.Session.Resume()
	}
}

// stop stops the timer of a connection that has gone.
func (o *Outlet) stop() {
	h := &o.pause
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gone = true
	if h.timer != nil {
		h.timer.Stop()
	}
}
