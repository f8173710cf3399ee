package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The plan of a change of settings comes from the route's own handler. That runs with a proposal, which takes the changes in place of the
// broker. So a plan is refused for the same reasons as its action, and an import is described by the same code as a single change.

// settingTitles has the routes that change settings, with the titles of their plans.
var settingTitles = map[string]string{
	"PUT /api/policies/{vhost}/{policy}":                     "Set policy {policy}",
	"DELETE /api/policies/{vhost}/{policy}":                  "Delete policy {policy}",
	"PUT /api/operator-policies/{vhost}/{policy}":            "Set operator policy {policy}",
	"DELETE /api/operator-policies/{vhost}/{policy}":         "Delete operator policy {policy}",
	"PUT /api/parameters/{component}/{vhost}/{parameter}":    "Set {component} {parameter}",
	"DELETE /api/parameters/{component}/{vhost}/{parameter}": "Delete {component} {parameter}",
	"DELETE /api/shovels/vhost/{vhost}/{parameter}":          "Delete shovel {parameter}",
	"PUT /api/global-parameters/{parameter}":                 "Set global parameter {parameter}",
	"DELETE /api/global-parameters/{parameter}":              "Delete global parameter {parameter}",
	"PUT /api/cluster-name":                                  "Set the cluster name",
	"POST /api/definitions":                                  "Import definitions",
	"POST /api/all-configuration":                            "Import definitions",
	"POST /api/definitions/{vhost}":                          "Import definitions",
	"PUT /api/vhosts/{name}":                                 "Set virtual host {name}",
	"POST /api/vhosts/{name}/deletion/protection":            "Protect virtual host {name} from deletion",
	"DELETE /api/vhosts/{name}/deletion/protection":          "Remove the deletion protection of virtual host {name}",
	"PUT /api/vhost-limits/{name}/{limit}":                   "Set limit {limit}",
	"DELETE /api/vhost-limits/{name}/{limit}":                "Clear limit {limit}",
	"PUT /api/users/{user}":                                  "Set user {user}",
	"DELETE /api/users/{user}":                               "Delete user {user}",
	"POST /api/users/bulk-delete":                            "Delete users",
	"PUT /api/user-limits/{user}/{limit}":                    "Set limit {limit} of user {user}",
	"DELETE /api/user-limits/{user}/{limit}":                 "Clear limit {limit} of user {user}",
	"PUT /api/permissions/{name}/{user}":                     "Set the permissions of user {user}",
	"DELETE /api/permissions/{name}/{user}":                  "Revoke the permissions of user {user}",
	"PUT /api/topic-permissions/{name}/{user}":               "Set topic permissions of user {user}",
	"DELETE /api/topic-permissions/{name}/{user}":            "Clear the topic permissions of user {user}",
	"DELETE /api/topic-permissions/{name}/{user}/{exchange}": "Clear the topic permissions of user {user} for exchange {exchange}",
}

func settingActions() actionTable {
	all := actionTable{"DELETE " + memberPath: described(describeMemberRemoval, removeMember)}
	for _, e := range endpoints() {
		key := e.method + " " + e.path
		if title := settingTitles[key]; title != "" {
			all[key] = described(func(r *request, p *plan.Plan) error {
				p.Title = r.withNames(title)
				return r.describeSettings(p, e.serve)
			}, func(r *request) (any, error) {
				if err := r.rights.settle(); err != nil {
					return nil, err
				}
				return e.serve(r)
			})
		}
	}
	return all
}

var nameInBraces = regexp.MustCompile(`\{\w+\}`)

// withNames fills the names of the path into a title.
func (r *request) withNames(title string) string {
	return nameInBraces.ReplaceAllStringFunc(title, func(braces string) string {
		if braces == "{component}" {
			return componentNoun(r.names["component"])
		}
		return fmt.Sprintf("%q", r.names[strings.Trim(braces, "{}")])
	})
}

func componentNoun(component string) string {
	switch component {
	case spec.ShovelComponent:
		return "shovel"
	case spec.UpstreamComponent:
		return "upstream"
	case spec.UpstreamSetComponent:
		return "upstream set"
	case operatorPolicies:
		return policyNoun(true)
	}
	return "parameter"
}

// proposal holds the changes that a request asks for.
type proposal struct {
	topology.Proposal
	file          *definitions.Definitions // nil unless the request is an import
	before, after *access.State
}

func (c *proposal) addPolicy(h *topology.Host, p policy.Policy, remove bool) error {
	if _, exists := h.PolicyNamed(p.Name, p.Operator); remove && !exists {
		return notFound
	}
	change, err := h.PolicyChange(p, remove)
	c.Hosts = append(c.Hosts, topology.HostProposal{Name: h.Name, Policies: []*state.Change{change}})
	return err
}

// propose runs a handler without its effects.
func (r *request) propose(serve func(*request) (any, error)) (_ *proposal, err error) {
	c := &proposal{before: r.api.Broker.Access()}
	r.proposal = c
	defer func() { r.proposal = nil }()
	if _, err := serve(r); err != nil {
		return nil, err
	}
	c.after, err = c.before.With(c.Access...)
	return c, err
}

// describeSettings describes the changes that a handler would make.
func (r *request) describeSettings(p *plan.Plan, serve func(*request) (any, error)) error {
	if err := r.guardSettings(); err != nil {
		return err
	}
	c, err := r.propose(serve)
	if err != nil {
		return err
	}
	if !p.DryRun {
		r.warnings = nil // the handler runs again
	}
	if isPart(r.Request) {
		return r.describeInGroup(p, c)
	}
	r.describeAccess(p, c)
	irreversible := slices.ContainsFunc(p.Steps, func(s api.Step) bool { return s.Kind == api.Loses })
	if c.file != nil {
		describeImport(p, c)
	}
	if err := r.describeInGroups(p, c); err != nil {
		return err
	}
	noteOutranked(p)
	if c.file != nil {
		r.undoOfImport(p, c)
	}
	switch {
	case irreversible && p.Undo.Reach == api.FullUndo:
		p.LimitUndo(api.PartialUndo, "Only the changes of policies can be undone.")
	case irreversible && p.Undo.Reach == "":
		p.LimitUndo(api.NoUndo, "There is no undo; the settings would have to be entered again.")
	}
	return nil
}

// undoOfImport gives an import the undo of its policies, which is one for each virtual host. It names no record, because that may be in
// another group's log.
func (r *request) undoOfImport(p *plan.Plan, c *proposal) {
	changed := make(map[setting]bool)
	for i := range p.Steps {
		if s := &p.Steps[i]; s.Verb != verbApplied {
			changed[setting{subject: s.Subject, vhost: s.VHost, name: s.Object}] = true
		}
	}
	var named *policy.Policy
	for i := range c.file.Policies {
		switch one := &c.file.Policies[i].Policy; {
		case !changed[policySetting(one.VHost, one)]:
		case named != nil && named.VHost != one.VHost:
			p.LimitUndo(api.PartialUndo, "Each virtual host has an undo of its own for its policies: see 'millrace audit'.")
			return
		default:
			named = one
		}
	}
	if named != nil && p.Undo.Reach == api.FullUndo && slices.ContainsFunc(p.Steps, func(s api.Step) bool { return s.Verb == "created" }) {
		p.Notef("An undo reverses the policies, and keeps the queues, exchanges and bindings.")
	}
	if named != nil && !p.DryRun && r.api.hasGroups() {
		p.Undo.Action = api.UndoOf(named.VHost, 0)
		p.Undo.Action.Body, _ = json.Marshal(object{"policy": named.Name, "operator": named.Operator, "time": r.api.Broker.Now()}) // plain values
		p.Notef("'millrace audit' has the undo.")
	}
}

// describeInGroups has describeInGroup called in every group that a proposal concerns.
func (r *request) describeInGroups(p *plan.Plan, c *proposal) error {
	v, _ := c.before.VHost(r.names["vhost"])
	if !r.api.hasGroups() || r.scope.at == atHost && (v.Shards == nil || c.Hosts == nil) {
		return r.describeInGroup(p, c)
	}
	risksMessages := c.Hosts != nil || c.file != nil
	if !risksMessages && len(c.changedUsers()) == 0 {
		return nil
	}
	err := r.gatherPlans(p, api.PlanPrefix)
	// An outage must not keep an operator from revoking a right, or from a change that needs no plan.
	if f, ok := errors.AsType[*failure](err); ok && f.kind == "no_leader" && !(risksMessages && p.DryRun) {
		p.Notef("Not all effects are listed, because %v.", f.reason)
		return nil
	}
	return err
}

// describeInGroup describes the effects on this group's queues, bridges and clients.
func (r *request) describeInGroup(p *plan.Plan, c *proposal) error {
	policies := make(map[string][]*state.Change)
	for _, in := range c.Hosts {
		if h := r.api.Monitor.Host(in.Name); h != nil {
			policies[in.Name] = r.describePolicies(p, r.api.Broker.In(h), in.Policies)
			describeCreations(p, in)
		}
	}
	for _, change := range c.Access {
		if vhost := bridgeHostOf(change); vhost != "" && policies[vhost] == nil {
			policies[vhost] = nil
		}
	}
	for _, vhost := range slices.Sorted(maps.Keys(policies)) {
		if err := r.describeBacklogs(p, vhost, c.after, policies[vhost]); err != nil {
			return err
		}
	}
	r.describeClients(p, c)
	return nil
}

// describeImport describes the parts of an import that belong to no group.
func describeImport(p *plan.Plan, c *proposal) {
	p.VHosts = append(p.VHosts, c.file.Targets()...)
	for _, in := range c.Hosts {
		if _, exists := c.before.VHost(in.Name); !exists {
			for _, change := range in.Policies {
				policySetting(in.Name, &change.Policy).describe(p, nil, policyValues(&change.Policy))
			}
			describeCreations(p, in)
		}
	}
	for _, list := range c.file.Ignored {
		p.Add(api.Step{Kind: api.Skips, Subject: fmt.Sprintf("the list %q", list), Verb: "skipped", Detail: ", because the file goes into one virtual host"})
	}
	for _, line := range c.Skipped {
		p.Add(api.Step{Kind: api.Skips, Subject: "a part of the file", Verb: "skipped", Detail: ": " + line})
	}
}

func describeCreations(p *plan.Plan, in topology.HostProposal) {
	nouns := []string{"exchange", "queue", "binding"}
	for i, n := range []int{in.Exchanges, in.Queues, in.Bindings} {
		if n > 0 {
			p.Add(api.Step{Kind: api.Sets, Subject: units.Count(n, nouns[i]), Verb: "created", VHost: in.Name, ID: nouns[i]})
		}
	}
}

// setting names an object that has settings.
type setting struct {
	subject, vhost, name string
	id                   uint64 // if its name is reused
}

// values are the settings of an object as a plan shows them, by name. They are nil if the object does not exist.
type values map[string]string

// secret begins a value that is compared, but not shown.
const secret = "\x00"

func valuesOf[K ~string, V any](settings map[K]V) values {
	all := values{}
	for name, v := range settings {
		all[string(name)] = valueText(v)
	}
	return all
}

// valueText writes a string as it would be typed in a shell, without JSON's backslashes.
func valueText(v any) string {
	const longest = 200
	text, ok := v.(string)
	if ok {
		text = "'" + text + "'"
	} else {
		encoded, _ := json.Marshal(v) // the API shows settings as JSON
		text = string(encoded)
	}
	if len(text) > longest {
		return fmt.Sprintf("%.*s… (%.6s)", longest, text, versionOf(text))
	}
	return text
}

func (v values) text(name string) string {
	if v[name] == "" || strings.HasPrefix(v[name], secret) {
		return name
	}
	return name + " " + v[name]
}

func (v values) String() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(v)) {
		all = append(all, v.text(name))
	}
	return strings.Join(all, ", ")
}

// describe adds the step from an object's present settings to its next ones, if they differ. The step is a loss unless it only adds settings.
func (s setting) describe(p *plan.Plan, present, next values) {
	step := api.Step{Kind: api.Sets, Subject: s.subject, Verb: "changed", VHost: s.vhost, Object: s.name}
	var details []string
	switch {
	case (present == nil) == (next == nil) && maps.Equal(present, next):
		return
	case present == nil:
		step.Verb, details = "set", []string{next.String()}
	case next == nil:
		step.Kind, step.Verb, details = api.Loses, "deleted", []string{present.String()}
	default:
		added := maps.Clone(next)
		for _, name := range slices.Sorted(maps.Keys(present)) {
			delete(added, name)
			switch value, stays := next[name]; {
			case !stays:
				details = append(details, "without "+present.text(name))
			case value == present[name]:
			case strings.HasPrefix(value, secret):
				details = append(details, "another "+name)
			default:
				details = append(details, fmt.Sprintf("%s from %s to %s", name, present[name], value))
			}
		}
		if details != nil {
			step.Kind = api.Loses
		}
		if len(added) > 0 {
			details = append(details, "with "+added.String())
		}
	}
	if text := strings.Join(details, "; "); text != "" {
		step.Detail = ": " + text
	}
	step.ID = versionOf([]any{s.subject, s.id, present})
	p.Add(step)
}
