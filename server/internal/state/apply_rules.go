package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// applyPolicy makes a change of the policies that the log holds. There may be very many exchanges and queues, and the
// append lock is held: package topology calls ApplyRules afterwards, before it answers. A
// replay has nobody to wait for it, and its queues need the rules of their moment, by which the times of what
// is pushed next are reckoned.
func (h *Host) applyPolicy(c *Change, at int64) error {
	t := &h.Topology
	c.Policy.VHost = h.Name
	if c.Op == schema.DeletePolicy {
		t.Policies.Delete(c.Policy.Name, c.Policy.Operator)
	} else if _, err := t.Policies.Put(c.Policy); err != nil {
		return err
	}
	if h.of.Replaying() {
		h.ApplyRules(at, func() {})
	}
	return nil
}

// WithPolicies is an exchange with the alternate exchange that policies have for it (ROUTE-03, POL-05), and
// with what they say of delays.
func (h *Host) WithPolicies(x router.Exchange) router.Exchange {
	settings, _ := h.Topology.Policies.EffectiveExchange(x.Name, amqp.Table(x.Arguments))
	x.Alternate, x.Delays = settings.AlternateExchange.Value, settings.DelayedMessage
	return x
}

// applyToExchanges gives exchanges what policies have for them. Who takes a view of the topology has the append lock alone, so
// that is taken where one changes.
func (h *Host) applyToExchanges(names []string) {
	var changed []router.Exchange
	for _, name := range names {
		x, ok := h.Topology.Router.Exchange(name)
		if now := h.WithPolicies(x); ok && name != "" && (x.Alternate != now.Alternate || x.Delays != now.Delays) {
			changed = append(changed, now)
		}
	}
	if len(changed) == 0 {
		return
	}
	h.of.cfg.Pause(func(segment.LSN) {
		for _, x := range changed {
			_ = h.Topology.Router.SetAlternate(x.Name, x.Alternate) // the exchange exists
			_ = h.Topology.Router.SetDelays(x.Name, x.Delays)
		}
	})
}

// rulesAtOnce is how many exchanges or queues ApplyRules looks after before it lets others at them.
const rulesAtOnce = 64

// ApplyRules gives all exchanges and queues the rules that their arguments and the policies make. A queue whose rules stay
// as they were notices nothing: its expiry is not put off. The caller holds the topology lock, and pause lets others have it
// for a while: there may be very many queues. What is declared meanwhile has the right rules from its beginning, and if others
// change the policies, the last of these rules stay.
func (h *Host) ApplyRules(at int64, pause func()) {
	all := h.Inventory()
	names := make([]string, 0, rulesAtOnce)
	for x := range all.Exchanges() {
		if names = append(names, x.Name); len(names) == rulesAtOnce {
			h.applyToExchanges(names)
			names = names[:0]
			pause()
		}
	}
	h.applyToExchanges(names)
	queues := make([]*queue.Queue, 0, rulesAtOnce)
	for _, q := range all.Queues() {
		if queues = append(queues, q); len(queues) == rulesAtOnce {
			h.applyToQueues(queues, at)
			queues = queues[:0]
			pause()
		}
	}
	h.applyToQueues(queues, at)
}

// applyToQueues finds out what the rules are before it takes the state lock.
func (h *Host) applyToQueues(queues []*queue.Queue, at int64) {
	var rules [rulesAtOnce]queue.Rules
	for i, q := range queues {
		rules[i] = h.rulesOf(&q.Declaration)
	}
	h.Queues.Lock()
	for i, q := range queues {
		if !q.Deleted() && q.Rules() != rules[i] {
			q.SetRules(rules[i], at)
		}
	}
	h.Unlock() // drops, expires and hands out what the new rules say
}
