package admin

import (
	"encoding/json"
	"fmt"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/policy"
)

// Parameters of a component are, in RabbitMQ, how plug-ins are told what to do: shovels, federation. Millrace has none. What is left
// are limits of virtual hosts and operator policies, which have endpoints of their own too.
const (
	hostLimits       = "vhost-limits"
	hostLimitsName   = "limits" // the only one that the component has
	operatorPolicies = "operator_policy"
)

// parameters are those that the path asks for.
func (r *request) parameters() []object {
	all := []object{}
	add := func(vhost, component, name string, value object) {
		if wanted, ok := r.names["component"]; ok && wanted != component {
			return
		}
		if wanted, ok := r.names["parameter"]; ok && wanted != name {
			return
		}
		all = append(all, object{"vhost": vhost, "component": component, "name": name, "value": value})
	}
	s := r.api.Broker.Access()
	for _, h := range r.api.Broker.Hosts() {
		if !r.seesVHost(h.Name) {
			continue
		}
		if l := s.VHostLimits(h.Name); len(l) > 0 {
			add(h.Name, hostLimits, hostLimitsName, limitsObject(l))
		}
		for _, p := range r.api.Broker.In(h).Policies(true) {
			add(h.Name, operatorPolicies, p.Name, policyValue(p))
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
	return small(r.parameters(), "name", "vhost", "component", "name", "value"), nil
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
		return nil, badRequest(fmt.Sprintf("component %s has one parameter, whose name is %s", hostLimits, hostLimitsName))
	}
	limits := access.Limits{}
	for name := range value.fields {
		limits[access.Limit(name)] = value.number(name, 0)
	}
	if value.fault != nil {
		return nil, value.fault
	}
	return done{created: missing != nil}, r.changeChecked(access.SetVHostLimits{VHost: r.names["vhost"], Limits: limits})
}

func clearParameter(r *request) (any, error) {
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

// mayChangeParameters refuses components that there are not, and users who could not change the same thing at its own endpoint.
func (r *request) mayChangeParameters() error {
	switch r.names["component"] {
	case hostLimits, operatorPolicies:
		if failed := r.check(administrator); failed != nil {
			return failed
		}
		return nil
	}
	return badRequest("Validation failed\n\ncomponent " + r.names["component"] + " not found\n")
}

// Global parameters are kept for whoever asks for them. The broker heeds the name of the cluster, and those of MQTT.

// globals are all global parameters, the name of the cluster among them if nobody has set it.
func globals(s *access.State) []object {
	all := []object{}
	if _, ok := s.Parameter(access.ClusterName); !ok {
		all = append(all, object{"name": access.ClusterName, "value": s.ClusterName()})
	}
	for p := range s.Parameters() {
		all = append(all, object{"name": p.Name, "value": json.RawMessage(p.Value)})
	}
	return all
}

func listGlobalParameters(r *request) (any, error) {
	return small(globals(r.api.Broker.Access()), "name", "name", "value"), nil
}

func showGlobalParameter(r *request) (any, error) {
	for _, p := range globals(r.api.Broker.Access()) {
		if p["name"] == r.names["parameter"] {
			return p, nil
		}
	}
	return nil, notFound
}

func putGlobalParameter(r *request) (any, error) {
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
	return r.changeChecked(access.SetParameter{Parameter: access.Parameter{Name: name, Value: string(text)}})
}

func clearGlobalParameter(r *request) (any, error) {
	if _, ok := r.api.Broker.Access().Parameter(r.names["parameter"]); !ok {
		return nil, notFound
	}
	return done{}, r.change(access.ClearParameter{Name: r.names["parameter"]})
}

func showClusterName(r *request) (any, error) {
	return object{"name": r.api.Broker.Access().ClusterName()}, nil
}

func putClusterName(r *request) (any, error) {
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("name")
	name := b.text("name")
	if b.fault != nil {
		return nil, b.fault
	}
	return done{}, r.setGlobal(access.ClusterName, name)
}
