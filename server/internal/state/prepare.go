package state

import (
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// prepared holds the results of compiling and matching policy patterns for a change. That can take seconds, so a leader does it before
// it takes the append lock, which all virtual hosts share. A field is nil if the work is still to be done.
type prepared struct {
	exchange *router.Exchange
	rules    *queue.Rules // shared, so read only
	quorum   bool         // set with rules
	policy   *policy.Compiled
}

// prepare fills c.prepared. The topology lock is held until the change is applied, and no batch both changes policies and declares.
func (h *Host) prepare(c *Change) {
	switch c.Op {
	case schema.DeclareExchange:
		c.prepared.exchange = new(h.WithPolicies(c.Exchange))
	case schema.DeclareQueue:
		c.prepared.rules = h.cachedRulesOf(&h.Topology.declared, &c.Queue)
		c.prepared.quorum = h.Topology.declared.settings.Type == policy.Quorum
	case schema.PutPolicy:
		c.Policy.VHost = h.Name
		c.prepared.policy, _ = c.Policy.Compile() // applyPolicy reports the error
	}
}
