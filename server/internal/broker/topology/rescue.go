package topology

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// RescueRequest holds the options of a rescue.
type RescueRequest struct {
	Wanted   func(exchange, key []byte) bool
	Selected func(segment.LSN) bool // see [past.Rescue]
	Named    bool                   // see [past.Rescue]
	From     segment.LSN            // see [past.Rescue]
	Filters  string                 // stands for Wanted, to match a request with its dry run
	// Force gives a message that was sent to a queue's name to whichever queue has that name now.
	Force, DryRun bool
	Found         func(keys amqp.Keys, letter bool) // see [past.Rescue]
}

// Rescue gives messages that no binding matched to the queues that they reach now, each once. A dry run only reports what it would do.
// Errors are *refusal.Error unless the log fails.
func (c *Caller) Rescue(asked RescueRequest) (*past.Unroutable, error) {
	heirs := Heirs{caller: c, find: c.Host.history().Namesakes}
	r := past.Rescue{Wanted: asked.Wanted, Selected: asked.Selected, Named: asked.Named, From: asked.From, Permits: c.Permits, Inherits: heirs.Inherits, Succeeds: c.succeeds, Found: asked.Found}
	if asked.Force {
		r.Inherits = func(*queue.Queue, segment.LSN) (bool, error) { return true, nil }
		r.Succeeds = func(_, _ access.Identity) bool { return true }
		asked.Filters += " force"
	}
	h, filters, dryRun := c.Host, asked.Filters, asked.DryRun
	defer h.of.cfg.KeepHistory()()
	found, err := h.history().Unroutable(r)
	if err != nil {
		return nil, err
	}
	found.Forecasts = make(map[*queue.Queue]*past.Forecast)
	for q, messages := range found.ByQueue {
		if err := cmp.Or(c.MayUse(access.Write, access.Queue(q.Name)), h.admits(q, messages)); err != nil {
			return nil, err
		}
		t := h.targetOf(q, nil)
		t.Displaces = true
		if found.Forecasts[q], err = h.history().Forecast(t, messages); err != nil {
			return nil, err
		}
	}
	queues := slices.SortedFunc(maps.Keys(found.ByQueue), func(a, b *queue.Queue) int { return cmp.Compare(a.ID, b.ID) })
	if dryRun {
		c.noteRescue(filters, queues)
	}
	if dryRun || len(queues) == 0 {
		return found, nil
	}
	if err := c.keepToShownQueues(filters, queues); err != nil {
		return nil, err
	}
	_, shown := c.lastDryRun(state.Rescue, filters)
	found.NoDryRun = !shown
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
	c.forgetDryRun(state.Rescue, filters)
	return found, h.settleRestore()
}
