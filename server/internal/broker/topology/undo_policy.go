package topology

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The change of a policy is undone in two steps: the former policy is put back, and then each shard restores what its queues have lost.
// A repeated undo finds the first step done, and restores the rest.

// PolicyChangeAt returns the change of a policy that a record stands for, or nil. The limit of a stream with a cold part has its own undo.
func (c *Caller) PolicyChangeAt(record segment.LSN) (*past.PolicyChange, error) {
	if c.Host.limitedStream(past.Query{Record: record}) != nil {
		return nil, nil
	}
	release, err := c.keepHistory()
	if err != nil {
		return nil, err
	}
	defer release()
	return c.Host.history().PolicyChangeAt(record)
}

// PolicyChangeNear returns the change of a policy that is nearest to a time in ms, or nil. Each shard logs a change by itself.
func (c *Caller) PolicyChangeNear(p *policy.Policy, at int64) (nearest *past.PolicyChange, err error) {
	release, err := c.keepHistory()
	if err != nil {
		return nil, err
	}
	defer release()
	all, err := c.Host.history().PolicyChanges(at)
	distance := func(c *past.PolicyChange) int64 { return max(c.Time-at, at-c.Time) }
	for _, change := range all {
		if change.IsOf(p) && (nearest == nil || distance(change) < distance(nearest)) {
			nearest = change
		}
	}
	return nearest, err
}

// MissingReversals returns the reversals of a change's batch that are yet to be made. It refuses the undo if a policy has changed in another way since.
func (c *Caller) MissingReversals(change *past.PolicyChange) (missing []*state.Change, err error) {
	for _, one := range change.Batch {
		if reverted, err := c.isReverted(one); err != nil {
			return nil, err
		} else if !reverted {
			missing = append(missing, &state.Change{Op: one.Reversal.Op, Policy: one.Reversal.Policy})
		}
	}
	return missing, nil
}

// RevertPolicies makes some reversals at once, because a state between them could drop messages.
func (c *Caller) RevertPolicies(reversals []*state.Change) error {
	h := c.Host
	var shared []access.Change
	for _, change := range reversals {
		p := &change.Policy
		if change.By = c.author(); change.Op == schema.PutPolicy {
			if err := h.completePolicy(p); err != nil {
				return err
			}
			shared = append(shared, h.putSharedPolicy(*p))
		} else if s := h.of.Access().Shared(h.Name, policyKind(p.Operator), p.Name); s != nil {
			shared = append(shared, access.DeleteShared{SharedID: s.SharedID})
		}
	}
	if h.Sharded() {
		return h.share(c.author(), shared...)
	}
	h.Topology.Lock()
	return h.changePolicy(reversals...)
}

func (c *Caller) isReverted(change *past.PolicyChange) (bool, error) {
	named := &change.Change.Policy
	present, exists := c.Host.PolicyNamed(named.Name, named.Operator)
	isAsAfter := func(other *state.Change) bool {
		p := other.Policy
		p.Author = present.Author // an undo by an ordinary user replaces it
		return exists == (other.Op == schema.PutPolicy) && (!exists || bytes.Equal(present.Table().Raw(), p.Table().Raw()))
	}
	var why string
	switch {
	case change.Reversal == nil:
		why = "the log lacks the former policy; correct the policy, then undo the loss of each queue"
	case isAsAfter(change.Reversal):
		return true, nil
	case isAsAfter(change.Change):
		return false, nil
	case change.Next != nil:
		why = fmt.Sprintf("the policy has changed again in record %d; undo the later changes first, or the loss of each queue", change.Next.Record)
	default:
		why = "the policy has just changed again"
	}
	return false, refusal.Errorf(refusal.Precondition, "the change of policy '%s' in record %d cannot be undone: %s", named.Name, change.Record, why)
}

// PolicyRestore is what the undo of a policy's change does about one loss.
type PolicyRestore struct {
	Undone         // zero unless it was found
	Queue   string // empty if the caller may not restore the queue
	Refusal error  // why the loss stays
}

// RestorePolicyLosses restores what this shard's queues have lost by a change, up to a record, and reports each loss. Unless this is a dry
// run, the former policy must be back. It returns the record up to which it has looked.
func (c *Caller) RestorePolicyLosses(change *past.PolicyChange, upTo segment.LSN, dryRun bool, report func(*PolicyRestore) error) (segment.LSN, error) {
	h := c.Host
	if err := h.of.cfg.AwaitJournal(); err != nil {
		return 0, err
	}
	u := policyUndo{Caller: c, change: change, upTo: upTo, dryRun: dryRun, report: report}
	u.with, u.without = h.InventoryAfter(change.Changes()), h.InventoryAfter(change.Reversals())
	if upTo == 0 {
		u.upTo = h.of.cfg.Log().Last()
	}
	for _, v := range change.Unused {
		if err := u.redeclare(v); err != nil {
			return 0, err
		}
	}
	for _, v := range u.victims() {
		if err := u.refill(v); err != nil {
			return 0, err
		}
	}
	return u.upTo, nil
}

type policyUndo struct {
	*Caller
	change        *past.PolicyChange
	with, without state.Inventory
	upTo          segment.LSN
	dryRun        bool
	report        func(*PolicyRestore) error
}

// victims returns the queues that the change has limited, and those that have removed messages since. A queue may have been empty at first.
func (u *policyUndo) victims() []past.PolicyVictim {
	all := slices.Clone(u.change.Limited)
	for id, last := range u.change.Dropping {
		if q := u.Host.QueueWithID(id); q != nil && last > u.change.Record && !q.Stream {
			all = append(all, past.PolicyVictim{Record: u.change.Record, Queue: q.Declaration})
		}
	}
	slices.SortStableFunc(all, func(a, b past.PolicyVictim) int { return cmp.Compare(a.Queue.ID, b.Queue.ID) })
	return slices.CompactFunc(all, func(a, b past.PolicyVictim) bool { return a.Queue.ID == b.Queue.ID })
}

// redeclare brings back a queue that has expired because of the change.
func (u *policyUndo) redeclare(v past.PolicyVictim) error {
	h := u.Host
	now, former := u.with.RulesOf(h.Host, &v.Queue).Expires, u.without.RulesOf(h.Host, &v.Queue)
	if q := h.QueueNamed(v.Queue.Name); now == 0 || former.Expires != 0 && former.Expires <= now || q != nil && slices.Contains(q.Lineage(), v.Queue.ID) {
		return nil
	}
	return u.restore(v.Queue.Name, &former, func() ([]Undone, error) {
		l, err := h.history().Loss(past.Query{Record: v.Record})
		return []Undone{{Loss: l}}, err
	})
}

// refill restores what a queue has lost by the limits that the change made stricter.
func (u *policyUndo) refill(v past.PolicyVictim) error {
	h := u.Host
	d := &v.Queue
	if q := h.QueueNamed(d.Name); q != nil {
		d = &q.Declaration
	}
	now, former := u.with.RulesOf(h.Host, d), u.without.RulesOf(h.Host, d)
	isStricter := func(now, former int64) bool { return now >= 0 && (former < 0 || now < former) }
	var kinds []past.Kind
	if isStricter(now.TTL, former.TTL) {
		kinds = append(kinds, past.Expiry)
	}
	if isStricter(now.MaxLength, former.MaxLength) || isStricter(now.MaxBytes, former.MaxBytes) || former.Rejects && !now.Rejects {
		kinds = append(kinds, past.Overflow)
	}
	if kinds == nil && state.RetentionOf(now) == state.RetentionOf(former) {
		return nil
	}
	return u.restore(d.Name, &former, func() (all []Undone, err error) {
		if d.Stream {
			return u.findInStream(v)
		}
		losses, err := h.history().LossesBy(u.change, v, kinds)
		for _, l := range losses {
			all = append(all, Undone{Loss: l})
		}
		return all, err
	})
}

func (u *policyUndo) findInStream(v past.PolicyVictim) ([]Undone, error) {
	var found Undone
	switch err := u.findLimit(past.Query{Queue: v.Queue.Name, Kind: past.Limit, Record: v.Record}, &found); {
	case found.lacksNothing:
		return nil, nil
	case found.Loss != nil || err != nil:
		return []Undone{found}, err
	case v.Count == 0:
		return nil, nil
	}
	return nil, refusal.Errorf(refusal.Precondition, "a stream without a cold part cannot take older messages; 'millrace replay' finds them")
}

// restore undoes and reports the losses of one queue, which find returns while the history is kept.
func (u *policyUndo) restore(name string, former *queue.Rules, find func() ([]Undone, error)) error {
	release, err := u.keepHistory()
	if err != nil {
		return err
	}
	all, err := find()
	var reports []*PolicyRestore
	for i := 0; i < len(all) && err == nil; i++ {
		one := &PolicyRestore{Undone: all[i], Queue: name}
		one.Refusal = u.reverse(&one.Undone, former)
		if reports = append(reports, one); !isRefusal(one.Refusal) {
			err = one.Refusal
		}
	}
	release()
	if isRefusal(err) {
		reports, err = append(reports, &PolicyRestore{Queue: name, Refusal: err}), nil
	}
	for _, one := range reports {
		if u.Ordinary && u.mayRestoreTo(name) != nil || one.Refusal == ErrNoSuchLoss {
			one = &PolicyRestore{Refusal: ErrNoSuchLoss}
		}
		err = cmp.Or(err, u.report(one))
	}
	return err
}

func (u *policyUndo) reverse(one *Undone, former *queue.Rules) error {
	last := one.Records.To
	if err := u.mayReverse(one.Loss); err != nil {
		return err
	}
	if !one.Narrow(segment.Range{From: 1, To: u.upTo}) {
		return refusal.Errorf(refusal.Precondition, "%s came after the plan; repeat the undo", one.Loss)
	}
	if one.Later = one.Records.To < last; u.dryRun {
		one.former = former
	}
	return u.Caller.reverse(one, u.dryRun, false)
}

func isRefusal(err error) bool {
	_, is := errors.AsType[*refusal.Error](err)
	return is
}
