package router

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/router/selector"
)

// SelectorArgument is the binding argument that holds the selector for an exchange of type [Selector].
const SelectorArgument = "x-selector"

// argJMSSelector is the binding argument in which rabbitmq-jms-client sends its compiled selector.
const argJMSSelector = "rjms_erlang_selector"

// stepsPerNode converts the steps of a selector to the unit of Scratch.work.
const stepsPerNode = 12

// selectorMatcher is x-selector and x-jms-topic: a binding matches if its selector does, whatever its key.
type selectorMatcher[Q comparable] struct {
	bucket[Q]
	kind      string
	selectors []*selector.Selector // selectors[i] belongs to bindings[i]
	bytes     int64                // of the selectors
}

// selectorOf parses the selector of a binding whose source routes as kind. It returns nil for a binding that takes every message.
func selectorOf(kind string, b *Binding) (*selector.Selector, error) {
	name, parse := SelectorArgument, selector.Parse
	if kind == JMSTopic {
		name, parse = argJMSSelector, selector.ParseErlang
	}
	refuse := func(format string, args ...any) error {
		return Refused{Filter: name, Text: fmt.Sprintf("invalid arg '%s' for binding from exchange '%s': %s", name, b.Source, fmt.Sprintf(format, args...))}
	}
	value, present := b.Arguments[name]
	if !present && kind == JMSTopic {
		return nil, refuse("it is required; for a selector in SQL use an exchange of type %s", Selector)
	}
	if !present {
		for _, other := range slices.Sorted(maps.Keys(b.Arguments)) {
			if strings.Contains(strings.ToLower(other), "select") && !selector.IsArgument(other) { // a misspelling must not deliver everything
				return nil, refuse("it is missing; rename the argument %q", other)
			}
		}
		return nil, nil
	}
	text, ok := value.(string)
	if !ok {
		return nil, refuse("expected a string, got %s", TypeName(value))
	}
	s, err := parse(text)
	if err != nil {
		return nil, refuse("%v", err)
	}
	return s, nil
}

// IgnoresSelector reports whether a binding from e has a [SelectorArgument] that would have no effect.
func (e *Exchange) IgnoresSelector(b *Binding) bool {
	if _, ok := b.Arguments[SelectorArgument]; !ok {
		return false
	}
	kind := routesAs(e.Type, e.Arguments)
	mode, _ := b.Arguments[argMatch].(string)
	return kind != Selector && (kind != Headers || !strings.HasSuffix(mode, "-with-x"))
}

func (m *selectorMatcher[Q]) check(b *Binding) error {
	_, err := selectorOf(m.kind, b)
	return err
}

func (m *selectorMatcher[Q]) add(b *binding[Q]) {
	s, _ := selectorOf(m.kind, &b.declared) // check has accepted it
	m.bucket.add(b)
	m.selectors = append(m.selectors, s)
	m.bytes += s.Size()
}

func (m *selectorMatcher[Q]) remove(b *binding[Q]) {
	position, last := b.bucketPos, len(m.selectors)-1
	m.bytes -= m.selectors[position].Size()
	m.selectors[position] = m.selectors[last] // as the bucket moves the binding
	m.selectors = shrunk(slices.Delete(m.selectors, last, last+1))
	m.bucket.remove(b)
}

// match leaves the positions of the matching bindings in s.found, ascending.
func (m *selectorMatcher[Q]) match(s *Scratch[Q]) {
	s.dependOn(OnMessage)
	s.found = s.found[:0]
	for i, condition := range m.selectors {
		if s.satisfies(condition) {
			s.found = append(s.found, i)
			s.take(m.targets[i : i+1])
		}
		s.work(1 + s.content.Work()/stepsPerNode)
		if s.err != nil {
			return
		}
	}
}

// satisfies reports whether a selector is true for the message at work, or too costly to test.
func (s *Scratch[Q]) satisfies(condition *selector.Selector) bool {
	if s.content.Message == nil {
		s.content.Message = s.message.content()
	}
	return s.content.Admits(condition)
}

func (m *Message) content() selector.Message {
	if m.Content == nil {
		return noContent{}
	}
	return m.Content()
}

// noContent is a message in which every field is NULL.
type noContent struct{}

func (noContent) Header(string) (selector.Value, int)              { return selector.Value{}, 0 }
func (noContent) Property(selector.Property) (selector.Value, int) { return selector.Value{}, 0 }
func (noContent) ApplicationProperty(string) (selector.Value, int) { return selector.Value{}, 0 }
func (noContent) Body() []byte                                     { return nil }
