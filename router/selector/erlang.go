package selector

import (
	"strings"
	"unicode"
)

// A term is several times as long as its selector, and nests once for every AND and OR.
const (
	maxTermLength = 8 * MaxLength
	maxTermDepth  = 1024
)

// ParseErlang parses a selector that rabbitmq-jms-client has compiled to an Erlang term, such as
//
//	{'and',{'=',{'ident',<<"color">>},<<"red">>},{'>',{'ident',<<"weight">>},2000}}.
//
// As in RabbitMQ, every identifier names a header. Errors are of type *[Error].
func ParseErlang(text string) (*Selector, error) {
	if len(text) > maxTermLength {
		return nil, errorAt(text, maxTermLength, "the term has %d bytes; the limit is %d", len(text), maxTermLength)
	}
	p := termParser{scanner: scanner{text: text}}
	root := p.expression()
	p.expect(".")
	p.skip(unicode.IsSpace)
	if p.pos < len(text) {
		p.fail(p.pos, "expected the end of the term")
	}
	if p.err != nil {
		return nil, p.err
	}
	return &Selector{text: text, root: root}, nil
}

// termParser reads characters, not tokens. After an error it is at the end of the text, and its results are meaningless but not nil.
type termParser struct {
	scanner
	depth int
}

var binaryTerms = map[string]operator{
	"and": opAnd, "or": opOr, "*": opMultiply, "/": opDivide,
	"=": opEqual, "<>": opNotEqual, "<": opLess, "<=": opLessOrEqual, ">": opGreater, ">=": opGreaterOrEqual,
}

func (p *termParser) accept(symbol string) bool {
	p.skip(unicode.IsSpace)
	return p.consume(symbol)
}

func (p *termParser) expect(symbol string) {
	if !p.accept(symbol) {
		p.fail(p.pos, "expected %q", symbol)
	}
}

func (p *termParser) sees(symbol string) bool {
	p.skip(unicode.IsSpace)
	return strings.HasPrefix(p.text[p.pos:], symbol)
}

func (p *termParser) expression() *node {
	switch {
	case p.accept("{"):
		if p.depth++; p.depth > maxTermDepth {
			p.fail(p.pos, "the term is nested more than %d levels deep", maxTermDepth)
		}
		n := p.operation()
		p.expect("}")
		p.depth--
		return n
	case p.sees("<<"):
		return literal(String([]byte(p.binary())))
	case p.accept("-"):
		return literal(calculate(opSubtract, Int(0), p.unsigned()))
	case p.pos < len(p.text) && isDigit(rune(p.text[p.pos])):
		return literal(p.unsigned())
	}
	at := p.pos
	atom := p.atom()
	if atom != "true" && atom != "false" {
		p.fail(at, "expected a tuple, a binary, a number, true or false")
	}
	return literal(Bool(atom == "true"))
}

func (p *termParser) unsigned() Value {
	if p.pos == len(p.text) || !isDigit(rune(p.text[p.pos])) {
		p.fail(p.pos, "expected a number")
		return Value{}
	}
	return p.number()
}

// operation reads the elements of a tuple.
func (p *termParser) operation() *node {
	at := p.pos
	name := p.atom()
	if op, ok := binaryTerms[name]; ok {
		return apply(op, p.operand(), p.operand())
	}
	switch name {
	case "ident":
		p.expect(",")
		return &node{op: opField, field: &field{header: p.binary()}}
	case "+", "-":
		first := p.operand()
		if p.sees(",") {
			return apply(sums[name], first, p.operand())
		}
		return apply(sums[name], literal(Int(0)), first)
	case "not":
		return apply(opNot, p.operand())
	case "is_null":
		return apply(opIsNull, p.operand())
	case "not_null":
		return apply(opNot, apply(opIsNull, p.operand()))
	case "between":
		return apply(opBetween, p.operand(), p.operand(), p.operand())
	case "not_between":
		return apply(opNotBetween, p.operand(), p.operand(), p.operand())
	case "in":
		return p.in()
	case "not_in":
		return apply(opNot, p.in())
	case "like":
		return p.like()
	case "not_like":
		return apply(opNot, p.like())
	}
	p.fail(at, "unknown operator %s", excerpt(name))
	return literal(Value{})
}

func (p *termParser) operand() *node {
	p.expect(",")
	return p.expression()
}

func (p *termParser) in() *node {
	n := apply(opIn, p.operand())
	p.expect(",")
	p.expect("[")
	for more := !p.sees("]"); more; more = p.accept(",") {
		n.args = append(n.args, literal(String([]byte(p.binary()))))
	}
	p.expect("]")
	return n
}

func (p *termParser) like() *node {
	n := apply(opLike, p.operand())
	p.expect(",")
	text, escape := p.binary(), ""
	p.expect(",")
	at := p.pos
	if p.sees("<<") {
		escape = p.binary()
	} else if p.atom() != "no_escape" {
		p.fail(at, "expected an escape character or no_escape")
	}
	n.pattern = p.compilePattern(text, escape, at)
	return n
}

func (p *termParser) atom() string {
	if p.sees("'") {
		return p.quoted("'")
	}
	return p.skip(continuesName)
}

// binary reads a string such as <<"red">>. The client escapes only quotes and backslashes.
func (p *termParser) binary() string {
	p.expect("<<")
	var text []byte
	if p.accept(`"`) {
		for p.pos < len(p.text) && !p.consume(`"`) {
			if p.consume(`\\`) || p.consume(`\"`) {
				p.pos--
			} else if p.text[p.pos] == '\\' {
				p.fail(p.pos, `only \\ and \" can be escaped`)
				return ""
			}
			text = append(text, p.text[p.pos])
			p.pos++
		}
	}
	p.expect(">>")
	return string(text)
}
