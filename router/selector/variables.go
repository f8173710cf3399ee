package selector

import (
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Variables are names that a caller defines besides those of a message. Each is written as Prefix, a dot and its name. Consumers' selectors
// have none, and read such a name as that of a header.
type Variables struct {
	Prefix string
	// Resolve returns the function that supplies a variable's value during an evaluation. Its error is shown to the selector's author.
	Resolve func(name string) (func() Value, error)
}

// ParseWith is [Parse] with variables. Only goroutines that may call their functions can evaluate the result.
func ParseWith(text string, v Variables) (*Selector, error) { return parseWith(text, dialectNative, v) }

// variable resolves the name of a variable.
func (p *parser) variable(t token, name string) *field {
	value, err := p.variables.Resolve(name)
	if err != nil {
		p.fail(t.from, "%s", err)
	}
	return &field{variable: value, variableName: name}
}

// TextsComparedWith returns the texts that s tests a variable for, with =, <> or IN.
func (s *Selector) TextsComparedWith(variable string) []string {
	return s.root.appendCompared(nil, variable)
}

func (n *node) appendCompared(texts []string, variable string) []string {
	tests := (n.op == opEqual || n.op == opNotEqual || n.op == opIn) && slices.ContainsFunc(n.args, func(arg *node) bool {
		return arg.field != nil && arg.field.variableName == variable
	})
	for _, arg := range n.args {
		if tests && arg.op == opLiteral && arg.value.kind == kindString {
			texts = append(texts, arg.value.text)
		}
		texts = arg.appendCompared(texts, variable)
	}
	return texts
}

// Field is one name of the selector language, whose value a caller wants.
type Field struct{ field *field }

// ParseField parses a name as [ParseWith] does. Errors are of type *[Error].
func ParseField(text string, v Variables) (Field, error) {
	if len(text) > MaxLength {
		return Field{}, errorAt(text, MaxLength, "the name has %d bytes; the limit is %d", len(text), MaxLength)
	}
	p := parser{scanner: scanner{text: text}, variables: v}
	var f Field
	p.next()
	if p.tok.kind == tokenName {
		f.field = p.field(p.tok)
		p.next()
	} else {
		p.expected("a name")
	}
	if strings.HasPrefix(text[p.tok.from:], "-") {
		p.fail(p.tok.from, "put a name with hyphens in double quotes: %s", quoteName(text))
	} else if p.tok.kind != tokenEnd {
		p.expected("the end of the name")
	}
	if p.err != nil {
		return Field{}, p.err
	}
	return f, nil
}

// IsHeader reports whether f can only be a header.
func (f Field) IsHeader() bool { return f.field.header != "" && f.field.property == noProperty }

// PropertyNames returns the names of the properties that need no prefix.
func PropertyNames() []string { return slices.Sorted(maps.Keys(propertyNames)) }

// Value returns the value of a field in the message.
func (e *Evaluator[M]) Value(f Field) Value {
	e.left, e.free = MaxWork, 0
	return e.field(f.field)
}

// AppendText appends v as people write it, without quotes. Values that equal nothing, such as lists, all have the same text.
func (v Value) AppendText(dst []byte) []byte {
	switch v.kind {
	case kindNull:
		return dst
	case kindBool:
		return strconv.AppendBool(dst, v.isTrue())
	case kindInt:
		return strconv.AppendInt(dst, v.int(), 10)
	case kindFloat:
		return strconv.AppendFloat(dst, v.float(), 'f', -1, 64)
	case kindString:
		return append(dst, v.text...)
	case kindBinary:
		return hex.AppendEncode(dst, v.bytes())
	}
	return append(dst, "(list or object)"...)
}
