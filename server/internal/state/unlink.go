package state

import (
	"math"

	"github.com/millrace-mq/millrace/segment"
)

// A queue or an exchange may have 100,000 bindings. They are removed in parts, or nobody could publish for a third of a
// second. Nothing shows that some are left. See router.Router.UnlinkQueue.

// bindingsAtOnce is how many bindings are removed in one hold of the locks.
const bindingsAtOnce = 256

// unlinkLimit is how many bindings go with what they belonged to. A replay holds nobody up.
func (h *Host) unlinkLimit() int {
	if h.of.Replaying() {
		return math.MaxInt
	}
	return bindingsAtOnce
}

// Sweep removes some of the bindings that deletions have left, and reports whether there are more. The caller holds the topology
// lock, and should let others have it before it goes on.
func (h *Host) Sweep() (more bool) {
	if !h.Topology.Router.Unswept() {
		return false
	}
	h.of.cfg.Pause(func(segment.LSN) { more = h.Topology.Router.Sweep(bindingsAtOnce) })
	return more
}
