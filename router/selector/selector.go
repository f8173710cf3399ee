package selector

import (
	"fmt"
	"slices"
	"unicode/utf8"
)

// The limits of a selector.
const (
	// MaxLength is the most bytes in a selector, and the most characters in a SQL filter.
	MaxLength = 4096
	// MaxDepth is how deeply parentheses, NOT and signs may nest.
	MaxDepth = 64
	// MaxWork is the most steps that one evaluation may take. A step is about one byte read. For a message that needs more, see [Evaluator.GaveUp].
	MaxWork = 1 << 24
)

// Selector is a parsed selector. A nil Selector matches every message.
type Selector struct {
	text string
	root *node
}

// String returns the text that s was parsed from.
func (s *Selector) String() string {
	if s == nil {
		return ""
	}
	return s.text
}

// Size estimates the memory that s takes besides its text, in bytes. It depends only on the text.
func (s *Selector) Size() int64 {
	if s == nil {
		return 0
	}
	return 32 + s.root.size()
}

// TestsBodyForNull reports whether s can be true because a field of the body is missing.
func (s *Selector) TestsBodyForNull() bool { return s != nil && s.root.hasBodyField(false) }

// hasBodyField reports whether a field of the body is tested for NULL within n. tested says that n itself is.
func (n *node) hasBodyField(tested bool) bool {
	tested = tested || n.op == opIsNull || n.op == opExists
	return tested && n.field != nil && n.field.path != nil || slices.ContainsFunc(n.args, func(arg *node) bool { return arg.hasBodyField(tested) })
}

// Error says why a text is not a selector.
type Error struct {
	Position int // in characters, from 1
	Reason   string
}

func (e *Error) Error() string { return fmt.Sprintf("at position %d: %s", e.Position, e.Reason) }

func errorAt(text string, offset int, format string, args ...any) *Error {
	return &Error{Position: utf8.RuneCountInString(text[:offset]) + 1, Reason: fmt.Sprintf(format, args...)}
}

type operator uint8

const (
	opLiteral operator = iota
	opField

	opAdd
	opSubtract
	opMultiply
	opDivide
	opRemainder

	opEqual // this and all that follow are conditions
	opNotEqual
	opLess
	opLessOrEqual
	opGreater
	opGreaterOrEqual
	opBetween
	opNotBetween
	opIn
	opLike
	opIsNull
	opExists
	opNot
	opAnd
	opOr
)

// node is an expression.
type node struct {
	op         operator
	ordersText bool // a comparison also orders strings
	args       []*node
	value      Value   // of opLiteral
	field      *field  // of opField
	pattern    pattern // of opLike
}

func apply(op operator, args ...*node) *node { return &node{op: op, args: args} }

func literal(v Value) *node { return &node{op: opLiteral, value: v} }

// mayBe reports whether the expression can have a value of kind k for some message. kindInt stands for all numbers.
func (n *node) mayBe(k kind) bool {
	switch {
	case n.op == opField:
		return true
	case n.op >= opEqual:
		return k == kindBool
	case n.op != opLiteral || n.value.isNumber():
		return k == kindInt
	}
	return k == n.value.kind
}

func (n *node) size() int64 {
	const nodeBytes, fieldBytes, stepBytes = 128, 64, 48
	size := int64(nodeBytes + len(n.value.text) + 3*len(n.pattern))
	if f := n.field; f != nil {
		size += int64(fieldBytes + len(f.header) + stepBytes*len(f.path) + 2*len(f.pathKey))
	}
	for _, arg := range n.args {
		size += arg.size()
	}
	return size
}
