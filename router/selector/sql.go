package selector

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxTokens is the most names, literals and operators in a SQL filter.
const maxTokens = 200

// ParseSQL parses a SQL filter of AMQP 1.0, as RabbitMQ has it (A1-SQL-01 to -05). It returns nil for a blank text. Errors are of type
// *[Error].
func ParseSQL(text string) (*Selector, error) {
	if n := utf8.RuneCountInString(text); n > MaxLength {
		return nil, &Error{Position: MaxLength + 1, Reason: fmt.Sprintf("the filter has %d characters; the limit is %d", n, MaxLength)}
	}
	return parse(text, dialectSQL)
}

// sqlToken reads a token that the SQL dialect writes differently, or returns false.
func (s *scanner) sqlToken(t *token) bool {
	if s.tokens++; s.tokens > maxTokens {
		s.fail(s.pos, "the filter has more than %d names, values and operators", maxTokens)
		return true
	}
	rest := s.text[s.pos:]
	switch first, _ := utf8.DecodeRuneInString(rest); {
	case first == '"':
		t.kind, t.value = tokenLiteral, String([]byte(s.quoted(`"`)))
	case first == '[':
		t.kind, t.name = tokenName, []step{{key: "a"}, {key: s.bracketed()}}
	case startsName(first):
		t.kind, t.name = tokenName, []step{{key: s.skip(continuesName)}}
		if s.consume(".") {
			t.name = append(t.name, step{key: s.sqlFieldName()})
			break
		}
		s.markKeyword(t)
		if t.symbol == "BETWEEN" {
			t.kind, t.symbol = tokenName, ""
		}
	case s.consume("0x"):
		digits := s.skip(continuesName)
		data, err := hex.DecodeString(digits)
		if err != nil || digits == "" {
			s.fail(t.from, "expected pairs of hexadecimal digits, as in 0x0AFF")
		}
		t.kind, t.value = tokenLiteral, String(data)
	case s.consume("!="):
		t.kind, t.symbol = tokenSymbol, "<>"
	case s.consume("-"): // two of them are not a comment
		t.kind, t.symbol = tokenSymbol, "-"
	default:
		return false
	}
	return true
}

// sqlFieldName reads what follows the name of a section and its dot.
func (s *scanner) sqlFieldName() string {
	name := s.skip(func(r rune) bool { return r == '.' || continuesName(r) })
	if name == "" {
		s.fail(s.pos, "expected a name; write an unusual name of an application property as [my name]")
	}
	return name
}

// bracketed reads a name between brackets, in which two brackets stand for one.
func (s *scanner) bracketed() string {
	start := s.pos
	var name []byte
	for s.pos++; s.pos < len(s.text); {
		switch {
		case s.consume("[["), s.consume("]]"):
		case s.consume("]"):
			return string(name)
		default:
			s.pos++
		}
		name = append(name, s.text[s.pos-1])
	}
	s.fail(start, "the closing ] is missing; write ]] for a bracket inside the name")
	return ""
}

// parseDecimal is parseNumber for the SQL dialect, which has neither suffixes nor other bases.
func parseDecimal(text string) (Value, bool) {
	if strings.Trim(text, "0123456789.e+-") != "" {
		return Value{}, false
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err == nil {
		return Int(n), true
	}
	f, err := strconv.ParseFloat(text, 64)
	return Float(f), err == nil
}

// sqlProperties has the fields of the properties section.
var sqlProperties = map[string]Property{
	"message_id": TypedMessageID, "user_id": UserID, "to": To, "subject": Subject, "reply_to": ReplyAddress,
	"correlation_id": TypedCorrelationID, "content_type": ContentType, "content_encoding": ContentEncoding,
	"absolute_expiry_time": ExpiryTime, "creation_time": CreationTime, "group_id": GroupID, "group_sequence": GroupSequence,
	"reply_to_group_id": ReplyToGroupID,
}

// sqlField resolves an identifier (A1-SQL-01).
func (p *parser) sqlField(t token) *field {
	f := &field{header: t.name[0].key, application: true, binaryIsText: true}
	if len(t.name) == 1 {
		return f
	}
	switch section, name := t.name[0].key, t.name[1].key; section {
	case "a", "application_properties":
		f.header = name
	case "p", "properties":
		if f.header, f.property = "", sqlProperties[name]; f.property == noProperty {
			p.fail(t.from, "unknown property %s; use one such as subject, message_id or creation_time", excerpt(name))
		}
	case "h":
		if f.header, f.property = "", jmsPriority; name != "priority" {
			p.fail(t.from, "priority is the only field of the header that a filter can test")
		}
	case "m", "message_annotations", "d", "delivery_annotations", "f", "footer":
		p.fail(t.from, "a filter can test only application properties, properties and h.priority")
	default:
		if f.header = section + "." + name; f.header == "header.priority" { // RabbitMQ 4.2.5 reads it as h.priority
			f.property = jmsPriority
		}
	}
	return f
}

// call parses a call of the function that t names. The current token is the opening parenthesis.
func (p *parser) call(t token) *node {
	n := literal(Value{})
	switch name := strings.ToUpper(p.text[t.from:t.to]); {
	case p.dialect != dialectSQL:
		p.fail(t.from, "a selector cannot call functions")
	case name == "UTC":
		p.next()
		n = &node{op: opField, field: &field{property: Now}}
	case name == "EXISTS":
		p.next()
		if p.tok.kind != tokenName {
			p.expected("a name")
			return n
		}
		n = apply(opExists, &node{op: opField, field: p.sqlField(p.tok)})
		p.next()
	default:
		p.fail(t.from, "unknown function; there are UTC() and EXISTS(name)")
	}
	p.expect(")")
	return n
}

// sqlOrder parses the right side of <, <=, > or >=, which also compare strings here. left starts at from.
func (p *parser) sqlOrder(op operator, left *node, from int) *node {
	at := p.tok.from
	right := p.sum()
	if !left.mayBe(kindString) {
		p.require(kindInt, left, from)
	}
	if !right.mayBe(kindString) {
		p.require(kindInt, right, at)
	}
	return &node{op: op, args: []*node{left, right}, ordersText: true}
}

// sqlIn parses the list of IN, which may have any expressions.
func (p *parser) sqlIn(left *node) *node {
	n := apply(opIn, left)
	p.expect("(")
	for more := true; more; more = p.accept(",") {
		n.args = append(n.args, p.sum())
	}
	p.expect(")")
	return n
}
