package federation

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// purposeArgument marks the queues and exchanges that links declare at their upstreams. They are never federated themselves.
const purposeArgument, purpose = "x-internal-purpose", "federation"

// choice is an upstream as one policy uses it.
type choice struct {
	parameter access.VHostParameter
	upstream  spec.Upstream // with the overrides of a set
	// delegates are the users, other than the upstream's owner, who have had a say: the policy's author and the set's owner.
	delegates []delegate
	version   string // changes with any of the above
}

// wanted is a link that a policy asks for.
type wanted struct {
	bridge.Key
	*choice
	exchange router.Exchange // the local one, of a federated exchange
	queue    *queue.Queue    // the local one, of a federated queue
}

// upstreams holds the federation parameters of a virtual host.
type upstreams struct {
	all  []choice // sorted by name
	sets map[string]access.VHostParameter
}

// readUpstreams skips values that do not parse: they were checked when they were set.
func readUpstreams(s *access.State, vhost string) upstreams {
	u := upstreams{sets: make(map[string]access.VHostParameter)}
	for p := range s.ParametersIn(vhost, spec.UpstreamComponent) {
		if upstream, err := spec.ParseUpstream(vhost, p.Value); err == nil {
			u.all = append(u.all, choice{parameter: p, upstream: upstream, version: fmt.Sprint(p.ID, " ", p.Value)})
		}
	}
	slices.SortFunc(u.all, func(a, b choice) int { return strings.Compare(a.parameter.Name, b.parameter.Name) })
	for p := range s.ParametersIn(vhost, spec.UpstreamSetComponent) {
		u.sets[p.Name] = p
	}
	return u
}

// chosenBy returns the upstreams that a policy names. As in RabbitMQ, a name that does not exist yet stands for none.
func (u upstreams) chosenBy(p policy.Policy) []choice {
	var chosen []choice
	switch key, value := policy.Federation(p.Definition); {
	case key == policy.KeyUpstream:
		chosen = u.matching(func(name string) bool { return name == value })
	case key == policy.KeyUpstreamPattern:
		if pattern := policy.UpstreamPattern(value); pattern != nil {
			chosen = u.matching(pattern.Match)
		}
	case key == policy.KeyUpstreamSet && value == spec.AllUpstreams:
		chosen = slices.Clone(u.all)
	case key == policy.KeyUpstreamSet:
		chosen = u.inSet(u.sets[value])
	}
	if p.Author != "" {
		author, err := access.ParseSavedLogin([]byte(p.Author))
		if err != nil {
			return nil
		}
		for i := range chosen {
			chosen[i].addDelegate(author, fmt.Sprintf("policy '%s'", p.Name))
		}
	}
	return chosen
}

func (u upstreams) matching(match func(name string) bool) []choice {
	return slices.DeleteFunc(slices.Clone(u.all), func(c choice) bool { return !match(c.parameter.Name) })
}

func (u upstreams) inSet(set access.VHostParameter) (chosen []choice) {
	members, _ := spec.ParseUpstreamSet(set.Value) // a missing set has none
	for _, member := range members {
		for _, c := range u.matching(func(name string) bool { return name == member.Upstream }) {
			c.upstream = member.Apply(c.upstream)
			c.version += fmt.Sprint(" ", member)
			c.addDelegate(set.Owner, fmt.Sprintf("upstream set '%s'", set.Name))
			chosen = append(chosen, c)
		}
	}
	return chosen
}

func (c *choice) addDelegate(user access.SavedLogin, of string) {
	if user != (access.SavedLogin{}) && user.Identity != c.parameter.Owner.Identity {
		c.delegates = append(c.delegates, delegate{user, of})
		c.version += fmt.Sprint(" ", user, of)
	}
}

// wantedLinks yields the links that the policies of a virtual host ask for, exchanges first. Each key comes once.
func wantedLinks(h *state.Host, inventory *state.Inventory, u upstreams) iter.Seq[wanted] {
	byPolicy := make(map[string][]choice)
	var forExchanges, forQueues bool
	for _, p := range inventory.Policies.List(false) {
		if chosen := u.chosenBy(p); len(chosen) > 0 {
			byPolicy[p.Name] = chosen
			forExchanges = forExchanges || p.ApplyTo == policy.ApplyToExchanges || p.ApplyTo == policy.ApplyToAll || p.ApplyTo == ""
			forQueues = forQueues || p.ApplyTo != policy.ApplyToExchanges
		}
	}
	return func(yield func(wanted) bool) {
		seen := make(map[bridge.Key]bool)
		offer := func(kind bridge.Kind, local string, policies []string, x router.Exchange, q *queue.Queue) (more bool) {
			var chosen []choice
			for _, name := range policies {
				chosen = append(chosen, byPolicy[name]...)
			}
			for i := range chosen {
				c := &chosen[i]
				key := bridge.Key{Kind: kind, VHost: h.Name, Name: c.parameter.Name, Local: local, Remote: c.remoteName(kind, local)}
				if !seen[key] && !yield(wanted{key, c, x, q}) {
					return false
				}
				seen[key] = true
			}
			return true
		}
		for x := range inventory.Exchanges() {
			if !forExchanges {
				break
			}
			_, applied := inventory.Policies.EffectiveExchange(x.Name, x.Arguments) // none applies to the default exchange
			policies := append(inventory.Policies.AdditiveForExchange(x.Name), applied.Policy)
			if !x.Internal && !offer(bridge.FederatedExchange, x.Name, policies, x, nil) {
				return
			}
		}
		for name, q := range inventory.Queues() {
			if !forQueues {
				break
			}
			settings, applied := inventory.SettingsOf(h, &q.Declaration)
			policies := append(inventory.Policies.AdditiveForQueue(name, settings.Type), applied.Policy)
			// A stream's consumers take nothing away, and a name that the broker made means nothing at the upstream.
			if _, internal := q.Arguments[purposeArgument]; !internal && !q.Stream && !q.ServerNamed && !aside.IsQueue(name) &&
				!offer(bridge.FederatedQueue, name, policies, router.Exchange{}, q) {
				return
			}
		}
	}
}

// remoteName returns what a federated exchange or queue is called at the upstream.
func (c *choice) remoteName(kind bridge.Kind, local string) string {
	if kind == bridge.FederatedQueue {
		return cmp.Or(c.upstream.Queue, local)
	}
	return cmp.Or(c.upstream.Exchange, local)
}
