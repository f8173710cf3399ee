package definitions

import (
	"errors"
	"reflect"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// In returns the policy as it is to be set, and whether that would change present, the policy of its name or else the zero value. A policy
// whose settings stay keeps its author, unless the file names one.
func (p *Policy) In(s *access.State, present policy.Policy) (next policy.Policy, changes bool) {
	next, present.CoversJMS = p.Policy, false // a file that is loaded at each start must not extend an old policy
	if p.author.isNamed() {
		author := p.author.in(s)
		next.Author = string(author.AppendTo(nil))
	} else {
		present.Author = ""
	}
	return next, !reflect.DeepEqual(present, next)
}

func (d *Definitions) readPolicies(r *record) {
	seen := make(seen)
	for item := range each(r, "policies") {
		p := policy.Policy{VHost: item.vhost(), Name: item.text("name")}
		if !item.repeats(seen, p.VHost, p.Name) {
			d.readPolicy(item, p)
		}
	}
}

// readPolicy reads a policy's fields other than its name.
func (d *Definitions) readPolicy(r *record, p policy.Policy) {
	p.Pattern = r.text("pattern")
	p.ApplyTo = policy.ApplyToAll
	if to, ok := r.optionalText("apply-to"); ok {
		p.ApplyTo = policy.ApplyTo(to)
	}
	if m, ok := r.field("priority"); ok {
		if p.Priority, ok = m.value.integer(); !ok {
			m.fault("expected an integer")
		}
	}
	author := readOwner(r)
	m, ok := r.required("definition")
	if !ok {
		return
	}
	p.Definition = m.table()
	for name, key := range m.members {
		if !policy.Known(name, false) {
			key.unknown(name, policy.Keys(), "unsupported policy key")
		}
	}
	if r.hasNoFaults() {
		r.checkPolicy(p, m)
	}
	d.Policies = append(d.Policies, Policy{r.where(), p, author})
}

// checkPolicy reports the errors in a policy, each at the key that causes it.
func (r *record) checkPolicy(p policy.Policy, definition place) {
	faults := faultsOf(p)
	if len(faults) == 0 {
		return
	}
	reported := false
	for name, m := range definition.members {
		if !policy.Known(name, p.Operator) {
			m.fault("not allowed in an operator policy")
			reported = true
			continue
		}
		one := p
		one.Pattern, one.ApplyTo, one.Definition = "", "", table{name: p.Definition[name]}
		for _, fault := range faultsOf(one) {
			m.fault("%s", fault)
			reported = true
		}
	}
	if reported {
		p.Definition = table{"max-length": int64(0)} // the rest of it may have faults too
		faults = faultsOf(p)
	}
	for _, fault := range faults {
		r.fault("%s", fault)
	}
}

func faultsOf(p policy.Policy) []string {
	if invalid, ok := errors.AsType[*policy.Invalid](p.Validate()); ok {
		return invalid.Faults
	}
	return nil
}

// The components whose parameters mean something.
const (
	operatorPolicy = "operator_policy"
	vhostLimits    = "vhost-limits"
)

func (d *Definitions) readParameters(r *record) {
	seen := make(seen)
	for item := range each(r, "parameters") {
		component, vhost, name := item.text("component"), item.vhost(), item.text("name")
		value, ok := item.required("value")
		if item.repeats(seen, component, vhost, name) || !ok {
			continue
		}
		switch component {
		case operatorPolicy:
			inner := value.record()
			inner.markKnown("name", "vhost") // a policy may be pasted here whole
			d.readPolicy(inner, policy.Policy{VHost: vhost, Name: name, Operator: true})
			inner.reportUnknown()
		case vhostLimits:
			d.readVHostLimits(value, vhost)
		case spec.ShovelComponent, spec.UpstreamComponent, spec.UpstreamSetComponent:
			d.readBridge(item, value, access.VHostParameter{VHost: vhost, Component: component, Name: name})
		case "", "exchange-delete-in-progress", "imported_definition_hash_value": // RabbitMQ's notes to itself
		default:
			item.fields["component"].unknown(component,
				[]string{operatorPolicy, vhostLimits, spec.ShovelComponent, spec.UpstreamComponent, spec.UpstreamSetComponent},
				"Millrace does not support "+component)
		}
	}
}

// readVHostLimits reads the limits of a virtual host. They may appear in the host and in the parameters; the parameters win.
func (d *Definitions) readVHostLimits(value place, vhost string) {
	faults := value.document.faults.count
	limits := VHostLimits{Where: value.where(), VHost: vhost, Limits: value.limits()}
	var nobody access.State
	_, err := nobody.With(access.SetVHostLimits{VHost: vhost, Limits: limits.Limits})
	if err != nil && value.document.faults.count == faults {
		value.fault("%s", errors.Unwrap(err))
	}
	d.VHostLimits = slices.DeleteFunc(d.VHostLimits, func(other VHostLimits) bool { return other.VHost == vhost })
	d.VHostLimits = append(d.VHostLimits, limits)
}
