package state

import (
	"math"

	"github.com/millrace-mq/millrace/segment"
)

// A queue or an exchange may have 100,000 bindings. Removing them at once would block publishers for a third of a second, so they are
// removed in batches. Clients cannot see the leftovers: see router.Router.UnlinkQueue.

// unlinkBatch is how many bindings are removed in one hold of the locks.
const unlinkBatch = 256

// unlinkLimit returns how many bindings are removed together with their queue or exchange. A replay blocks no clients.
func (h *Host) unlinkLimit() int {
	if h.of.Replaying() {
		return math.MaxInt
	}
	return unlinkBatch
}

// Sweep removes one batch of leftover bindings and reports whether there are more. The caller holds the topology lock, and should release
// it between calls.
func (h *Host) Sweep() (more bool) {
	if !RouterOf(h).Unswept() {
		return false
	}
	defer h.chargeRouter(RouterOf(h).Footprint())
	h.of.cfg.Pause(func(segment.LSN) { more = RouterOf(h).Sweep(unlinkBatch) })
	return more
}
