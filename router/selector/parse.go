package selector

import (
	"cmp"
	"fmt"
	"strings"
)

// Parse parses a selector. It returns nil for a blank text. Errors are of type *[Error].
func Parse(text string) (*Selector, error) { return parse(text, dialectNative) }

// ParseJMS is Parse for the selector of an AMQP 1.0 link. It sees messages as a consumer of that protocol does, and a name without a
// prefix is only an application property or a field of JMS: a JMS program may call its own properties type or priority.
func ParseJMS(text string) (*Selector, error) { return parse(text, dialectJMS) }

// dialect is a variant of the language.
type dialect uint8

const (
	dialectNative dialect = iota
	dialectJMS
	dialectSQL
)

func parse(text string, d dialect) (*Selector, error) { return parseWith(text, d, Variables{}) }

func parseWith(text string, d dialect, v Variables) (*Selector, error) {
	if len(text) > MaxLength && d != dialectSQL {
		return nil, errorAt(text, MaxLength, "the selector has %d bytes; the limit is %d", len(text), MaxLength)
	}
	p := parser{scanner: scanner{text: text, dialect: d}, variables: v}
	p.next()
	if p.tok.kind == tokenEnd && p.err == nil {
		return nil, nil
	}
	root := p.typed(kindBool, p.or)
	if p.tok.kind != tokenEnd {
		p.expected("AND, OR or the end of the selector")
	}
	if p.err != nil {
		return nil, p.err
	}
	return &Selector{text: text, root: root}, nil
}

// parser has one method for each level of precedence, from or down to operand. They never return nil, even after an error.
type parser struct {
	scanner
	depth     int
	variables Variables
}

var (
	comparisons = map[string]operator{
		"=": opEqual, "<>": opNotEqual, "<": opLess, "<=": opLessOrEqual, ">": opGreater, ">=": opGreaterOrEqual,
	}
	sums     = map[string]operator{"+": opAdd, "-": opSubtract}
	products = map[string]operator{"*": opMultiply, "/": opDivide, "%": opRemainder}
)

func (p *parser) accept(symbol string) bool {
	ok := p.tok.symbol == symbol
	if ok {
		p.next()
	}
	return ok
}

func (p *parser) expect(symbol string) {
	if !p.accept(symbol) {
		p.expected(symbol)
	}
}

func (p *parser) expected(what string) {
	found := "the end"
	if p.tok.kind != tokenEnd {
		found = excerpt(p.text[p.tok.from:p.tok.to])
	}
	p.fail(p.tok.from, "expected %s, found %s", what, found)
}

// require fails unless n, which starts at offset, can be of kind k.
func (p *parser) require(k kind, n *node, offset int) {
	switch {
	case n.mayBe(k):
	case k == kindBool:
		p.fail(offset, "expected a condition such as color = 'red'")
	case k == kindString:
		p.fail(offset, "IN and LIKE work only on strings")
	default:
		p.fail(offset, "expected a number; compare strings and booleans with = or <>")
	}
}

// typed parses an expression that must be able to have kind k.
func (p *parser) typed(k kind, parse func() *node) *node {
	from := p.tok.from
	n := parse()
	p.require(k, n, from)
	return n
}

// nested skips the current token and parses what it encloses or applies to.
func (p *parser) nested(parse func() *node) *node {
	if p.depth++; p.depth > MaxDepth {
		p.fail(p.tok.from, "the selector is nested more than %d levels deep", MaxDepth)
	}
	p.next()
	n := parse()
	p.depth--
	return n
}

func (p *parser) or() *node  { return p.junction("OR", opOr, p.and) }
func (p *parser) and() *node { return p.junction("AND", opAnd, p.not) }

func (p *parser) junction(keyword string, op operator, operand func() *node) *node {
	from := p.tok.from
	first := operand()
	if p.tok.symbol != keyword {
		return first
	}
	p.require(kindBool, first, from)
	n := apply(op, first)
	for p.accept(keyword) {
		n.args = append(n.args, p.typed(kindBool, operand))
	}
	return n
}

func (p *parser) not() *node {
	if p.tok.symbol != "NOT" {
		return p.predicate()
	}
	return apply(opNot, p.nested(func() *node { return p.typed(kindBool, p.not) }))
}

func (p *parser) predicate() *node {
	from := p.tok.from
	left := p.sum()
	if op, ok := comparisons[p.tok.symbol]; ok {
		p.next()
		if op == opEqual || op == opNotEqual {
			right := p.sum()
			return apply(op, comparedWith(right, left), comparedWith(left, right))
		}
		if p.dialect == dialectSQL {
			return p.sqlOrder(op, left, from)
		}
		p.require(kindInt, left, from)
		return apply(op, left, p.typed(kindInt, p.sum))
	}
	is := p.accept("IS")
	negated := p.accept("NOT")
	n := left
	switch {
	case is:
		p.expect("NULL")
		if p.dialect == dialectSQL && left.op != opField {
			p.fail(from, "IS NULL works only on names")
		}
		n = apply(opIsNull, left)
	case p.tok.kind == tokenName && strings.EqualFold(p.text[p.tok.from:p.tok.to], "BETWEEN"):
		p.fail(p.tok.from, "a SQL filter has no BETWEEN; write n >= 1 AND n <= 5")
	case p.dialect == dialectSQL && p.accept("IN"):
		n = p.sqlIn(left)
	case p.accept("BETWEEN"):
		p.require(kindInt, left, from)
		return p.between(left, negated)
	case p.accept("IN"):
		p.require(kindString, left, from)
		n = p.in(left)
	case p.accept("LIKE"):
		p.require(kindString, left, from)
		n = p.like(left)
	case negated:
		p.expected("BETWEEN, IN or LIKE")
	}
	if negated {
		return apply(opNot, n)
	}
	return n
}

// comparedWith returns n, adapted to the expression that it is compared with.
func comparedWith(other, n *node) *node {
	if other.op != opField || n.value.kind != kindString {
		return n
	}
	if p := other.field.property; p != JMSMessageID && p != JMSCorrelationID {
		return n
	}
	return literal(String([]byte(storedID(string(n.value.text)))))
}

func (p *parser) between(left *node, negated bool) *node {
	low := p.typed(kindInt, p.sum)
	p.expect("AND")
	high := p.typed(kindInt, p.sum)
	if negated {
		return apply(opNotBetween, left, low, high)
	}
	return apply(opBetween, left, low, high)
}

func (p *parser) in(left *node) *node {
	n := apply(opIn, left)
	p.expect("(")
	for more := true; more; more = p.accept(",") {
		if p.tok.value.isNumber() {
			p.fail(p.tok.from, "IN takes only strings; for numbers write n = 1 OR n = 2")
		}
		n.args = append(n.args, comparedWith(left, p.string()))
	}
	p.expect(")")
	return n
}

func (p *parser) like(left *node) *node {
	at := p.tok.from
	if p.dialect == dialectJMS && left.op == opField && left.field.property == JMSMessageID {
		left.field.property = jmsMessageIDText // a pattern such as 'ID:%' has no stored form
	}
	text, escape := string(comparedWith(left, p.string()).value.text), ""
	if p.accept("ESCAPE") {
		at = p.tok.from
		if escape = string(p.string().value.text); escape == "" {
			p.fail(at, "%s", badEscape)
		}
	}
	return &node{op: opLike, args: []*node{left}, pattern: p.compilePattern(text, escape, at)}
}

func (p *parser) string() *node {
	v := p.tok.value
	if v.kind != kindString {
		p.expected("a string in single quotes")
	}
	p.next()
	return literal(v)
}

func (p *parser) sum() *node     { return p.arithmetic(sums, p.product) }
func (p *parser) product() *node { return p.arithmetic(products, p.signed) }

func (p *parser) arithmetic(operators map[string]operator, operand func() *node) *node {
	from := p.tok.from
	n := operand()
	for {
		op, ok := operators[p.tok.symbol]
		if !ok {
			return n
		}
		p.require(kindInt, n, from)
		p.next()
		n = apply(op, n, p.typed(kindInt, operand))
	}
}

func (p *parser) signed() *node {
	op, ok := sums[p.tok.symbol]
	if !ok {
		return p.operand()
	}
	return apply(op, literal(Int(0)), p.nested(func() *node { return p.typed(kindInt, p.signed) }))
}

func (p *parser) operand() *node {
	t := p.tok
	n := literal(t.value)
	switch {
	case t.symbol == "(":
		n = p.nested(p.or)
		p.expect(")")
		return n
	case t.kind == tokenName:
		n = &node{op: opField, field: p.field(t)}
	case t.symbol == "TRUE" || t.symbol == "FALSE":
		n = literal(Bool(t.symbol == "TRUE"))
	case t.symbol == "NULL":
		p.fail(t.from, "write IS NULL or IS NOT NULL to test for NULL")
	case t.kind != tokenLiteral:
		p.expected("a name, a number or a string in single quotes")
	}
	p.next()
	if t.kind == tokenName && p.tok.symbol == "(" {
		return p.call(t)
	}
	return n
}

// field resolves an identifier.
func (p *parser) field(t token) *field {
	if p.dialect == dialectSQL {
		return p.sqlField(t)
	}
	prefix, rest, jms := t.name[0].key, t.name[1:], p.dialect == dialectJMS
	if len(rest) == 0 {
		return plainField(prefix, jms)
	}
	if prefix == "body" {
		var key []byte
		for _, s := range rest {
			key = fmt.Appendf(key, "%q%d", s.key, s.index)
		}
		return &field{path: rest, pathKey: string(key)}
	}
	keys := make([]string, len(rest))
	for i, s := range rest {
		if keys[i] = s.key; s.key == "" {
			p.fail(t.from, "only fields of the body can have an index, as in body.items[0]")
		}
	}
	name := strings.Join(keys, ".")
	if p.variables.Resolve != nil && prefix == p.variables.Prefix {
		return p.variable(t, name)
	}
	switch prefix {
	case "headers":
		return &field{header: name}
	case "amqp", "properties":
		property := propertyNames[name]
		if prefix == "amqp" && jms {
			property = cmp.Or(amqpNamesInJMS[name], amqpNames[name], property)
		} else if prefix == "amqp" {
			property = cmp.Or(amqpNames[name], property)
		}
		if property == noProperty {
			p.fail(t.from, "unknown property %s; use one such as content_type, message_id or priority", excerpt(name))
		}
		return &field{property: property}
	}
	return &field{header: prefix + "." + name, application: jms}
}
