package admin

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func policyObject(p policy.Policy) object {
	return object{
		"vhost": p.VHost, "name": p.Name, "pattern": p.Pattern, "apply-to": string(p.ApplyTo), "priority": p.Priority, "definition": plainTable(p.Definition),
	}
}

func (r *request) policies(operator bool) (any, error) {
	var all []object
	for _, h := range r.api.Monitor.Hosts(r.seesOnce) {
		for _, p := range r.api.Broker.In(h).Policies(operator) {
			all = append(all, policyObject(p))
		}
	}
	return listingOf(all, "name"), nil
}

func listPolicies(r *request) (any, error)         { return r.policies(false) }
func listOperatorPolicies(r *request) (any, error) { return r.policies(true) }

func (r *request) policy(operator bool) (any, error) {
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	for _, p := range r.api.Broker.In(h).Policies(operator) {
		if p.Name == r.names["policy"] {
			return policyObject(p), nil
		}
	}
	return nil, notFound
}

func showPolicy(r *request) (any, error)         { return r.policy(false) }
func showOperatorPolicy(r *request) (any, error) { return r.policy(true) }

func (r *request) setPolicy(operator bool) (any, error) {
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	_, missing := r.policy(operator)
	return done{created: missing != nil}, r.setPolicyOf(b, r.names["policy"], operator)
}

// policyIn reads a policy from a body. The caller must check b.fault.
func policyIn(b *body, name string, operator bool) policy.Policy {
	b.need("pattern", "definition")
	p := policy.Policy{
		Name: name, Operator: operator, Pattern: b.text("pattern"), ApplyTo: policy.ApplyTo(b.text("apply-to")),
		Priority: b.number("priority", 0), Definition: b.table("definition"),
	}
	if operator && p.ApplyTo == "" {
		p.ApplyTo = policy.ApplyToQueues
	}
	return p
}

func (r *request) setPolicyOf(b *body, name string, operator bool) error {
	p := policyIn(b, name, operator)
	if b.fault != nil {
		return b.fault
	}
	if key, _ := policy.Federation(p.Definition); key != "" && !r.user.MayAdminister() {
		author := r.user.AsOwner()
		p.Author = string(author.AppendTo(nil))
	}
	c, err := r.caller()
	if err != nil {
		return err
	}
	if bound := r.api.MaxHistoryTime; bound > 0 && policy.HistoryTimeIn(p.Definition) > bound {
		r.warnings = append(r.warnings, fmt.Sprintf("the broker's --max-history-time %s overrules this history-time", units.RoundDuration(bound)))
	}
	if r.proposal != nil {
		return r.proposal.addPolicy(c.Host, p, false)
	}
	return c.SetPolicy(p)
}

func putPolicy(r *request) (any, error)         { return r.setPolicy(false) }
func putOperatorPolicy(r *request) (any, error) { return r.setPolicy(true) }

func deletePolicy(r *request) (any, error)         { return r.dropPolicy(false) }
func deleteOperatorPolicy(r *request) (any, error) { return r.dropPolicy(true) }

func (r *request) dropPolicy(operator bool) (any, error) {
	c, err := r.caller()
	if err != nil {
		return nil, err
	}
	if r.proposal != nil {
		return done{}, r.proposal.addPolicy(c.Host, policy.Policy{Name: r.names["policy"], Operator: operator}, true)
	}
	return done{}, c.DeletePolicy(r.names["policy"], operator)
}

func predictPolicy(r *request) (any, error)         { return r.policyLosses(false) }
func predictOperatorPolicy(r *request) (any, error) { return r.policyLosses(true) }

func (r *request) policyLosses(operator bool) (any, error) {
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	p, deletes := policy.Policy{Name: r.names["policy"], Operator: operator}, b.flag("delete", false)
	if !deletes {
		p = policyIn(b, p.Name, operator)
	}
	policies := []policy.Policy{p}
	others, _ := b.fields["with"].([]any)
	for _, other := range others {
		fields, _ := other.(object)
		one := &body{fields: fields}
		policies = append(policies, policyIn(one, one.text("name"), one.flag("operator", false)))
		b.fail(one.fault)
	}
	c, err := r.caller()
	if err = cmp.Or(b.fault, err); err != nil {
		return nil, err
	}
	changes := make([]*state.Change, len(policies))
	for i, p := range policies {
		if changes[i], err = c.Host.PolicyChange(p, deletes); err != nil {
			return nil, err
		}
	}
	losses := c.Host.PredictPolicies(changes...)
	all := []api.PolicyLoss{}
	for _, l := range losses {
		all = append(all, api.PolicyLoss{
			Queue: l.Queue.Name, Text: lossText(l), Stream: l.Queue.Stream, Messages: l.Messages, Expired: l.Expired, Dropped: l.Dropped, Expires: l.Expires,
			Cold: l.Cold,
		})
	}
	return all, nil
}

// mergePolicyLosses asks all shards of a virtual host. A list that lacks one would mislead, so they must all answer.
func mergePolicyLosses(r *request) (_ any, err error) {
	if r.partBody, err = r.raw(); err != nil {
		return nil, err
	}
	answers, err := gather[[]api.PolicyLoss](r, r.wholeQuery())
	if err != nil {
		return nil, err
	}
	if len(r.missing) > 0 {
		return nil, r.errMissing()
	}
	all := []api.PolicyLoss{}
	for _, a := range answers {
		all = append(all, a.body...)
	}
	slices.SortFunc(all, func(a, b api.PolicyLoss) int { return cmp.Compare(a.Queue, b.Queue) })
	return all, nil
}

func lossText(l *topology.PolicyLoss) string {
	subject, lost, all := fmt.Sprintf("Queue %q", l.Queue.Name), l.Expired+l.Dropped, units.Count(l.Messages, "message")
	if l.Queue.Stream {
		subject = fmt.Sprintf("Stream %q", l.Queue.Name)
	}
	unused := units.RoundDuration(time.Duration(l.Rules.Expires) * time.Millisecond)
	if lost == 0 && !l.Expires {
		return fmt.Sprintf("%s keeps only the newest of its %s for each last-value key.", subject, all)
	} else if lost == 0 {
		return fmt.Sprintf("%s is deleted with its %s unless it is used within %s.", subject, all, unused)
	}
	verb := "loses"
	if l.Rules.DeadLetters {
		verb = "dead-letters"
	}
	text := fmt.Sprintf("%s %s about %d of its %s.", subject, verb, lost, all)
	if l.Doubtful > 0 {
		text += fmt.Sprintf(" That assumes an even rate of its cold messages; it may lose up to %d.", lost+l.Doubtful)
	}
	if l.Expires {
		text += fmt.Sprintf(" It is deleted unless it is used within %s.", unused)
	}
	return text
}
