package protocoltest_test

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/filter"
)

// named returns a filter whose key is its descriptor.
func named(descriptor wire.Symbol, value any) wire.Entry {
	return wire.Entry{Key: descriptor, Value: wire.Described{Descriptor: descriptor, Value: value}}
}

func coded(key wire.Symbol, code uint64, value any) wire.Entry {
	return wire.Entry{Key: key, Value: wire.Described{Descriptor: code, Value: value}}
}

func offset(value any) wire.Entry       { return named("rabbitmq:stream-offset-spec", value) }
func streamValues(value any) wire.Entry { return named("rabbitmq:stream-filter", value) }
func unfiltered(value any) wire.Entry   { return named("rabbitmq:stream-match-unfiltered", value) }
func sql(text any) wire.Entry           { return coded("sql-filter", 0x120, text) }
func jms(text any) wire.Entry           { return coded("jms-selector", 0x468c_0000_0004, text) }
func noLocal() wire.Entry               { return coded("no-local", 0x468c_0000_0003, "NoLocalFilter{}") }

func bindingKey(key any) wire.Entry { return named("apache.org:legacy-amqp-topic-binding:string", key) }

func properties(pairs ...any) wire.Entry {
	return named("amqp:properties-filter", amqp1test.Symbols(pairs...))
}

func application(pairs ...any) wire.Entry {
	return named("amqp:application-properties-filter", amqp1test.Strings(pairs...))
}

func TestParseFilters(t *testing.T) {
	const selectorArgument, sqlArgument = "x-amqp1-selector", "x-amqp1-sql-filter"
	for name, c := range map[string]struct {
		kind             filter.Kind
		applied, ignored wire.Map
		want             amqp.Table
	}{
		"unknown": {filter.Stream, nil, wire.Map{named("what", 1), coded("x", 7, 1), {Key: wire.Symbol("amqp:sql-filter"), Value: "a"}}, nil},
		"blank":   {filter.Queue, wire.Map{jms(" "), sql("")}, nil, nil},
		"not for queues": {
			filter.Queue,
			wire.Map{jms("a")},
			wire.Map{offset("x"), streamValues("a"), unfiltered(true), noLocal(), bindingKey("k")},
			amqp.Table{selectorArgument: "a"},
		},
		"stream": {
			filter.Stream,
			wire.Map{offset(uint64(math.MaxUint64)), streamValues(wire.Array{"a", "b"}), unfiltered(true)},
			wire.Map{offset("first")},
			amqp.Table{"x-stream-offset": int64(math.MaxInt64), "x-stream-filter": []any{"a", "b"}, "x-stream-match-unfiltered": true},
		},
		"undescribed": {
			filter.Stream, wire.Map{{Key: wire.Symbol("rabbitmq:stream-offset-spec"), Value: "1h"}}, nil, amqp.Table{"x-stream-offset": "1h"},
		},
		"two selectors": {
			filter.Queue,
			wire.Map{jms("a OR b"), named("apache.org:selector-filter:string", "c")},
			nil,
			amqp.Table{selectorArgument: "(a OR b) AND (c)"},
		},
		"SQL first": {filter.Queue, wire.Map{sql("a")}, wire.Map{properties("to", "x"), application("b", true)}, amqp.Table{sqlArgument: "a"}},
		"SQL last": {
			filter.Queue,
			wire.Map{application("b", true, "a", nil), properties("to", "x")},
			wire.Map{sql("a"), properties("subject", "y")},
			amqp.Table{sqlArgument: "p.to = 'x' AND EXISTS([a]) AND [b] = true"},
		},
		"subscription": {
			filter.Subscription,
			wire.Map{jms("a"), noLocal(), properties("to", "x"), application("a", nil, "b", true)},
			wire.Map{offset("first")},
			amqp.Table{selectorArgument: "a", "x-amqp1-no-local": "me", sqlArgument: "p.to = 'x' AND EXISTS([a]) AND [b] = true"},
		},
	} {
		set, err := filter.Parse(append(c.applied, c.ignored...), c.kind, "me")
		want := filter.Set{InForce: c.applied, Consumer: c.want}
		if c.kind == filter.Subscription {
			want.Consumer, want.Binding = nil, c.want
		}
		if err != nil || !reflect.DeepEqual(set, want) {
			t.Errorf("%s: got %+v (%v), want %+v", name, set, err, want)
		}
		if again, err := filter.Parse(filter.OfBinding(set.Binding), c.kind, "me"); err != nil || !reflect.DeepEqual(again.Binding, set.Binding) {
			t.Errorf("%s: the filters of the binding give %v (%v)", name, again.Binding, err)
		}
	}
}

// The most entries must not exceed the limit on the tokens of a SQL filter.
func TestLargestPropertyFilters(t *testing.T) {
	var fields, pairs []any
	for i := range 16 {
		fields, pairs = append(fields, "subject", "&p:x"), append(pairs, fmt.Sprint("k", i), "&s:x")
	}
	if _, err := filter.Parse(wire.Map{properties(fields...), application(pairs...)}, filter.Queue, ""); err != nil {
		t.Error(err)
	}
	if _, err := filter.Parse(wire.Map{application(append(pairs, "more", nil)...)}, filter.Queue, ""); err == nil {
		t.Error("17 entries were accepted")
	}
}

func TestParseRefusesInvalidFilters(t *testing.T) {
	for _, c := range []struct {
		filter wire.Entry
		want   string
	}{
		{jms("a != 1"), `invalid filter "jms-selector": at position 3: write <> instead of !=`},
		{jms(int32(1)), "expected a string, got int"},
		{jms("a = '\xff'"), "not valid UTF-8"},
		{sql("a BETWEEN 1 AND 2"), "at position 3: a SQL filter has no BETWEEN"},
		{offset("yesterday"), `expected "first", "last", "next"`},
		{offset(int64(-1)), "an offset from 0"},
		{offset(nil), "or a timestamp"},
		{streamValues(wire.List{"a", true}), "a list of strings, got boolean"},
		{unfiltered("yes"), "expected a boolean"},
		{properties(), "expected 1 to 16 entries"},
		{properties("colour", "red"), `"colour": unknown property`},
		{properties("creation-time", "now"), "expected a timestamp, got string"},
		{properties("subject", "&x"), `write "&p:" for a prefix`},
		{application("a", wire.List{}), "expected a simple value, got list"},
		{application("a", strings.Repeat("x", 5000)), "must fit in 4096 characters"},
		{named("amqp:properties-filter", "x"), "expected a map"},
		{bindingKey(strings.Repeat("k", 256)), "the limit is 255"},
	} {
		kind := filter.Stream
		if strings.Contains(fmt.Sprint(c.filter.Key), "binding") {
			kind = filter.Subscription
		}
		_, err := filter.Parse(wire.Map{c.filter}, kind, "")
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Condition != wire.InvalidField || !strings.Contains(e.Description, c.want) {
			t.Errorf("%.80v: got %v, want %s", c.filter, err, c.want)
		}
	}
}
