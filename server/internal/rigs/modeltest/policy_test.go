package modeltest

import (
	"encoding/json"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// policies picks the policies or the operator policies of a virtual host, and returns their place in the API.
func (r *run) policies(h *model.Host) (kind string, policies map[string]model.Policy) {
	if r.oneIn(5) {
		return "operator-policies", h.OperatorPolicies
	}
	return "policies", h.Policies
}

func setPolicy(r *run) {
	h := r.host()
	kind, _ := r.policies(h)
	name, p := pick(r, "p0", "p1"), model.Policy{Pattern: pick(r, model.Patterns...), Priority: pick(r, 0, 1), Definition: model.Table{}}
	switch {
	case kind == "operator-policies":
		p.Definition["max-length"] = pick(r, 2, 8)
	case r.oneIn(6):
		p.Definition[model.HistoryTime] = day
	case r.oneIn(6):
		p.Definition["delivery-limit"] = pick(r, 1, 3)
	case r.oneIn(5):
		p.ApplyTo, p.Definition["max-length-bytes"] = "streams", pick(r, 1, 50_000)
	default:
		r.addLimits(p.Definition, "", model.Classic)
		if r.oneIn(2) {
			r.addWorkSettings(p.Definition, "", "")
		}
	}
	if p.ApplyTo == "" {
		p.ApplyTo = "queues"
	}
	r.skipUnless(len(p.Definition) > 0)
	r.putPolicy(h, kind, name, p)
}

func (r *run) putPolicy(h *model.Host, kind, name string, p model.Policy) {
	if kind == "policies" {
		h.Policies[name] = p
	} else {
		h.OperatorPolicies[name] = p
	}
	r.plan("%s: set %s %s %+v", h.Name, kind, name, p)
	r.call("PUT", path(kind, h.Name, name), object{"pattern": p.Pattern, "priority": p.Priority, "apply-to": p.ApplyTo, "definition": p.Definition}, nil)
}

func deletePolicy(r *run) {
	h := r.host()
	kind, policies := r.policies(h)
	name := pick(r, keys(policies)...)
	delete(policies, name)
	r.plan("%s: delete %s %s", h.Name, kind, name)
	r.call("DELETE", path(kind, h.Name, name), nil, nil)
}

// export is the definitions of a virtual host at some time.
type export struct {
	host *model.Host
	file json.RawMessage
}

func exportDefinitions(r *run) {
	h := r.host()
	r.plan("%s: export definitions", h.Name)
	r.exported = &export{host: r.m.Clone().Hosts[h.Name]}
	r.call("GET", path("definitions", h.Name), nil, &r.exported.file)
}

// importDefinitions loads the last export into any virtual host.
func importDefinitions(r *run) {
	r.skipUnless(r.exported != nil)
	h := pick(r, model.Sorted(r.m.Hosts)...)
	accepted := h.Import(r.exported.host)
	r.plan("%s: import the definitions of %s", h.Name, r.exported.host.Name)
	r.call("PUT", path("vhosts", h.Name), object{"default_queue_type": h.DefaultType}, nil) // a host without one would take the export's
	r.expectAccepted(r.request("POST", path("definitions", h.Name), r.exported.file, nil), accepted)
}

// migrate exports all definitions, and continues on a new data folder that imports them.
func migrate(r *run) {
	r.m.Migrate()
	r.plan("export all definitions, import them on a new folder")
	var file json.RawMessage
	r.call("GET", "definitions", nil, &file)
	r.conserve()
	r.ledger = newLedger()
	r.kill()
	r.must(r.unfollow())
	r.start(r.newFolder())
	r.call("POST", "definitions", file, nil)
	r.checkAll()
}
