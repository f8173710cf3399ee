package policy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/pattern"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Set holds the policies of one virtual host. The zero value is empty. Put and Delete need exclusive access; reads may be concurrent.
// Changing a Set does not affect its copies.
type Set struct {
	user, operator []Compiled // in the order of precedence: the first that matches applies
}

// Compiled is a policy with its compiled pattern.
type Compiled struct {
	Policy
	pattern   *pattern.Pattern
	prefix    string // the pattern's
	footprint router.Footprint
	additive  bool
}

// Compile compiles the policy's pattern.
func (p Policy) Compile() (*Compiled, error) {
	compiled, err := pattern.Compile(p.Pattern)
	if err != nil {
		return nil, fmt.Errorf("policy %q: %w", p.Name, err)
	}
	return &Compiled{p, compiled, compiled.Prefix(), p.Footprint(), IsAdditive(p.Definition)}, nil
}

// Put adds a policy, or replaces the one of the same name in its list. The caller validates a new policy first.
// Put fails only if the pattern does not compile, and then changes nothing.
func (s *Set) Put(p Policy) (replaced bool, err error) {
	compiled, err := p.Compile()
	if err != nil {
		return false, err
	}
	return s.PutCompiled(compiled), nil
}

// PutCompiled is Put for a policy that is compiled already.
func (s *Set) PutCompiled(c *Compiled) (replaced bool) {
	replaced = s.Delete(c.Name, c.Operator)
	list := s.list(c.Operator)
	at, _ := slices.BinarySearchFunc(*list, *c, precedence)
	*list = slices.Insert(slices.Clip(*list), at, *c) // allocates, so copies of the Set are unaffected
	return replaced
}

// precedence orders policies by descending priority, and then by name (POL-01). Additive policies come last, so they displace no other.
func precedence(a, b Compiled) int {
	switch {
	case a.additive && !b.additive:
		return 1
	case b.additive && !a.additive:
		return -1
	}
	return cmp.Or(-cmp.Compare(a.Priority, b.Priority), cmp.Compare(a.Name, b.Name))
}

// Delete removes a policy and reports whether it existed.
func (s *Set) Delete(name string, operator bool) bool {
	list := s.list(operator)
	before := len(*list)
	*list = slices.DeleteFunc(slices.Clone(*list), func(e Compiled) bool { return e.Name == name })
	return len(*list) < before
}

// Policy returns a policy by its name.
func (s *Set) Policy(name string, operator bool) (Policy, bool) {
	for _, e := range *s.list(operator) {
		if e.Name == name {
			return e.Policy, true
		}
	}
	return Policy{}, false
}

// List returns the policies, or the operator policies, in the order of precedence.
func (s *Set) List(operator bool) []Policy {
	list := *s.list(operator)
	policies := make([]Policy, len(list))
	for i := range list {
		policies[i] = list[i].Policy
	}
	return policies
}

func (s *Set) list(operator bool) *[]Compiled {
	if operator {
		return &s.operator
	}
	return &s.user
}

// Applied names the policies that apply to an object.
type Applied struct {
	// Policy and OperatorPolicy are their names, empty if there is none.
	Policy, OperatorPolicy string
	// Definition is their merged definition, or nil. Read only.
	Definition amqp.Table
}

// Winners are the policy and the operator policy that apply to an object. Either may be nil. They are read only.
type Winners [2]*Policy

// ForQueue returns the policies that apply to a queue with the given arguments.
func (s *Set) ForQueue(name string, arguments *Settings) Winners {
	return s.winners(name, func(p *Policy) bool {
		return arguments.FilePieces == 0 && p.ApplyTo.queues(arguments.Type) &&
			(fits(p.Definition, arguments.Type) || p.CoversJMS && fitsJMS(p.Definition, arguments))
	})
}

// ForExchange returns the policies that apply to an exchange.
func (s *Set) ForExchange(name string) Winners {
	return s.winners(name, func(p *Policy) bool { return name != "" && p.ApplyTo.exchanges() })
}

func (s *Set) winners(name string, covers func(*Policy) bool) Winners {
	return Winners{first(s.user, name, covers), first(s.operator, name, covers)}
}

func (w Winners) merged() Applied {
	user, operator := w[0], w[1]
	switch {
	case user == nil && operator == nil:
		return Applied{}
	case operator == nil:
		return Applied{Policy: user.Name, Definition: user.Definition}
	case user == nil:
		return Applied{OperatorPolicy: operator.Name, Definition: operator.Definition}
	}
	return Applied{
		Policy: user.Name, OperatorPolicy: operator.Name,
		Definition: mergeDefinitions(user.Definition, operator.Definition),
	}
}

func first(list []Compiled, name string, covers func(*Policy) bool) *Policy {
	for i := range list {
		if e := &list[i]; strings.HasPrefix(name, e.prefix) && covers(&e.Policy) && e.pattern.Match(name) {
			return &e.Policy
		}
	}
	return nil
}

// mergeDefinitions takes the smaller of two numbers, and otherwise the operator's value (POL-03).
func mergeDefinitions(user, operator amqp.Table) amqp.Table {
	merged := maps.Clone(user)
	if merged == nil {
		merged = amqp.Table{}
	}
	for key, value := range operator {
		if granted, ok := user[key]; ok {
			value = mergeValues(key, granted, value)
		}
		merged[key] = value
	}
	return merged
}

func mergeValues(key string, user, operator any) any {
	a, ok := amqp.Int(user)
	b, both := amqp.Int(operator)
	if !ok || !both {
		return operator
	}
	lesser := min(a, b)
	switch key {
	case keyDeliveryLimit:
		lesser = leastLimit(a, b)
	case keyConsumerTimeout:
		lesser = leastTimeout(a, b)
	}
	if lesser == a {
		return user
	}
	return operator
}

// Overrun reports that a policy was not applied to a name because matching its pattern took too long.
type Overrun struct {
	Policy   string
	Operator bool
	Name     string
}

// Overruns returns each policy's latest overrun since the last call.
func (s *Set) Overruns() []Overrun {
	var found []Overrun
	for _, list := range [][]Compiled{s.user, s.operator} {
		for i := range list {
			if name, ok := list[i].pattern.Overrun(); ok {
				found = append(found, Overrun{Policy: list[i].Name, Operator: list[i].Operator, Name: name})
			}
		}
	}
	return found
}
