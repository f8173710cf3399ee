package router

import (
	"fmt"

	"github.com/millrace-mq/millrace/router/selector"
)

// A guard is a selector on a binding of an ordinary exchange: the filters of an AMQP 1.0 subscription (A1-SUB-08). The binding matches
// if the exchange's type says so and the guard is true.
//
// Matchers know nothing of guards. The target of a guarded binding leads back to its source and names the guard, so Scratch.take sets it
// aside in the branch that it has for exchanges anyway. Route tests the guards after the matcher has returned. So a message pays only
// for the guards of bindings that its key reaches, and other keys stay in the Cache.
type guard[Q comparable] struct {
	selector *selector.Selector
	target   [1]target[Q]
}

// guards are those of one exchange's bindings.
type guards[Q comparable] struct {
	list []guard[Q] // by binding.guard - 1
	ids  idPool
}

// guardBytes is the footprint of a guard without its selector.
const guardBytes = 48

// guardOf parses the guard of a binding from x. It returns nil if there is none.
func (x *exchange[Q]) guardOf(b *Binding) (*selector.Selector, error) {
	s, name, err := selector.FromArguments(b.Arguments)
	if err != nil {
		return nil, Refused{Filter: name, Text: fmt.Sprintf("invalid arg '%s' for binding from exchange '%s': %v", name, b.Source, err)}
	}
	kind := x.declared.RoutesAs()
	if s != nil && kind != MessageDeduplication && (x.chooses || kind == RecentHistory) {
		return nil, Refused{Text: fmt.Sprintf("a binding from exchange '%s' of type %s cannot have filters; "+
			"bind a fanout exchange to it and subscribe to that", b.Source, kind)}
	}
	return s, nil
}

// check refuses a binding that x cannot have.
func (x *exchange[Q]) check(b *Binding) error {
	if _, err := x.guardOf(b); err != nil {
		return err
	}
	return x.matcher.check(b)
}

// addGuard gives a new binding its guard, if it has one, and returns the guard's footprint.
func (b *binding[Q]) addGuard() int64 {
	x := b.source
	s, _ := x.guardOf(&b.declared) // check has accepted it
	if s == nil {
		return 0
	}
	if x.guards == nil {
		x.guards = new(guards[Q])
	}
	g := x.guards
	if b.guard = g.ids.take() + 1; int(b.guard) > len(g.list) {
		g.list = append(g.list, guard[Q]{})
	}
	g.list[b.guard-1] = guard[Q]{selector: s, target: [1]target[Q]{b.destination.self}}
	return guardBytes + s.Size()
}

// removeGuard reverses addGuard.
func (b *binding[Q]) removeGuard() int64 {
	if b.guard == 0 {
		return 0
	}
	g := b.source.guards
	size := guardBytes + g.list[b.guard-1].selector.Size()
	g.list[b.guard-1] = guard[Q]{}
	g.ids.give(b.guard - 1)
	if len(g.ids.free) == len(g.list) {
		b.source.guards = nil
	}
	return size
}

// target returns what a matcher offers for the binding.
func (b *binding[Q]) target() target[Q] {
	if b.guard == 0 {
		return b.destination.self
	}
	return target[Q]{id: b.destination.self.id, guard: b.guard, exchange: b.source}
}

// testGuards takes the targets whose guards are true, of those that the matcher of x has offered.
func (s *Scratch[Q]) testGuards(x *exchange[Q]) {
	s.dependOn(OnMessage)
	for _, number := range s.guarded {
		if s.err != nil {
			break // the router may have changed during a Pause
		}
		g := &x.guards.list[number-1]
		if s.satisfies(g.selector) {
			s.take(g.target[:])
		}
		s.work(1 + s.content.Work()/stepsPerNode)
	}
	s.guarded = s.guarded[:0]
}

// anyUnguarded reports whether one of the targets is still there and has no guard.
func (s *Scratch[Q]) anyUnguarded(targets []target[Q]) bool {
	for i := range targets {
		if t := &targets[i]; t.guard == 0 && s.marks[t.id] != s.visit+1 {
			return true
		}
	}
	return false
}

// passesGuard reports whether a binding has no guard or one that is true for m.
func (b *binding[Q]) passesGuard(m *Message) bool {
	if b.guard == 0 {
		return true
	}
	e := selector.Evaluator[selector.Message]{Message: m.content()}
	return e.Admits(b.source.guards.list[b.guard-1].selector)
}
