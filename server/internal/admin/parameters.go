package admin

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// The components of parameters, besides those of bridges. These two also have endpoints of their own.
const (
	hostLimits       = "vhost-limits"
	hostLimitsName   = "limits" // the only one that the component has
	operatorPolicies = "operator_policy"
)

// parameters are those that the path asks for.
func (r *request) parameters() []object {
	all := []object{}
	add := func(vhost, component, name string, value any) {
		if wanted, ok := r.names["component"]; ok && wanted != component {
			return
		}
		if wanted, ok := r.names["parameter"]; ok && wanted != name {
			return
		}
		all = append(all, object{"vhost": vhost, "component": component, "name": name, "value": value})
	}
	s := r.api.Broker.Access()
	for _, h := range r.api.Monitor.Hosts(r.seesOnce) {
		if l := s.VHostLimits(h.Name); len(l) > 0 {
			add(h.Name, hostLimits, hostLimitsName, limitsObject(l))
		}
		for _, p := range r.api.Broker.In(h).Policies(true) {
			add(h.Name, operatorPolicies, p.Name, policyValue(p))
		}
		for p := range s.SortedParameters(h.Name) {
			add(h.Name, p.Component, p.Name, r.shownValue(p))
		}
	}
	return all
}

// policyValue is a policy as the value of a parameter, whose name and virtual host stand beside it.
func policyValue(p policy.Policy) object {
	value := policyObject(p)
	delete(value, "vhost")
	delete(value, "name")
	return value
}

func listParameters(r *request) (any, error) {
	return listingOf(r.parameters(), "name"), nil
}

func showParameter(r *request) (any, error) {
	if found := r.parameters(); len(found) > 0 {
		return found[0], nil
	}
	return nil, notFound
}

// parameterBody reads the value that a request sends, which is an object.
func (r *request) parameterBody() (*body, error) {
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("value")
	value, ok := b.fields["value"].(object)
	if b.fault == nil && !ok {
		b.wrong("value", "an object")
	}
	return &body{fields: value}, b.fault
}

func putParameter(r *request) (any, error) {
	if spec.IsComponent(r.names["component"]) {
		return r.putBridgeParameter()
	}
	if failed := r.mayChangeParameters(); failed != nil {
		return nil, failed
	}
	value, err := r.parameterBody()
	if err != nil {
		return nil, err
	}
	_, missing := showParameter(r)
	if r.names["component"] == operatorPolicies {
		return done{created: missing != nil}, r.setPolicyOf(value, r.names["parameter"], true)
	}
	if r.names["parameter"] != hostLimitsName {
		return nil, badRequest(fmt.Sprintf("the only parameter of component %s is named %s", hostLimits, hostLimitsName))
	}
	limits := access.Limits{}
	for name := range value.fields {
		limits[access.Limit(name)] = value.number(name, 0)
	}
	if value.fault != nil {
		return nil, value.fault
	}
	return done{created: missing != nil}, r.setHostLimits(r.names["vhost"], limits)
}

func clearParameter(r *request) (any, error) {
	if spec.IsComponent(r.names["component"]) {
		return r.clearBridgeParameter()
	}
	if _, err := showParameter(r); err != nil {
		return nil, err
	}
	if failed := r.mayChangeParameters(); failed != nil {
		return nil, failed
	}
	if r.names["component"] == operatorPolicies {
		r.names["policy"] = r.names["parameter"]
		return r.dropPolicy(true)
	}
	return done{}, r.changeChecked(access.SetVHostLimits{VHost: r.names["vhost"]})
}

// mayChangeParameters refuses unknown components, and users who could not change the same thing at its own endpoint.
func (r *request) mayChangeParameters() error {
	switch r.names["component"] {
	case hostLimits, operatorPolicies:
		if failed := r.check(administrator); failed != nil {
			return failed
		}
		return nil
	}
	return invalidParameter(fmt.Errorf("component %s not found", r.names["component"]))
}

// Global parameters are shared by all virtual hosts. The broker itself uses the cluster's name and the parameters of MQTT.

const (
	// mqttParameters begins the names of the parameters that assign MQTT clients to virtual hosts.
	mqttParameters = "mqtt_"
	// maxGlobalBytes is how large a user who is not an administrator may make all global parameters together. Each counts with its
	// name, its value and globalOverhead.
	maxGlobalBytes = 1 << 20
	globalOverhead = 256
)

// globals returns the global parameters that the user may see. The cluster's name is included even if it was never set.
func (r *request) globals(s *access.State) []object {
	all := []object{}
	if _, ok := s.Parameter(access.ClusterName); !ok {
		all = append(all, object{"name": access.ClusterName, "value": s.ClusterName()})
	}
	for p := range s.Parameters() {
		if p.Name != access.DefinitionsHash && (r.user.MayMonitor() || !strings.HasPrefix(p.Name, mqttParameters)) {
			all = append(all, object{"name": p.Name, "value": json.RawMessage(p.Value)})
		}
	}
	return all
}

// mayChangeGlobal leaves the parameters that the broker uses to administrators.
func (r *request) mayChangeGlobal(name string) error {
	if access.IsNote(name) {
		return badRequest(fmt.Sprintf("the name %q is reserved for the broker", name))
	}
	if name == access.ClusterName || name == access.DefinitionsHash || strings.HasPrefix(name, mqttParameters) {
		if failed := r.check(administrator); failed != nil {
			return failed
		}
	}
	return nil
}

// checkGlobalBytes refuses to grow the global parameters beyond maxGlobalBytes.
func checkGlobalBytes(s *access.State, changed access.Parameter) error {
	total := globalOverhead + len(changed.Name) + len(changed.Value)
	for p := range s.Parameters() {
		if p.Name != changed.Name {
			total += globalOverhead + len(p.Name) + len(p.Value)
		} else if len(changed.Value) <= len(p.Value) {
			return nil
		}
	}
	if total > maxGlobalBytes {
		return badRequest(fmt.Sprintf("global parameters are limited to %s in total; only an administrator may exceed that", units.Size(maxGlobalBytes)))
	}
	return nil
}

func listGlobalParameters(r *request) (any, error) {
	return listingOf(r.globals(r.api.Broker.Access()), "name"), nil
}

func showGlobalParameter(r *request) (any, error) {
	for _, p := range r.globals(r.api.Broker.Access()) {
		if p["name"] == r.names["parameter"] {
			return p, nil
		}
	}
	return nil, notFound
}

func putGlobalParameter(r *request) (any, error) {
	if err := r.mayChangeGlobal(r.names["parameter"]); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	if _, ok := b.fields["value"]; !ok {
		return nil, badRequest("[{key_missing,value}]")
	}
	_, existed := r.api.Broker.Access().Parameter(r.names["parameter"])
	return done{created: !existed}, r.setGlobal(r.names["parameter"], b.fields["value"])
}

func (r *request) setGlobal(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	p := access.Parameter{Name: name, Value: string(text)}
	if !r.user.MayAdminister() {
		r.api.settingGlobal.Lock()
		defer r.api.settingGlobal.Unlock()
		if err := checkGlobalBytes(r.api.Broker.Access(), p); err != nil {
			return err
		}
	}
	return r.changeChecked(access.SetParameter{Parameter: p})
}

func clearGlobalParameter(r *request) (any, error) {
	if err := r.mayChangeGlobal(r.names["parameter"]); err != nil {
		return nil, err
	}
	if _, ok := r.api.Broker.Access().Parameter(r.names["parameter"]); !ok {
		return nil, notFound
	}
	return done{}, r.change(access.ClearParameter{Name: r.names["parameter"]})
}

func showClusterName(r *request) (any, error) {
	return object{"name": r.api.Broker.Access().ClusterName()}, nil
}

func putClusterName(r *request, b *body) (any, error) {
	b.need("name")
	name := b.text("name")
	if b.fault != nil {
		return nil, b.fault
	}
	return done{}, r.setGlobal(access.ClusterName, name)
}
