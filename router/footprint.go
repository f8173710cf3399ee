package router

import (
	"strings"

	"github.com/millrace-mq/millrace/router/selector"
)

// Footprint is an estimate of the memory that objects need, in bytes. It depends only on their values, so it is the same after a restart.
type Footprint struct {
	Heap int64 // for the objects and their places in the router
	Data int64 // for their names, keys and arguments when encoded
}

// Plus returns the sum of two footprints.
func (f Footprint) Plus(g Footprint) Footprint { return Footprint{f.Heap + g.Heap, f.Data + g.Data} }

// Minus returns the difference of two footprints.
func (f Footprint) Minus(g Footprint) Footprint { return Footprint{f.Heap - g.Heap, f.Data - g.Data} }

// Measured sizes on a 64-bit machine, with the average unused space of maps and slices.
const (
	exchangeBytes  = 850
	bindingBytes   = 456
	conditionBytes = 150 // an argument of a binding in the index of a headers exchange
	nodeBytes      = 115 // of a topic trie
	wordBytes      = 70  // of a topic trie, without the word's text

	tableBytes      = 48
	smallTableBytes = 288 // the slots of a table with up to smallTable fields
	smallTable      = 8
	fieldBytes      = 56 // a slot of a larger table
	valueBytes      = 24 // a value in an interface, without its contents
)

// Footprint returns the footprint of all exchanges and bindings, including bindings that are left to Sweep. Queues are the owner's.
func (r *Router[Q]) Footprint() Footprint { return r.footprint }

// Footprint returns what the exchange adds to [Router.Footprint].
func (e *Exchange) Footprint() Footprint {
	name := int64(len(e.Name))
	return Footprint{exchangeBytes + name, name}.Plus(TableFootprint(e.Arguments))
}

// BindFootprint returns the most that Bind would add to [Router.Footprint]. It adds less if a topic key shares words with other keys.
func (r *Router[Q]) BindFootprint(b *Binding) Footprint {
	var kind string
	if x, ok := r.exchanges[b.Source]; ok {
		kind = routesAs(x.declared.Type, x.declared.Arguments)
	}
	f := b.footprint(kind, TableFootprint(b.Arguments))
	if s, _, _ := selector.FromArguments(b.Arguments); s != nil {
		f.Heap += guardBytes + s.Size()
	}
	switch kind {
	case Topic:
		f.Heap += int64(strings.Count(b.Key, ".")+1)*(nodeBytes+wordBytes) + int64(len(b.Key))
	case Selector, JMSTopic:
		s, _ := selectorOf(kind, b) // Bind refuses an invalid one
		f.Heap += s.Size()
	}
	return f
}

// footprint leaves out what matcherBytes counts. kind is the type that the source routes as, and arguments is the footprint of b's.
func (b *Binding) footprint(kind string, arguments Footprint) Footprint {
	f := arguments
	f.Heap += bindingBytes + int64(len(b.Destination)+len(b.Key)) + f.Data // the arguments are kept in canonical form too
	f.Data += int64(len(b.Source) + len(b.Destination) + len(b.Key))
	if kind == Headers {
		f.Heap += conditionBytes * int64(len(b.Arguments))
	}
	return f
}

// match adds a binding to its source's matcher unless it is suspended, and to the footprint.
func (r *Router[Q]) match(b *binding[Q], arguments Footprint) {
	before := matcherBytes[Q](b.source.matcher)
	if !b.declared.Suspended {
		r.footprint.Heap += b.addGuard()
		b.source.matcher.add(b)
	}
	r.footprint = r.footprint.Plus(b.footprint(arguments))
	r.footprint.Heap += matcherBytes[Q](b.source.matcher) - before
}

// unmatch reverses match.
func (r *Router[Q]) unmatch(b *binding[Q]) {
	before := matcherBytes[Q](b.source.matcher)
	if !b.declared.Suspended {
		b.source.matcher.remove(b)
		r.footprint.Heap -= b.removeGuard()
	}
	r.footprint = r.footprint.Minus(b.footprint(TableFootprint(b.declared.Arguments)))
	r.footprint.Heap += matcherBytes[Q](b.source.matcher) - before
}

func (b *binding[Q]) footprint(arguments Footprint) Footprint {
	return b.declared.footprint(routesAs(b.source.declared.Type, b.source.declared.Arguments), arguments)
}

// matcherBytes returns the size of a matcher's topic trie or selectors, or 0 if it has neither.
func matcherBytes[Q comparable](m matcher[Q]) int64 {
	switch m := m.(type) {
	case *delayedMatcher[Q]:
		return matcherBytes[Q](m.matcher)
	case *topicMatcher[Q]:
		return m.bytes
	case *selectorMatcher[Q]:
		return m.bytes
	}
	return 0
}

// TableFootprint returns the footprint of a table of arguments. Many small nested tables take fifty times their encoded size.
func TableFootprint(table map[string]any) Footprint {
	if len(table) == 0 {
		return Footprint{}
	}
	f := Footprint{Heap: tableBytes + smallTableBytes}
	if len(table) > smallTable {
		f.Heap = tableBytes + fieldBytes*int64(len(table))
	}
	for key, value := range table {
		f = f.Plus(Footprint{int64(len(key)), 1 + int64(len(key))}).Plus(valueFootprint(value))
	}
	return f
}

// valueFootprint gives all numbers one size, because their width may change when they are stored.
func valueFootprint(v any) Footprint {
	const header = 5 // an encoded value's type and length
	f := Footprint{valueBytes, header}
	switch v := normal(v).(type) {
	case string:
		return f.Plus(Footprint{int64(len(v)), int64(len(v))})
	case []byte:
		return f.Plus(Footprint{int64(len(v)), int64(len(v))})
	case map[string]any:
		return f.Plus(Footprint{Heap: valueBytes}).Plus(TableFootprint(v))
	case []any:
		for _, element := range v {
			f = f.Plus(Footprint{Heap: 16}).Plus(valueFootprint(element))
		}
		return f
	}
	return Footprint{8, header}
}
