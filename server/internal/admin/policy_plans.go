package admin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The verbs of the steps that say where a new policy applies.
const (
	verbApplied   = "applied"
	verbOutranked = "outranked"
)

func policyNoun(operator bool) string {
	if operator {
		return "operator policy"
	}
	return "policy"
}

func policySetting(vhost string, p *policy.Policy) setting {
	return setting{subject: fmt.Sprintf("%s %q", policyNoun(p.Operator), p.Name), vhost: vhost, name: p.Name}
}

func policyValues(p *policy.Policy) values {
	all := valuesOf(plainTable(p.Definition))
	maps.Copy(all, valuesOf(object{"pattern": p.Pattern, "apply-to": string(cmp.Or(p.ApplyTo, policy.ApplyToAll)), "priority": p.Priority}))
	return all
}

// describePolicies describes some changes of a virtual host's policies in this group, and returns those that have an effect.
func (r *request) describePolicies(p *plan.Plan, h *topology.Host, changes []*state.Change) (effective []*state.Change) {
	named := make(map[setting]bool)
	for _, c := range changes {
		var present, next values
		old, exists := h.PolicyNamed(c.Policy.Name, c.Policy.Operator)
		if exists {
			present = policyValues(&old)
		}
		if c.Op == schema.PutPolicy {
			next = policyValues(&c.Policy)
		}
		if maps.Equal(present, next) && old.CoversJMS == c.Policy.CoversJMS {
			continue
		}
		s := policySetting(h.Name, &c.Policy)
		if shard, _ := h.Shard(); shard == 0 {
			s.describe(p, present, next)
		}
		effective, named[s] = append(effective, c), true
	}
	if effective == nil {
		return nil
	}
	p.LimitUndo(api.FullUndo, "It can be undone.")
	for _, s := range h.PredictShifts(effective...) {
		describeShift(p, h.Name, s, named)
	}
	losses := h.PredictPolicies(effective...)
	overflows := h.PredictLetters(losses, effective)
	p.Steps = slices.Grow(p.Steps, len(losses))
	lasting, passing := false, false // whether some losses are for good, and whether some can be undone
	for _, l := range losses {
		describePolicyLoss(p, h.Name, l)
		if l.Expired+l.Dropped > 0 {
			undoable := l.Undoable && (!l.Queue.Stream || l.Cold)
			lasting, passing = lasting || !undoable, passing || undoable
		}
	}
	for _, o := range overflows {
		describeLetterOverflow(p, h.Name, o)
	}
	// A queue without priorities drops its oldest messages.
	if at := slices.IndexFunc(losses, func(l *topology.PolicyLoss) bool { return l.Dropped > 0 && l.Rules.MaxPriority == 0 }); at >= 0 && h.Name == r.names["vhost"] {
		r.sampleQueue(p, losses[at].Queue.Name)
		p.Samples = p.Samples[:min(len(p.Samples), losses[at].Dropped)]
	}
	if lasting {
		p.LimitUndo(api.PartialUndo, "An undo brings the policy back, but not the messages of a temporary queue, or of a stream without a cold part. "+
			"'millrace replay' finds those of a stream for --undo-time.")
	} else if passing {
		r.undoOfMessages(p, true)
	}
	return effective
}

// describeShift describes the objects that get another policy. named has the policies that the action changes.
func describeShift(p *plan.Plan, vhost string, s *topology.PolicyShift, named map[setting]bool) {
	objects := fmt.Sprintf("%s %q", s.Noun, s.First)
	if s.Count > 1 {
		objects = fmt.Sprintf("%s, such as %q", units.Count(s.Count, s.Noun), s.First)
	}
	var to setting
	if s.To != nil {
		to = policySetting(vhost, s.To)
	}
	shifts := s.From == nil || s.To == nil || s.From.Name != s.To.Name
	if s.To != nil && (shifts || named[to]) {
		p.Add(api.Step{Kind: api.Sets, Subject: to.subject, Verb: verbApplied, Detail: "to " + objects, VHost: vhost, Object: to.name, ID: to.subject + s.Noun})
	}
	if m := s.Matching; m != nil && m.Name != to.name && !policy.IsAdditive(m.Definition) {
		p.Add(api.Step{Kind: api.Skips, Subject: policySetting(vhost, m).subject, Verb: verbOutranked, Detail: to.subject + " wins for " + objects, VHost: vhost})
	}
	if s.From == nil || !shifts {
		return
	}
	from, lost := policySetting(vhost, s.From), valuesOf(plainTable(s.From.Definition))
	if s.To != nil {
		kept := valuesOf(plainTable(s.To.Definition))
		maps.DeleteFunc(lost, func(key, value string) bool { return kept[key] == value })
	}
	if len(lost) == 0 || policy.IsAdditive(s.From.Definition) && !named[from] { // an additive policy still applies
		return
	}
	step := api.Step{
		Kind: api.Loses, Subject: fmt.Sprintf("the settings of %s (%s)", from.subject, lost), Verb: "taken", Detail: "from " + objects,
		VHost: vhost, Object: from.name, ID: versionOf([]any{from.subject, s.Noun, lost, s.Digest}), SideEffect: !named[from],
	}
	if step.SideEffect {
		step.Detail += ", because only one policy applies"
		step.Harmless = s.Endangered == ""
	}
	if step.SideEffect && !step.Harmless {
		step.Detail += fmt.Sprintf("; queue %q could then drop the messages that it has", s.Endangered)
	}
	p.Add(step)
}

// noteOutranked removes the steps of policies that others outrank, which is normal. It adds a note for each one that applies to nothing.
func noteOutranked(p *plan.Plan) {
	applies := make(map[[2]string]bool)
	for i := range p.Steps {
		if s := &p.Steps[i]; s.Verb == verbApplied {
			applies[[2]string{s.VHost, s.Subject}] = true
		}
	}
	p.Steps = slices.DeleteFunc(p.Steps, func(s api.Step) bool {
		if key := [2]string{s.VHost, s.Subject}; s.Verb == verbOutranked && !applies[key] {
			p.Notef("The %s applies to nothing in vhost %q: %s. Only the one with the highest priority applies, and the name decides a tie.", s.Subject, s.VHost, s.Detail)
			applies[key] = true
		}
		return s.Verb == verbOutranked
	})
}

// describePolicyLoss avoids package fmt for the common case, because a policy may cover 100,000 queues.
func describePolicyLoss(p *plan.Plan, vhost string, l *topology.PolicyLoss) {
	step := api.Step{Kind: api.Loses, VHost: vhost, Object: l.Queue.Name, ID: strconv.FormatUint(uint64(l.Queue.ID), 10), SideEffect: true}
	queue, all := "queue "+strconv.Quote(l.Queue.Name), units.Count(l.Messages, "message")
	if l.Queue.Stream {
		queue = "stream " + strconv.Quote(l.Queue.Name)
	}
	if lost := l.Expired + l.Dropped; lost > 0 {
		step := step
		step.Subject, step.Verb, step.Detail, step.Messages = strconv.Itoa(lost)+" of "+all, "dropped", "from "+queue, lost
		if l.Queue.Stream || l.Rules.MaxBytes >= 0 { // the count assumes that messages have the same size
			step.Subject = "about " + step.Subject
		}
		if l.Stranded && !l.Rules.LettersAtLeastOnce {
			step.Detail += ", whose dead letters reach no queue"
		} else if l.Rules.DeadLetters {
			step.Verb = "dead-lettered"
		}
		if l.Doubtful > 0 {
			step.Detail += fmt.Sprintf(", or up to %d if its cold messages arrived unevenly", lost+l.Doubtful)
		}
		p.Add(step)
	}
	if l.Replaces {
		step.Subject, step.Verb = fmt.Sprintf("up to %d of %s", l.Messages-1, all), "replaced"
		step.Detail = fmt.Sprintf("in %s by newer ones with the same header %q", queue, l.Rules.KeyHeader)
		p.Add(step)
		p.LimitUndo(api.PartialUndo, "An undo brings the policy back, but not the messages that newer ones replace.")
	}
	if l.Expires {
		step.Subject, step.Verb = queue, "set to expire"
		step.Detail = fmt.Sprintf("with its %s unless it is used within %s", all, units.RoundDuration(time.Duration(l.Rules.Expires)*time.Millisecond))
		p.Add(step)
	}
}

// describeLetterOverflow has no count of its own, because it is only an upper bound.
func describeLetterOverflow(p *plan.Plan, vhost string, o topology.LetterOverflow) {
	step := api.Step{
		Kind: api.Loses, Subject: "up to " + units.Count(o.Excess, "message"), Verb: "dropped", Detail: fmt.Sprintf("from queue %q, to make room for those dead letters", o.Queue.Name),
		VHost: vhost, Object: o.Queue.Name, ID: fmt.Sprint("letters ", o.Queue.ID), SideEffect: true,
	}
	if o.Excess == 0 {
		step.Subject = "any messages over its limit on bytes"
	}
	if o.Rejects {
		step.Verb, step.Detail = "refused", fmt.Sprintf("by queue %q, which has no room for all those dead letters", o.Queue.Name)
	} else {
		p.LimitUndo(api.PartialUndo, "An undo does not bring back the own messages of a dead-letter queue that has overflowed; they need 'millrace undo --queue'.")
	}
	p.Add(step)
}
