package filter

import (
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/router/selector"
)

// Kind is the kind of a source.
type Kind uint8

// The kinds of sources.
const (
	Queue Kind = iota
	Stream
	Subscription
)

// Set is the filters of one source.
type Set struct {
	// InForce has the filters that apply, as the client sent them.
	InForce wire.Map
	// Consumer has the arguments for the consumer of a queue or a stream. It is nil if there are none.
	Consumer amqp.Table
	// Binding has the arguments for the binding of a subscription. It is nil if there are none.
	Binding amqp.Table
	// BindingKey replaces the key of a subscription's address, if HasBindingKey.
	BindingKey    string
	HasBindingKey bool
}

// filterType is a filter that the broker knows.
type filterType uint8

const (
	unknown filterType = iota
	streamOffset
	streamValues
	streamUnfiltered
	properties
	applicationProperties
	sql
	jmsSelector
	noLocal
	bindingKey
	filterTypes
)

// The numeric descriptors that OfBinding uses too.
const (
	codeSQL      uint64 = 0x120
	codeNoLocal  uint64 = 0x468c_0000_0003
	codeSelector uint64 = 0x468c_0000_0004
)

var (
	byName = map[string]filterType{
		"rabbitmq:stream-offset-spec":                  streamOffset,
		"rabbitmq:stream-filter":                       streamValues,
		"rabbitmq:stream-match-unfiltered":             streamUnfiltered,
		"amqp:properties-filter":                       properties,
		"amqp:application-properties-filter":           applicationProperties,
		"amqp:sql-filter":                              sql,
		"apache.org:selector-filter:string":            jmsSelector,
		"apache.org:no-local-filter:list":              noLocal,
		"apache.org:legacy-amqp-direct-binding:string": bindingKey,
		"apache.org:legacy-amqp-topic-binding:string":  bindingKey,
	}
	byCode = map[uint64]filterType{
		0x173: properties, 0x174: applicationProperties, codeSQL: sql, codeSelector: jmsSelector, codeNoLocal: noLocal,
		0x468c_0000_0000: bindingKey, 0x468c_0000_0001: bindingKey,
	}
)

// Parse reads the filters of a source. origin is that of the messages which the client's container publishes, for no-local. Errors are
// of type *[wire.Error].
func Parse(filters wire.Map, kind Kind, origin string) (Set, error) {
	p := parser{kind: kind, origin: origin, arguments: amqp.Table{}}
	for _, entry := range filters {
		t, value := identify(entry)
		if !p.applies(t) {
			continue
		}
		if err := p.add(t, value); err != nil {
			name, _ := wire.Text(entry.Key)
			return Set{}, wire.Errorf(wire.InvalidField, "invalid filter %.64q: %v", name, err)
		}
		p.seen[t] = true
		p.set.InForce = append(p.set.InForce, entry)
	}
	switch {
	case len(p.arguments) == 0:
	case kind == Subscription:
		p.set.Binding = p.arguments
	default:
		p.set.Consumer = p.arguments
	}
	return p.set, nil
}

// OfBinding returns filters for which Parse gives a subscription the same binding arguments. Filters on properties come back as a SQL
// filter.
func OfBinding(arguments amqp.Table) (filters wire.Map) {
	add := func(name wire.Symbol, code uint64, value any) {
		filters = append(filters, wire.Entry{Key: name, Value: wire.Described{Descriptor: code, Value: value}})
	}
	if text, ok := arguments[selector.ArgumentJMS].(string); ok {
		add("jms-selector", codeSelector, text)
	}
	if text, ok := arguments[selector.ArgumentSQL].(string); ok {
		add("sql-filter", codeSQL, text)
	}
	if _, ok := arguments[selector.ArgumentNoLocal]; ok {
		add("no-local", codeNoLocal, wire.List{})
	}
	return filters
}

// identify returns the type and the value of a filter.
func identify(entry wire.Entry) (filterType, any) {
	described, ok := entry.Value.(wire.Described)
	if !ok {
		name, _ := wire.Text(entry.Key)
		if t := byName[name]; t <= streamUnfiltered { // A1-FILT-21
			return t, entry.Value
		}
		return unknown, nil
	}
	if code, ok := described.Descriptor.(uint64); ok {
		return byCode[code], described.Value
	}
	name, _ := wire.Text(described.Descriptor)
	return byName[name], described.Value
}

// parser is a Parse under way.
type parser struct {
	kind      Kind
	origin    string
	seen      [filterTypes]bool
	arguments amqp.Table
	set       Set
}

// applies reports whether a filter counts, given the kind of source and the filters before it.
func (p *parser) applies(t filterType) bool {
	if p.seen[t] && t != jmsSelector {
		return false
	}
	switch t {
	case streamOffset, streamValues, streamUnfiltered:
		return p.kind == Stream
	case noLocal, bindingKey:
		return p.kind == Subscription
	case properties, applicationProperties: // A1-FILT-24
		return !p.seen[sql]
	case sql:
		return !p.seen[properties] && !p.seen[applicationProperties]
	}
	return t != unknown
}

func (p *parser) add(t filterType, value any) error {
	switch t {
	case streamOffset:
		return p.addOffset(value)
	case streamValues:
		return p.addStreamValues(value)
	case streamUnfiltered:
		if _, ok := value.(bool); !ok {
			return wrongType("a boolean", value)
		}
		p.arguments["x-stream-match-unfiltered"] = value
		return nil
	case properties, applicationProperties:
		return p.addProperties(t, value)
	case noLocal:
		p.arguments[selector.ArgumentNoLocal] = p.origin
		return nil
	}
	text, err := textOf(value)
	switch {
	case err != nil:
		return err
	case t == jmsSelector:
		return p.addExpression(selector.ArgumentJMS, selector.ParseJMS, text)
	case t == sql:
		return p.addExpression(selector.ArgumentSQL, selector.ParseSQL, text)
	case len(text) > math.MaxUint8:
		return fmt.Errorf("the binding key has %d bytes; the limit is %d", len(text), math.MaxUint8)
	}
	p.set.BindingKey, p.set.HasBindingKey = text, true
	return nil
}

// addExpression checks an expression and joins it to an earlier one of its dialect.
func (p *parser) addExpression(argument string, parse func(string) (*selector.Selector, error), text string) error {
	s, err := parse(text)
	if s == nil { // invalid or blank
		return err
	}
	if earlier, ok := p.arguments[argument].(string); ok {
		text = "(" + earlier + ") AND (" + text + ")"
		if _, err := parse(text); err != nil {
			return fmt.Errorf("together with the filters before it: %w", err)
		}
	}
	p.arguments[argument] = text
	return nil
}

// addOffset reads where a consumer of a stream begins (A1-FILT-01).
func (p *parser) addOffset(value any) error {
	name := "x-stream-offset"
	switch v := value.(type) {
	case wire.Timestamp:
		name, value = policy.OffsetTimeArgument, int64(v)
	case uint64:
		value = int64(min(v, math.MaxInt64))
	case string, wire.Symbol:
		text, _ := wire.Text(v)
		if _, ok := policy.ParseLogPlace(text); !ok && text != "last" && text != "next" {
			return errOffset
		}
		value = text
	default:
		n, ok := amqp.Int(v)
		if !ok || n < 0 {
			return errOffset
		}
		value = n
	}
	p.arguments[name] = value
	return nil
}

var errOffset = errors.New(`expected "first", "last", "next", an age such as "10m", an offset from 0, or a timestamp`)

// addStreamValues reads the values of x-stream-filter-value that a consumer wants (A1-FILT-02).
func (p *parser) addStreamValues(value any) error {
	items := []any{value}
	switch v := value.(type) {
	case wire.List:
		items = v
	case wire.Array:
		items = v
	}
	values := make([]any, len(items))
	for i, item := range items {
		text, ok := wire.Text(item)
		if !ok {
			return wrongType("a string or a list of strings", item)
		}
		values[i] = text
	}
	p.arguments["x-stream-filter"] = values
	return nil
}

// textOf returns a string or a symbol. It must be valid UTF-8, because definitions and the API show it in JSON.
func textOf(value any) (string, error) {
	text, ok := wire.Text(value)
	if !ok {
		return "", wrongType("a string", value)
	}
	if !utf8.ValidString(text) {
		return "", errors.New("a string is not valid UTF-8")
	}
	return text, nil
}

func wrongType(want string, got any) error {
	return fmt.Errorf("expected %s, got %s", want, wire.Encode(got).Kind())
}
