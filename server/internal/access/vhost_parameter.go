package access

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Limits of the parameters of one virtual host.
const (
	MaxVHostParameters    = 1000
	MaxVHostParameterSize = 16 << 10 // bytes of one value
)

// VHostParameter is a parameter of a virtual host: a shovel, a federation upstream or a set of upstreams. It can be compared with ==.
type VHostParameter struct {
	VHost, Component, Name string
	// Value is JSON. It may hold passwords, so it must not be logged or shown.
	Value string
	// ID tells the parameter from all others, on any broker, and from earlier ones of its name. The broker draws it at random when the
	// parameter is created. It stays when the value or the owner changes.
	ID uint64
	// Owner is the user who set the parameter last. A bridge acts as that user; see [Control.OwnerLogin]. The zero value stands for the
	// operator, and for definitions that the broker loads at its start.
	Owner SavedLogin
}

// String names the parameter, and leaves out its value.
func (p VHostParameter) String() string {
	return fmt.Sprintf("%s %q in virtual host %q", p.Component, p.Name, p.VHost)
}

type parameterKey struct{ component, name string }

func (p VHostParameter) check() error {
	if p.Name == "" || len(p.Name) > maxParameterName || !utf8.ValidString(p.Name) || strings.ContainsFunc(p.Name, unicode.IsControl) {
		return fmt.Errorf("parameter name %.300q is not printable UTF-8 text of 1 to %d bytes", p.Name, maxParameterName)
	}
	if p.Component == "" {
		return errors.New("the parameter has no component")
	}
	if len(p.Value) > MaxVHostParameterSize {
		return fmt.Errorf("the value of %s is larger than %d bytes", p, MaxVHostParameterSize)
	}
	if !json.Valid([]byte(p.Value)) {
		return fmt.Errorf("the value of %s is not JSON", p)
	}
	return nil
}

// VHostParameter finds a parameter of a virtual host.
func (s *State) VHostParameter(vhost, component, name string) (VHostParameter, bool) {
	if d, ok := s.vhosts[vhost]; ok {
		p, ok := d.parameters[parameterKey{component, name}]
		return p, ok
	}
	return VHostParameter{}, false
}

// ParametersIn yields the parameters of one component of a virtual host, in no order.
func (s *State) ParametersIn(vhost, component string) iter.Seq[VHostParameter] {
	return func(yield func(VHostParameter) bool) {
		if d, ok := s.vhosts[vhost]; ok {
			for key, p := range d.parameters {
				if key.component == component && !yield(p) {
					return
				}
			}
		}
	}
}

// SortedParameters yields the parameters of a virtual host, by component and name.
func (s *State) SortedParameters(vhost string) iter.Seq[VHostParameter] {
	var all []VHostParameter
	if d, ok := s.vhosts[vhost]; ok {
		all = slices.SortedFunc(maps.Values(d.parameters), func(a, b VHostParameter) int {
			return cmp.Or(cmp.Compare(a.Component, b.Component), cmp.Compare(a.Name, b.Name))
		})
	}
	return slices.Values(all)
}

// VHostParameters yields the parameters of all virtual hosts, host by host.
func (s *State) VHostParameters() iter.Seq[VHostParameter] {
	var all []VHostParameter
	for v := range s.VHosts() {
		all = slices.AppendSeq(all, s.SortedParameters(v.Name))
	}
	return slices.Values(all)
}

// SetVHostParameter creates a parameter of a virtual host, or replaces its value and owner.
type SetVHostParameter struct{ Parameter VHostParameter }

// ClearVHostParameter deletes a parameter of a virtual host.
type ClearVHostParameter struct {
	VHost, Component, Name string
	// ID, unless it is 0, spares a later parameter of the same name. A shovel that deletes itself sets it.
	ID uint64
}

// ErrNoParameter is the error of a change whose parameter does not exist.
var ErrNoParameter = errors.New("no such parameter")

func (c SetVHostParameter) validate(s *State) error {
	p := c.Parameter
	if err := s.requireVHost(p.VHost); err != nil {
		return err
	}
	if _, exists := s.VHostParameter(p.VHost, p.Component, p.Name); !exists && len(s.vhosts[p.VHost].parameters) >= MaxVHostParameters {
		return fmt.Errorf("virtual host %q already has %d shovels, upstreams and sets, which is the limit", p.VHost, MaxVHostParameters)
	}
	return nil
}

func (c ClearVHostParameter) validate(s *State) error {
	if p, ok := s.VHostParameter(c.VHost, c.Component, c.Name); !ok || c.ID != 0 && c.ID != p.ID {
		return fmt.Errorf("%w: %s %q", ErrNoParameter, c.Component, c.Name)
	}
	return nil
}

func (c SetVHostParameter) apply(d *draft) error {
	p := c.Parameter
	if err := p.check(); err != nil {
		return err
	}
	if parameters := d.vhostParameters(p.VHost); parameters != nil {
		parameters[parameterKey{p.Component, p.Name}] = p
	}
	return nil
}

func (c ClearVHostParameter) apply(d *draft) error {
	delete(d.vhostParameters(c.VHost), parameterKey{c.Component, c.Name})
	return nil
}

func (c SetVHostParameter) encode(t amqp.Table) {
	p := c.Parameter
	t["vhost_name"], t["component"], t["name"] = p.VHost, p.Component, p.Name
	t["parameter_id"], t[schema.SecretValue] = int64(p.ID), p.Value
	if p.Owner != (SavedLogin{}) {
		t["owner"], _ = amqp.RawTable(p.Owner.AppendTo(nil)).Decode() // it was just encoded
	}
}

func (c ClearVHostParameter) encode(t amqp.Table) {
	t["vhost_name"], t["component"], t["name"] = c.VHost, c.Component, c.Name
	if c.ID != 0 {
		t["parameter_id"] = int64(c.ID)
	}
}

func readVHostParameter(f *schema.Fields) VHostParameter {
	p := VHostParameter{
		VHost: f.Text("vhost_name"), Component: f.Text("component"), Name: f.Text("name"),
		Value: f.Text(schema.SecretValue), ID: uint64(f.Int("parameter_id")),
	}
	if owner := schema.Optional[amqp.Table](f, "owner"); owner != nil {
		var err error
		p.Owner, err = readSavedLogin(owner)
		f.Require(err == nil, "owner")
	}
	return p
}
