package selector

import "strings"

const (
	nodeCost     = 16 // steps for each operator and operand
	bytesPerStep = 16 // in vectorized searches and comparisons
	maxBodyMemo  = 64 // fields of the body that are remembered from one selector to the next
)

// Evaluator evaluates selectors on one message. It remembers the fields that it has read from the body, so that many selectors scan
// the body for a field only once. It is generic so that the message can stay on the stack.
type Evaluator[M Message] struct {
	Message M
	// Normalize, unless it is nil, gives each text of the message the form in which it is compared.
	Normalize func(string) string

	left       int // steps that the current evaluation may still take
	free       int // steps that it was charged for fields that an earlier evaluation had read
	evaluation int // counts the calls of Matches
	memo       []bodyField

	// The header that was last compared with a literal. The bindings of an exchange mostly test the same one.
	header      string
	headerValue Value
}

// bodyField is a field that was read from the body.
type bodyField struct {
	pathKey   string
	value     Value
	work      int
	chargedTo int // the last evaluation that paid for it
}

// Reset makes e ready for another message.
func (e *Evaluator[M]) Reset(m M) {
	e.Message, e.header, e.headerValue = m, "", Value{}
	e.forget()
}

func (e *Evaluator[M]) forget() {
	clear(e.memo)
	e.memo = e.memo[:0]
}

// Matches reports whether s is true for the message. Earlier calls have no effect on the result.
func (e *Evaluator[M]) Matches(s *Selector) bool {
	if s == nil || !s.root.comparesHeader() || e.Normalize != nil {
		return e.evaluate(s).isTrue()
	}
	name, literal := s.root.args[0].field.header, &s.root.args[1].value
	e.left, e.free = MaxWork-nodeCost-len(literal.text)/bytesPerStep, 0
	if name != e.header {
		var work int
		e.headerValue, work = e.Message.Header(name)
		e.header, e.left = name, e.left-work
	}
	return equal(e.headerValue, *literal)
}

// comparesHeader reports whether n has the form header = literal.
func (n *node) comparesHeader() bool {
	if n.op != opEqual || n.args[0].op != opField || n.args[1].op != opLiteral {
		return false
	}
	f := n.args[0].field
	return f.header != "" && f.path == nil && f.property == noProperty && !f.application
}

// GaveUp reports whether the last call of Matches returned false because it reached [MaxWork].
func (e *Evaluator[M]) GaveUp() bool { return e.left < 0 }

// Admits is Matches for a caller that must not lose a message: one that is too costly to test passes.
func (e *Evaluator[M]) Admits(s *Selector) bool { return e.Matches(s) || e.GaveUp() }

// Work returns the steps that the last call of Matches took. A step takes about a nanosecond.
func (e *Evaluator[M]) Work() int { return MaxWork - e.left - e.free }

func (e *Evaluator[M]) evaluate(s *Selector) Value {
	e.left, e.free = MaxWork, 0
	if s == nil {
		return Bool(true)
	}
	if e.evaluation++; len(e.memo) > maxBodyMemo {
		e.forget()
	}
	if v := e.condition(s.root); e.left >= 0 {
		return v
	}
	return Value{}
}

// condition returns TRUE, FALSE or NULL.
func (e *Evaluator[M]) condition(n *node) Value {
	v := e.value(n)
	if v.IsNull() {
		return v
	}
	return Bool(v.isTrue())
}

func (e *Evaluator[M]) value(n *node) Value {
	if e.left -= nodeCost; e.left < 0 {
		return Value{}
	}
	switch n.op {
	case opLiteral:
		return n.value
	case opField:
		v := e.field(n.field)
		if v.kind == kindBinary && n.field.binaryIsText {
			v.kind = kindString
		}
		if e.Normalize != nil && v.kind == kindString {
			v.text = e.Normalize(v.text)
		}
		return v
	case opAnd, opOr:
		return e.junction(n.args, n.op == opOr)
	}
	first := e.value(n.args[0])
	switch {
	case n.op == opIsNull:
		return Bool(first.IsNull())
	case n.op == opExists:
		return Bool(!first.IsNull() || first.bits != 0)
	case first.IsNull():
		return first
	}
	switch n.op {
	case opNot:
		return Bool(!first.isTrue())
	case opIn:
		return Bool(e.in(first, n.args[1:]))
	case opLike:
		ok, work := n.pattern.match(first.bytes(), e.left)
		e.left -= work
		return Bool(ok && first.kind == kindString)
	case opBetween, opNotBetween:
		return between(n.op, first, e.value(n.args[1]), e.value(n.args[2]))
	}
	second := e.value(n.args[1])
	if n.op < opEqual {
		return calculate(n.op, first, second)
	}
	e.left -= min(len(first.text), len(second.text)) / bytesPerStep
	if n.ordersText && first.kind == kindString && second.kind == kindString {
		first, second = Int(int64(strings.Compare(first.text, second.text))), Int(0)
	}
	return compare(n.op, first, second)
}

// junction evaluates AND, which a false operand decides, or OR, which a true one decides.
func (e *Evaluator[M]) junction(operands []*node, decisive bool) Value {
	result := Bool(!decisive)
	for _, operand := range operands {
		if v := e.condition(operand); v.IsNull() {
			result = v
		} else if v.isTrue() == decisive {
			return v
		}
	}
	return result
}

func (e *Evaluator[M]) in(v Value, list []*node) bool {
	for _, n := range list {
		item := e.value(n)
		if e.left -= min(len(v.text), len(item.text)) / bytesPerStep; equal(v, item) {
			return true
		}
	}
	return false
}

func between(op operator, v, low, high Value) Value {
	switch {
	case low.IsNull() || high.IsNull():
		return Value{}
	case op == opNotBetween:
		return Bool(compare(opLess, v, low).isTrue() || compare(opGreater, v, high).isTrue())
	}
	return Bool(compare(opGreaterOrEqual, v, low).isTrue() && compare(opLessOrEqual, v, high).isTrue())
}

func (e *Evaluator[M]) field(f *field) Value {
	if f.path != nil {
		return e.bodyField(f)
	}
	if f.variable != nil {
		return f.variable()
	}
	if f.header != "" || f.property == noProperty {
		var v Value
		var work int
		if f.application {
			v, work = e.Message.ApplicationProperty(f.header)
		} else {
			v, work = e.Message.Header(f.header)
		}
		if e.left -= work; !v.IsNull() || f.property == noProperty {
			return v
		}
	}
	return e.property(f.property)
}

var persistent, nonPersistent = String([]byte("PERSISTENT")), String([]byte("NON_PERSISTENT"))

func (e *Evaluator[M]) property(p Property) Value {
	switch p {
	case jmsPriority:
		if v := e.property(Priority); !v.IsNull() {
			return v
		}
		return Int(4)
	case jmsDeliveryMode:
		if equal(e.property(DeliveryMode), Int(2)) {
			return persistent
		}
		return nonPersistent
	case jmsMessageIDText:
		v := shownID(e.property(JMSMessageID))
		e.left -= len(v.text) / bytesPerStep
		return v
	}
	v, work := e.Message.Property(p)
	e.left -= work
	return v
}

// bodyField charges each evaluation once for a field, whether or not it is remembered. Otherwise the result could depend on which
// selectors were evaluated before.
func (e *Evaluator[M]) bodyField(f *field) Value {
	for i := range e.memo {
		if m := &e.memo[i]; m.pathKey == f.pathKey {
			if m.chargedTo != e.evaluation {
				m.chargedTo, e.left, e.free = e.evaluation, e.left-m.work, e.free+m.work
			}
			return m.value
		}
	}
	v, work := lookupJSON(e.Message.Body(), f.path)
	e.left -= work
	e.memo = append(e.memo, bodyField{pathKey: f.pathKey, value: v, work: work, chargedTo: e.evaluation})
	return v
}
