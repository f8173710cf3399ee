package history

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// putPolicy adds a policy, or replaces the one of the same name.
func (v *vhost) putPolicy(t amqp.Table) error {
	p, err := policy.FromTable(v.name, t)
	if err == nil {
		_, err = v.policies.Put(p)
	}
	if err != nil {
		return fmt.Errorf("topology record: %w: %w", err, segment.ErrCorrupt)
	}
	v.applyPolicies()
	return nil
}

// exchangePolicy returns the alternate exchange that policies give an exchange, and whether they make it delay messages.
func (v *vhost) exchangePolicy(name string) (alternate string, delays bool) {
	settings, _ := v.policies.EffectiveExchange(name, nil) // the router reads the arguments itself
	return settings.AlternateExchange.Value, settings.DelayedMessage
}

// applyPolicies updates all exchanges after a change of the policies.
func (v *vhost) applyPolicies() {
	for _, x := range slices.Collect(v.router.Exchanges()) {
		alternate, delays := v.exchangePolicy(x.Name)
		if x.Alternate != alternate {
			_ = v.router.SetAlternate(x.Name, alternate) // it exists
		}
		if x.Delays != delays {
			_ = v.router.SetDelays(x.Name, delays)
		}
	}
}

// queueSettings returns a queue's effective settings, and the policies that apply to it.
func (v *vhost) queueSettings(q *Queue) (policy.Settings, policy.Applied) {
	arguments := policy.ParseStored(policy.Queue{Name: q.Name, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete}, q.Arguments)
	return v.policies.EffectiveQueue(q.Name, arguments)
}

// expiryPolicy returns the name of the policy that lets a queue expire, or "".
func (v *vhost) expiryPolicy(q *Queue) string {
	_, applied := v.queueSettings(q)
	if applied.Definition["expires"] == nil {
		return ""
	}
	if p, _ := v.policies.Policy(applied.OperatorPolicy, true); p.Definition["expires"] != nil {
		return p.Name
	}
	return applied.Policy
}
