package history

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// heldBundle is a record in a stream that holds more messages besides its first.
type heldBundle struct {
	lsn  segment.LSN
	more uint16
}

// SetBundled says how many messages a record of a queue holds besides its first.
func (c *Contents) SetBundled(id segment.QueueID, lsn segment.LSN, more uint16) {
	if more == 0 {
		return
	}
	h := c.held(id)
	if at, found := h.findBundle(lsn); !found {
		h.bundles = slices.Insert(h.bundles, at, heldBundle{lsn, more})
	}
}

func (h *Held) findBundle(lsn segment.LSN) (at int, found bool) {
	return slices.BinarySearchFunc(h.bundles, lsn, func(b heldBundle, lsn segment.LSN) int { return cmp.Compare(b.lsn, lsn) })
}

// bundled counts the further messages of those bundles that the queue still holds.
func (h *Held) bundled(some []heldBundle) (n uint64) {
	for _, b := range some {
		if h.Contains(b.lsn) {
			n += uint64(b.more)
		}
	}
	return n
}

// dropBundles forgets the bundles in a range that is about to leave, and returns their further messages.
func (h *Held) dropBundles(r segment.Range) uint64 {
	from, _ := h.findBundle(r.From)
	to, _ := h.findBundle(r.To + 1)
	n := h.bundled(h.bundles[from:max(from, to)])
	h.bundles = slices.Delete(h.bundles, from, max(from, to))
	return n
}
