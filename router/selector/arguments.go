package selector

import "errors"

// The arguments of consumers and bindings that hold the filters of an AMQP 1.0 link. All are strings.
const (
	ArgumentJMS     = "x-amqp1-selector"   // for [ParseJMS]
	ArgumentSQL     = "x-amqp1-sql-filter" // for [ParseSQL]
	ArgumentNoLocal = "x-amqp1-no-local"   // the [Origin] whose messages do not match
)

// IsArgument reports whether name is one of the arguments above.
func IsArgument(name string) bool {
	return name == ArgumentJMS || name == ArgumentSQL || name == ArgumentNoLocal
}

// FromArguments returns a selector that is true if all filters among the arguments are, or nil if there are none. With an error it
// returns the name of the invalid argument.
func FromArguments(arguments map[string]any) (all *Selector, invalid string, err error) {
	for _, a := range [...]struct {
		name  string
		parse func(string) (*Selector, error)
	}{{ArgumentNoLocal, notFrom}, {ArgumentJMS, ParseJMS}, {ArgumentSQL, ParseSQL}} {
		value, present := arguments[a.name]
		if !present {
			continue
		}
		text, ok := value.(string)
		if !ok {
			return nil, a.name, errors.New("expected a string")
		}
		s, err := a.parse(text)
		if err != nil {
			return nil, a.name, err
		}
		all = And(all, s)
	}
	return all, "", nil
}

// notFrom returns a selector for the messages that have another origin, or none.
func notFrom(origin string) (*Selector, error) {
	f := &node{op: opField, field: &field{property: Origin}}
	root := apply(opOr, apply(opIsNull, f), apply(opNotEqual, f, literal(String([]byte(origin)))))
	return &Selector{text: "no-local", root: root}, nil
}

// And returns a selector that is true if a and b are. Either may be nil.
func And(a, b *Selector) *Selector {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return &Selector{text: "(" + a.text + ") AND (" + b.text + ")", root: apply(opAnd, a.root, b.root)}
}
