package topology

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Rescue gives messages that no binding matched to the queues that they reach now, each once. wanted chooses among them. With dryRun
// it only tells what it would do. Errors are *refusal.Error unless the log fails.
func (c *Caller) Rescue(wanted func(exchange, key []byte) bool, dryRun bool) (*past.Unroutable, error) {
	heirs := Heirs{caller: c, find: c.Host.history().Namesakes}
	return c.rescue(past.Rescue{Wanted: wanted, Permits: c.Permits, Inherits: heirs.Inherits}, dryRun)
}

// ForceRescue is Rescue, but gives a message that was sent to a queue's name to whichever queue has that name now.
func (c *Caller) ForceRescue(wanted func(exchange, key []byte) bool, dryRun bool) (*past.Unroutable, error) {
	always := func(*queue.Queue, segment.LSN) (bool, error) { return true, nil }
	return c.rescue(past.Rescue{Wanted: wanted, Permits: c.Permits, Inherits: always}, dryRun)
}

func (c *Caller) rescue(r past.Rescue, dryRun bool) (*past.Unroutable, error) {
	h := c.Host
	defer h.of.cfg.KeepHistory()()
	found, err := h.history().Unroutable(r)
	if err != nil {
		return nil, err
	}
	for q, messages := range found.ByQueue {
		if err := cmp.Or(c.MayUse(access.Write, access.Queue(q.Name)), h.admits(q, messages)); err != nil {
			return nil, err
		}
	}
	if dryRun || len(found.ByQueue) == 0 {
		return found, nil
	}
	queues := slices.SortedFunc(maps.Keys(found.ByQueue), func(a, b *queue.Queue) int { return cmp.Compare(a.ID, b.ID) })
	end, err := h.announce(queues...)
	defer end()
	changes := make([]*state.Change, len(queues))
	h.Topology.Lock()
	for i := 0; err == nil && i < len(queues); i++ {
		changes[i], err = c.restoreLocked(queues[i], &state.Restore{Cause: state.Rescue, Messages: found.ByQueue[queues[i]]})
	}
	if err == nil {
		_, err = h.commit(changes...)
	}
	h.Topology.Unlock()
	if err != nil {
		return nil, err
	}
	return found, h.settleRestore()
}
