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
	heldInAlarm = 100_000 // …during the memory alarm,
	heldIfTight = 1024    // …if the virtual host has used three quarters of its client memory,
	heldIfFull  = 64      // …and if it has used all of it.

	// The unacked deliveries are counted after this many deliveries, or after heldIfFull if memory is not to spare.
	countEvery = 1024
	// holdInterval is the time between checks of whether a held connection may go on.
	holdInterval = time.Second
)

// memoryHold counts the memory of a connection's deliveries, and passes its consumers over while memory is short. Its timer resumes them,
// because their queues do not learn when memory is free again.
type memoryHold struct {
	// Guarded by the state lock.
	held       bool
	spare      bool  // the virtual host had memory to spare at the last count
	untilCount int32 // deliveries before the next count
	counted    int   // bytes

	mu    sync.Mutex
	timer *time.Timer // guarded by mu; nil if the connection was never held
	gone  bool        // guarded by mu
}

// outletMessages is how many deliveries may wait to be sent. The state lock is held.
func (h *memoryHold) outletMessages() int64 {
	if h.spare {
		return maxOutletMessages
	}
	return heldIfFull
}

// heldForMemory reports whether the client's consumers must ack before they get more. The state lock is held.
func (c *Connection) heldForMemory() bool {
	h := &c.memoryHold
	if h.untilCount > 0 {
		return false
	}
	unacked := c.countUnackedLocked()
	used, limit := c.host.Memory.Clients.Usage()
	h.spare = used < limit/2
	var reason string
	switch {
	case unacked >= heldInAlarm && c.vhost.broker.alarms.Active()&alarm.Memory != 0:
		reason = "memory is low"
	case unacked >= heldIfTight && used > limit/4*3, unacked >= heldIfFull && used > limit:
		reason = "max-client-memory of the virtual host is nearly used up"
	default:
		if h.untilCount = heldIfFull; h.spare {
			h.untilCount = countEvery
		}
		if unacked < heldInAlarm {
			h.untilCount = min(h.untilCount, int32(heldInAlarm-unacked))
		}
		return false
	}
	if !h.held {
		h.held = true
		c.vhost.broker.logger.Warn("deliveries to a connection are paused until it acks: "+reason,
			"vhost", c.vhost.Name, "user", c.user.Name, "unacked", unacked)
		c.scheduleResume()
	}
	return true
}

// countUnackedLocked returns the number of unacked deliveries, and updates the count of their memory.
func (c *Connection) countUnackedLocked() (unacked int) {
	bytes := cap(c.pending) * int(unsafe.Sizeof(queue.Delivery{}))
	for _, s := range c.sessions {
		unacked += s.Unsettled()
		bytes += s.UnsettledBytes()
	}
	c.Recount(&c.memoryHold.counted, bytes)
	return unacked
}

// releaseAckedLocked gives back the memory of acked deliveries. Channels keep the memory of a few thousand, so it skips small counts.
func (c *Connection) releaseAckedLocked() {
	if c.memoryHold.counted > 512<<10 {
		c.countUnackedLocked()
	}
}

func (c *Connection) scheduleResume() {
	c.memoryHold.mu.Lock()
	defer c.memoryHold.mu.Unlock()
	if !c.memoryHold.gone {
		c.memoryHold.timer = time.AfterFunc(holdInterval, c.endMemoryHold)
	}
}

// endMemoryHold resumes the consumers, unless they must still be held.
func (c *Connection) endMemoryHold() {
	vh := c.vhost
	if vh.broker.stopping.Load() {
		return
	}
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	if c.heldForMemory() {
		c.scheduleResume()
		return
	}
	c.memoryHold.held = false
	for _, s := range c.sessions {
		s.Session.Resume()
	}
}

// stop ends the timer: the connection has gone.
func (h *memoryHold) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.gone = true
	if h.timer != nil {
		h.timer.Stop()
	}
}
