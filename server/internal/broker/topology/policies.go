package topology

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ErrNoPolicy answers the deletion of a policy that does not exist.
var ErrNoPolicy = errors.New("no such policy")

// SetPolicy adds a policy to the virtual host, or replaces the one of the same name in its list. It holds for
// what exists and for what comes (POL-04), and is on disk when SetPolicy returns. A policy that is not valid
// is a *policy.Invalid, and one that is too large a *refusal.Error; any other error is the log's.
func (h *Host) SetPolicy(p policy.Policy) error { return h.setPolicy(p, access.Author{}) }

// SetPolicy is [Host.SetPolicy] with who asked for it.
func (c *Caller) SetPolicy(p policy.Policy) error { return c.Host.setPolicy(p, c.author()) }

// completePolicy checks a policy, and fills in what it leaves out.
func (h *Host) completePolicy(p *policy.Policy) error {
	p.VHost = h.Name
	if err := p.CheckPatternSize(); err != nil {
		return err
	}
	if err := p.Validate(); err != nil {
		return err
	}
	if p.Name == "" {
		return &policy.Invalid{Faults: []string{"the policy name is empty"}}
	}
	if p.ApplyTo == "" {
		p.ApplyTo = policy.ApplyToAll
	}
	p.CoverJMS()
	return nil
}

func (h *Host) setPolicy(p policy.Policy, author access.Author) error {
	if err := h.completePolicy(&p); err != nil {
		return err
	}
	if h.Sharded() {
		return h.sharePolicy(p, author)
	}
	h.Topology.Lock()
	if present, ok := h.Topology.Policies.Policy(p.Name, p.Operator); ok && reflect.DeepEqual(present, p) {
		h.Topology.Unlock()
		return h.of.settle(true, h.of.cfg.Log().Last()) // another client's change may not be on disk yet
	}
	return h.changePolicy(&state.Change{Op: schema.PutPolicy, Policy: p, By: author})
}

// DeletePolicy takes a policy, or an operator policy, away. What it gave ends at once, and the deletion is on
// disk when DeletePolicy returns. The error matches ErrNoPolicy if it does not exist.
func (h *Host) DeletePolicy(name string, operator bool) error {
	return h.deletePolicy(name, operator, access.Author{})
}

// DeletePolicy is [Host.DeletePolicy] with who asked for it.
func (c *Caller) DeletePolicy(name string, operator bool) error {
	return c.Host.deletePolicy(name, operator, c.author())
}

func (h *Host) deletePolicy(name string, operator bool, author access.Author) error {
	if shared := h.of.Access().Shared(h.Name, policyKind(operator), name); shared != nil {
		return h.share(author, access.DeleteShared{SharedID: shared.SharedID})
	}
	h.Topology.Lock()
	if _, ok := h.Topology.Policies.Policy(name, operator); !ok {
		h.Topology.Unlock()
		return fmt.Errorf("%w: %q in virtual host %q", ErrNoPolicy, name, h.Name)
	}
	return h.changePolicy(&state.Change{Op: schema.DeletePolicy, Policy: policy.Policy{Name: name, Operator: operator}, By: author})
}

// Policies returns the policies, or the operator policies, in the order of precedence.
func (h *Host) Policies(operator bool) []policy.Policy {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	return h.Topology.Policies.List(operator)
}

// changePolicy brings a change of the policies to the log and gives the queues their new rules. The caller has
// taken the topology lock, which is let go of when all obey: what is told of a change holds everywhere.
func (h *Host) changePolicy(changes ...*state.Change) error {
	lsn, err := h.commitPolicies(changes...)
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return h.of.settle(true, lsn) // the reply waits for the sync
}

// commitPolicies is changePolicy without the unlock and the wait. It releases the topology lock from time to time.
func (h *Host) commitPolicies(changes ...*state.Change) (segment.LSN, error) {
	if err := h.noteLimitsLocked(changes); err != nil {
		return 0, err
	}
	lsn, err := h.commitMany(changes)
	if err == nil && len(changes) > 0 {
		h.ApplyRules(h.of.cfg.Now(), h.pause)
		if missing := h.MissingHoldingLocked(); len(missing) > 0 {
			lsn, err = h.commitMany(missing)
		}
	}
	return lsn, err
}
