package state

import (
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// filter is an exchange on a route that drops duplicates. Immutable.
type filter struct {
	exchange string
	scope    *queue.Queue   // its holding queue; nil if that had not been declared yet
	behind   []*queue.Queue // the queues that the route reaches through it
	entry    bool           // the routing began there
}

// filtersLocked returns the filters of a routing result. The caller holds the topology lock.
func (h *Host) filtersLocked(queues []*queue.Queue, kept *router.Kept) []filter {
	if len(kept.Filters) == 0 {
		return nil
	}
	filters := make([]filter, len(kept.Filters))
	end := router.Filtered{Queues: len(queues), Delayed: len(kept.Delayed), History: len(kept.History)}
	for i, part := range slices.Backward(kept.Filters) { // a parent comes before its children
		f := &filters[i]
		f.exchange, f.scope, f.entry = part.Exchange, h.Topology.Holding[HoldingKey{part.Exchange, queue.ForKeys}], part.Entry
		f.behind = append(f.behind, queues[part.Queues:end.Queues]...)
		f.behind = h.appendHolding(f.behind, kept.Delayed[part.Delayed:end.Delayed], queue.ForLater)
		f.behind = h.appendHolding(f.behind, kept.History[part.History:end.History], queue.ForHistory)
		if end = part; part.Parent >= 0 {
			filters[part.Parent].behind = append(filters[part.Parent].behind, f.behind...)
		}
	}
	return filters
}

// scopeIn returns the filter's holding queue, or nil. A cached route can be older than that queue.
func (f *filter) scopeIn(h *Host) *queue.Queue {
	if f.scope != nil {
		return f.scope
	}
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Holding[HoldingKey{f.exchange, queue.ForKeys}]
}

// guards returns the queues of a route that do not get a duplicate. At the entry that includes those which were added after the routing.
func (f *filter) guards(r *Route) []*queue.Queue {
	if f.entry {
		return r.Queues
	}
	return f.behind
}

// exchangeRules returns the rules for the holding queue that stands for an exchange's window.
func exchangeRules(x *router.Exchange) queue.Rules {
	rules, d := queue.NoRules, x.Deduplication
	rules.Holds, rules.Deduplication = queue.ForKeys, queue.Deduplication{Header: d.Header, CacheSize: d.Size, CacheTTL: d.TTL}
	return rules
}

// applyToFilter gives an exchange's window the settings that policies have changed. The caller holds the topology lock.
func (h *Host) applyToFilter(x *router.Exchange) {
	if q := h.Topology.Holding[HoldingKey{x.Name, queue.ForKeys}]; q != nil {
		h.LockQueues()
		defer h.UnlockAndDispatch()
		q.SetRules(exchangeRules(x), 0)
		h.Windows.reviewLocked(q)
	}
}
