package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// maxWarnings limits the warnings in one response.
const maxWarnings = 10

// warnOfReverts adds a warning for each change by a successful request that the configured definitions file will undo.
func (r *request) warnOfReverts(h http.Header) {
	if r.api.Definitions == nil || r.Method == get || r.Method == http.MethodHead {
		return
	}
	d := r.api.Definitions()
	if d == nil {
		return
	}
	var effects []string
	if len(r.changed) > 0 {
		effects = d.Reverts(r.api.Broker.Access(), r.changed...)
	}
	if effect := r.topologyRevert(d); effect != "" {
		effects = append(effects, effect)
	}
	if more := len(effects) - maxWarnings + 1; more > 1 {
		effects = append(effects[:maxWarnings-1], fmt.Sprintf("undo %d more changes", more))
	}
	for _, effect := range effects {
		h.Add(api.WarningHeader, fmt.Sprintf("the definitions file %q will %s at the next start or reload; edit the file to keep this change", d.File, effect))
	}
}

// warnOfSkipped names the harmless parts of an export that an import has left out.
func (r *request) warnOfSkipped(h http.Header) {
	for _, line := range r.skipped[:min(len(r.skipped), maxWarnings)] {
		h.Add(api.WarningHeader, "skipped: "+line)
	}
	if more := len(r.skipped) - maxWarnings; more > 0 {
		h.Add(api.WarningHeader, "more parts were skipped; the broker's log names them")
	}
}

// topologyRevert describes how the definitions would undo the request's change to a policy, queue, exchange or binding, or returns "".
func (r *request) topologyRevert(d *definitions.Definitions) string {
	vhost := r.names["vhost"]
	switch r.Method + " " + r.path {
	case "DELETE /api/queues/{vhost}/{queue}":
		if slices.ContainsFunc(d.Queues, func(q definitions.Queue) bool { return q.VHost == vhost && q.Name == r.names["queue"] }) {
			return fmt.Sprintf("recreate queue %q", r.names["queue"])
		}
	case "DELETE /api/exchanges/{vhost}/{exchange}":
		if slices.ContainsFunc(d.Exchanges, func(x definitions.Exchange) bool { return x.VHost == vhost && x.Name == r.names["exchange"] }) {
			return fmt.Sprintf("recreate exchange %q", r.names["exchange"])
		}
	case "DELETE /api/bindings/{vhost}/e/{exchange}/{kind}/{destination}/{binding}":
		return r.bindingRevert(d)
	}
	if name := cmp.Or(r.names["policy"], r.names["parameter"]); name != "" && cmp.Or(r.names["component"], operatorPolicies) == operatorPolicies {
		return r.policyRevert(d, name, r.path != "/api/policies/{vhost}/{policy}")
	}
	return ""
}

func (r *request) policyRevert(d *definitions.Definitions, name string, operator bool) string {
	at := slices.IndexFunc(d.Policies, func(p definitions.Policy) bool {
		return p.VHost == r.names["vhost"] && p.Name == name && p.Operator == operator
	})
	h, err := r.host()
	if at < 0 || err != nil {
		return ""
	}
	present, exists := h.PolicyNamed(name, operator)
	if !exists {
		return fmt.Sprintf("recreate policy %q", name)
	}
	if _, changes := d.Policies[at].In(r.api.Broker.Access(), present); changes {
		return fmt.Sprintf("reset policy %q", name)
	}
	return ""
}

func (r *request) bindingRevert(d *definitions.Definitions) string {
	h, err := r.host()
	if err != nil {
		return ""
	}
	for _, b := range d.Bindings {
		if b.VHost != h.Name || b.Source != r.names["exchange"] || b.Destination != r.names["destination"] {
			continue
		}
		defined := router.Binding{Source: b.Source, Destination: b.Destination, Key: b.RoutingKey, Arguments: b.Arguments}
		if b.ToExchange {
			defined.DestinationKind = router.ToExchange
		}
		if !h.HasBinding(defined) {
			return fmt.Sprintf("recreate the binding from %q to %q", b.Source, b.Destination)
		}
	}
	return ""
}

// accessChanges names the virtual hosts and bridges that an import sets.
func accessChanges(d *definitions.Definitions) (changes []access.Change) {
	for _, v := range d.VHosts {
		changes = append(changes, access.PutVHost{VHost: access.VHost{Name: v.Name}})
	}
	for _, b := range d.Bridges {
		changes = append(changes, access.SetVHostParameter{Parameter: b.VHostParameter})
	}
	return changes
}
