package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/pattern"
)

// HostDefault has limits or an operator policy for new virtual hosts.
type HostDefault struct {
	// VHosts is a regular expression for their names. Empty matches all.
	VHosts string `json:"vhosts,omitempty"`
	// Limits apply unless an earlier default has matched with limits, as in RabbitMQ.
	Limits map[string]any `json:"limits,omitempty"`
	// Policy names the operator policy, and Queues is its pattern.
	Policy     string         `json:"policy,omitempty"`
	Queues     string         `json:"queues,omitempty"`
	ApplyTo    string         `json:"apply-to,omitempty"`
	Definition map[string]any `json:"definition,omitempty"`
}

// HostDefaults are the defaults of a broker, in their order.
type HostDefaults []HostDefault

// Validate reports the defaults that could not be applied.
func (all HostDefaults) Validate() (err error) {
	for _, one := range all {
		_, fault := pattern.Compile(one.VHosts)
		if one.VHosts = ""; fault == nil {
			_, fault = HostDefaults{one}.For("new")
		}
		if fault != nil {
			err = errors.Join(err, fmt.Errorf("defaults of virtual hosts: %w", fault))
		}
	}
	return err
}

// For returns the definitions that new virtual hosts get.
func (all HostDefaults) For(hosts ...string) (*Definitions, error) {
	type object = map[string]any
	parameters, limited := []object{}, make(map[string]bool)
	for _, one := range all {
		names, err := pattern.Compile(one.VHosts)
		if err != nil {
			return nil, err
		}
		for _, host := range hosts {
			if !names.Match(host) {
				continue
			}
			if len(one.Limits) > 0 && !limited[host] {
				limited[host] = true
				parameters = append(parameters, object{"component": vhostLimits, "vhost": host, "name": "limits", "value": one.Limits})
			}
			if len(one.Definition) > 0 {
				parameters = append(parameters, object{"component": operatorPolicy, "vhost": host, "name": one.Policy, "value": object{
					"pattern": cmp.Or(one.Queues, ".*"), "apply-to": cmp.Or(one.ApplyTo, "queues"), "definition": one.Definition,
				}})
			}
		}
	}
	text, err := json.Marshal(object{"parameters": parameters})
	if err != nil {
		return nil, err
	}
	return Parse("defaults", text)
}
