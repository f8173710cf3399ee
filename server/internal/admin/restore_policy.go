package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// policyParameter has the name of a policy in the request to one shard.
const policyParameter = "policy"

// policyRestore is one shard's part in the undo of a policy's change.
type policyRestore struct {
	api.Plan
	UpTo segment.LSN // the last record of the losses that it has looked at
}

// undoPolicy puts the former policy back, and has each shard restore what its queues have lost. The choice has each group's UpTo.
func (r *request) undoPolicy(p *plan.Plan, c *topology.Caller, change *past.PolicyChange) error {
	named := &change.Change.Policy
	if !r.user.MaySetPolicies() || c.Ordinary && slices.ContainsFunc(change.Changes(), func(one *state.Change) bool { return one.Policy.Operator }) {
		return topology.ErrNoSuchLoss
	}
	reverted, err := r.revertUnlessDone(p, c, change)
	if err != nil {
		return err
	}
	answer := api.UndonePolicy{
		Loss:   api.Loss{Kind: string(past.PolicyChanged), Record: uint64(change.Record), Time: timeText(change.Time)},
		DryRun: p.DryRun, Policy: named.Name, Operator: named.Operator, Reverts: !reverted,
	}
	p.Title, p.Undoes = undoTitle(&answer.Loss, named.Name), change.Record
	if len(change.Batch) > 1 {
		p.Title += fmt.Sprintf(", and of %d more that changed with it", len(change.Batch)-1)
	}
	upTo := make(map[int]segment.LSN)
	_ = json.Unmarshal([]byte(p.Choice), &upTo) // without a choice, there is no limit
	for _, group := range r.groupsOf(c.Host.Name) {
		part := new(policyRestore)
		if group == r.api.Group {
			part, err = r.restoreAfterPolicy(c, change, upTo[group], p.DryRun)
		} else {
			err = r.askShard(c.Host.Name, group, shardQuery(change, upTo[group], p.DryRun), part)
		}
		p.Merge(&part.Plan)
		if upTo[group] = part.UpTo; err != nil {
			return err
		}
	}
	choice, _ := json.Marshal(upTo) // numbers
	p.Choice, answer.Messages, answer.Partial, p.Incomplete = string(choice), p.Shown().Totals.Sent, p.Incomplete, false
	return stepsFor(p, c.Host.Name, "", "").end(!answer.Partial, answer)
}

func shardQuery(change *past.PolicyChange, upTo segment.LSN, dryRun bool) url.Values {
	named := &change.Change.Policy
	return url.Values{
		policyParameter: {named.Name}, "operator": {fmt.Sprint(named.Operator)}, "time": {fmt.Sprint(change.Time)},
		"up_to": {fmt.Sprint(upTo)}, "dry_run": {fmt.Sprint(dryRun)},
	}
}

// revertUnlessDone reports whether the former policy is back already. If not, it puts it back, except in a dry run.
func (r *request) revertUnlessDone(p *plan.Plan, c *topology.Caller, change *past.PolicyChange) (wasDone bool, err error) {
	if !p.DryRun {
		defer r.api.Broker.Registry().LockSettings(c.Host.Name, true)()
	}
	missing, err := c.MissingReversals(change)
	if missing == nil || p.DryRun {
		return missing == nil, err
	}
	return false, r.revertPolicy(p, c, change, missing)
}

// revertPolicy puts the former policy back, and adds what that does in all shards to the result.
func (r *request) revertPolicy(p *plan.Plan, c *topology.Caller, change *past.PolicyChange, reversals []*state.Change) (err error) {
	effects := new(plan.Plan)
	for _, group := range r.groupsOf(c.Host.Name) {
		var part policyRestore
		if group == r.api.Group {
			r.describePolicies(effects, c.Host, change.Reversals())
			continue
		}
		query := shardQuery(change, 0, true)
		query.Set("reversal", "true")
		if err := r.askShard(c.Host.Name, group, query, &part); err != nil {
			return err
		}
		effects.Merge(&part.Plan)
	}
	for _, one := range reversals {
		if key, _ := policy.Federation(one.Policy.Definition); key != "" && c.Ordinary { // its links get no more rights than this user has
			author := r.user.AsOwner()
			one.Policy.Author = string(author.AppendTo(nil))
		}
	}
	if err = c.RevertPolicies(reversals); err == nil {
		noteOutranked(effects)
		p.Merge(&effects.Plan)
	}
	return err
}

// undoPolicyInShard answers one request of undoPolicy or revertPolicy.
func (r *request) undoPolicyInShard(c *topology.Caller, query url.Values) (any, error) {
	at, err := wholeNumber(query, "time", 0)
	upTo, upToErr := wholeNumber(query, "up_to", 0)
	if err = cmp.Or(err, upToErr); err != nil {
		return nil, err
	}
	change, err := c.PolicyChangeNear(&policy.Policy{Name: query.Get(policyParameter), Operator: isTrue(query, "operator")}, at)
	switch part := new(plan.Plan); {
	case err != nil:
		return nil, err
	case change == nil || slices.Contains(change.Reversals(), nil):
		shard, _ := c.Host.Shard()
		part.Notef("Shard %d no longer has the change in its history, so its queues get nothing back.", shard)
		part.Incomplete = true
		return policyRestore{Plan: part.Plan}, nil
	case isTrue(query, "reversal"):
		r.describePolicies(part, c.Host, change.Reversals())
		return policyRestore{Plan: part.Plan}, nil
	}
	return r.restoreAfterPolicy(c, change, segment.LSN(upTo), isTrue(query, "dry_run"))
}

// restoreAfterPolicy restores what this shard's queues have lost by a change. A dry run also describes the reversal of the change. The
// result is never nil, and is incomplete if it leaves something out.
func (r *request) restoreAfterPolicy(c *topology.Caller, change *past.PolicyChange, upTo segment.LSN, dryRun bool) (*policyRestore, error) {
	p := &plan.Plan{DryRun: dryRun}
	if dryRun {
		r.describePolicies(p, c.Host, change.Reversals())
		noteOutranked(p)
	}
	restored := 0
	upTo, err := c.RestorePolicyLosses(change, upTo, dryRun, func(one *topology.PolicyRestore) error {
		s := stepsFor(p, c.Host.Name, one.Queue, "")
		switch {
		case one.Queue == "":
			p.Notef("Only the queues that you may read get their messages back.")
		case one.Refusal != nil:
			s.set("a loss of "+s.queue(), "skipped", ": "+one.Refusal.Error()).Kind = api.Skips
		default:
			answer := undoAnswer(&one.Undone, dryRun)
			s.id = fmt.Sprint(answer.Record)
			s.loss(&answer)
			if restored += answer.Messages; one.Later {
				p.Notef("Queues have lost further messages since the plan. Repeat the undo to restore them.")
			} else if answer.IsWhole() {
				r.progress("%d messages", restored)
				return context.Cause(r.Context())
			}
		}
		p.Incomplete = true
		return context.Cause(r.Context())
	})
	return &policyRestore{p.Plan, upTo}, err
}
