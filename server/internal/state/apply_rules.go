package state

import (
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// applyPolicy applies a policy change. A leader holds the append lock here and may have many queues, so package topology calls ApplyRules
// afterwards, before it replies. So does a follower, after the batch. A recovery calls it at once: no client waits, and the next messages
// need the new rules for their deadlines.
func (h *Host) applyPolicy(c *Change, lsn segment.LSN, at int64) error {
	t := &h.Topology
	c.Policy.VHost = h.Name
	before := t.Policies.Footprint(c.Policy.Name, c.Policy.Operator)
	if c.Op == schema.DeletePolicy {
		t.Policies.Delete(c.Policy.Name, c.Policy.Operator)
	} else if c.prepared.policy != nil {
		t.Policies.PutCompiled(c.prepared.policy)
	} else if _, err := t.Policies.Put(c.Policy); err != nil {
		return err
	}
	h.Memory.charge(before, t.Policies.Footprint(c.Policy.Name, c.Policy.Operator))
	h.policyChanges++
	h.lastPolicy = max(h.lastPolicy, lsn)
	if h.of.recovery() != nil {
		h.ApplyRules(at, func() {})
	}
	return nil
}

// WithPolicies returns an exchange with the alternate exchange and the settings for delays and duplicates that policies give it (ROUTE-03, POL-05).
func (h *Host) WithPolicies(x router.Exchange) router.Exchange {
	settings, applied := h.Topology.Policies.EffectiveExchange(x.Name, amqp.Table(x.Arguments))
	x.Deduplication = policy.ExchangeDeduplication(&x, &applied)
	x.Alternate, x.Delays = settings.AlternateExchange.Value, settings.DelayedMessage
	return x
}

// applyToExchanges applies policies to exchanges. Views are taken under the append lock alone, so it takes that lock for any change.
func (h *Host) applyToExchanges(names []string) {
	var changed []router.Exchange
	for _, name := range names {
		x, ok := h.Topology.Router.Exchange(name)
		if now := h.WithPolicies(x); ok && name != "" && (x.Alternate != now.Alternate || x.Delays != now.Delays || x.Deduplication != now.Deduplication) {
			changed = append(changed, now)
		}
	}
	if len(changed) == 0 {
		return
	}
	h.of.cfg.Pause(func(segment.LSN) {
		for _, x := range changed {
			_ = RouterOf(h).SetAlternate(x.Name, x.Alternate) // the exchange exists
			_ = RouterOf(h).SetDelays(x.Name, x.Delays)
			_ = RouterOf(h).SetDeduplication(x.Name, x.Deduplication)
		}
	})
	for i := range changed {
		h.applyToFilter(&changed[i])
	}
}

// rulesBatch is how many exchanges or queues ApplyRules handles between pauses.
const rulesBatch = 64

// ApplyRules gives every exchange and queue the rules that follow from its arguments and the policies. A queue whose rules are unchanged is
// left alone, so its expiry is not postponed.
//
// The caller holds the topology lock, and pause releases it briefly, since there may be many queues. Anything declared meanwhile starts
// with the right rules. If the policies change meanwhile, the latest rules win.
func (h *Host) ApplyRules(at int64, pause func()) {
	changes := h.policyChanges
	all := h.Inventory()
	names := make([]string, 0, rulesBatch)
	for x := range all.Exchanges() {
		if names = append(names, x.Name); len(names) == rulesBatch {
			h.applyToExchanges(names)
			names = names[:0]
			pause()
		}
	}
	h.applyToExchanges(names)
	queues := make([]*queue.Queue, 0, rulesBatch)
	for _, q := range all.Queues() {
		if queues = append(queues, q); len(queues) == rulesBatch {
			h.applyToQueues(queues, at)
			queues = queues[:0]
			pause()
		}
	}
	h.applyToQueues(queues, at)
	h.rulesApplied.Store(max(h.rulesApplied.Load(), changes))
}

// applyToQueues computes the rules before it takes the state lock.
func (h *Host) applyToQueues(queues []*queue.Queue, at int64) {
	var rules [rulesBatch]queue.Rules
	for i, q := range queues {
		rules[i] = h.RulesOf(&q.Declaration)
	}
	h.LockQueues()
	for i, q := range queues {
		if !q.Deleted() && q.Rules() != rules[i] {
			q.SetRulesAfter(h.lastPolicy, rules[i], at)
			q.Stats().NotePolicy()
			h.Windows.reviewLocked(q)
			if rules[i].Groups {
				h.leader.Cancelled(q, q.CancelSelecting())
			}
		}
	}
	h.UnlockAndDispatch() // drops, expires and delivers messages by the new rules
}
