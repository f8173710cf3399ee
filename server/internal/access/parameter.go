package access

import (
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Parameter is a global parameter: something that operators and their tools keep in the broker. The broker itself heeds
// [ClusterName] only, and a front end those that it names.
type Parameter struct {
	Name  string
	Value string // JSON
}

// ClusterName is the parameter that says what clients and tools are told that the cluster is called.
const ClusterName = "cluster_name"

const (
	maxParameterName = 255
	maxParameter     = 1 << 20
)

func (p Parameter) check() error {
	if p.Name == "" || len(p.Name) > maxParameterName || !utf8.ValidString(p.Name) {
		return fmt.Errorf("parameter name %.300q is not UTF-8 text of 1 to %d bytes", p.Name, maxParameterName)
	}
	if len(p.Value) > maxParameter {
		return fmt.Errorf("the value of parameter %q is larger than %d bytes", p.Name, maxParameter)
	}
	if !json.Valid([]byte(p.Value)) {
		return fmt.Errorf("the value of parameter %q is not JSON", p.Name)
	}
	var name string
	if p.Name == ClusterName && (json.Unmarshal([]byte(p.Value), &name) != nil || name == "") {
		return errors.New("the cluster name must be a non-empty string")
	}
	return nil
}

// A note is a parameter in which the broker keeps a fact of its own. Users neither see nor change it.
const notePrefix = "millrace_note."

// IsNote reports whether a name is reserved for the broker's notes.
func IsNote(name string) bool { return strings.HasPrefix(name, notePrefix) }

// notes yields the names and values of the notes with a prefix, in no order.
func (s *State) notes(prefix string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for name, value := range s.parameters {
			if strings.HasPrefix(name, prefix) && !yield(name, value) {
				return
			}
		}
	}
}

// Parameters yields the parameters by name, without the notes.
func (s *State) Parameters() iter.Seq[Parameter] {
	return func(yield func(Parameter) bool) {
		for _, name := range slices.Sorted(maps.Keys(s.parameters)) {
			if !IsNote(name) && !yield(Parameter{name, s.parameters[name]}) {
				return
			}
		}
	}
}

// Parameter finds a parameter.
func (s *State) Parameter(name string) (Parameter, bool) {
	value, ok := s.parameters[name]
	return Parameter{name, value}, ok
}

// DefaultClusterName is the name of a cluster without the parameter [ClusterName], such as one that an earlier version created.
const DefaultClusterName = "millrace"

// ClusterName is what the cluster is called.
func (s *State) ClusterName() string {
	name := DefaultClusterName
	if value, ok := s.parameters[ClusterName]; ok {
		_ = json.Unmarshal([]byte(value), &name) // it was checked
	}
	return name
}

// SetParameter creates a global parameter, or replaces its value.
type SetParameter struct{ Parameter Parameter }

// ClearParameter deletes a global parameter.
type ClearParameter struct{ Name string }

func (SetParameter) validate(*State) error   { return nil }
func (ClearParameter) validate(*State) error { return nil }

func (c SetParameter) apply(d *draft) error {
	if err := c.Parameter.check(); err != nil {
		return err
	}
	d.changeParameters()[c.Parameter.Name] = c.Parameter.Value
	return nil
}

func (c ClearParameter) apply(d *draft) error {
	delete(d.changeParameters(), c.Name)
	return nil
}

func (c SetParameter) encode(t amqp.Table) {
	t["name"], t["value"] = c.Parameter.Name, c.Parameter.Value
}
func (c ClearParameter) encode(t amqp.Table) { t["name"] = c.Name }

// DefinitionsHash names the global parameter that identifies the last definitions file applied. The API does not show it, because the
// hash could be used to guess the file's passwords.
const DefinitionsHash = "millrace_definitions_hash"
