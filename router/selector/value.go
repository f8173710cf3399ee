package selector

import (
	"cmp"
	"math"
	"unsafe"
)

type kind uint8

const (
	kindNull kind = iota
	kindBool
	kindInt
	kindFloat
	kindString
	kindBinary
	kindOpaque
	kindMismatch // the result of arithmetic on something other than a number
)

// Value is the value of a field or an expression. The zero Value is NULL.
//
// The compiler keeps a struct of up to four words in registers. With a slice for its text, copies took half of an evaluation's time.
type Value struct {
	kind kind
	bits uint64
	text string // may borrow the bytes of a message
}

// Bool returns a boolean value.
func Bool(b bool) Value {
	if b {
		return Value{kind: kindBool, bits: 1}
	}
	return Value{kind: kindBool}
}

// Int returns an exact number.
func Int(n int64) Value { return Value{kind: kindInt, bits: uint64(n)} }

// Float returns an approximate number.
func Float(f float64) Value { return Value{kind: kindFloat, bits: math.Float64bits(f)} }

// String returns a string that borrows text.
func String(text []byte) Value { return Value{kind: kindString, text: borrow(text)} }

// Text is like [String], for a Go string.
func Text(s string) Value { return Value{kind: kindString, text: s} }

// Binary returns binary data or a UUID, and borrows data. The SQL dialect compares it as a string; otherwise it is like [Opaque].
func Binary(data []byte) Value { return Value{kind: kindBinary, text: borrow(data)} }

func borrow(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }

// bytes returns the text, which must not be changed.
func (v Value) bytes() []byte { return unsafe.Slice(unsafe.StringData(v.text), len(v.text)) }

// Void returns the NULL of a field that is present, which only EXISTS tells from that of a missing field.
func Void() Value { return Value{bits: 1} }

// Opaque returns a value that is not NULL and equals nothing, such as a list.
func Opaque() Value { return Value{kind: kindOpaque} }

// IsNull reports whether v is NULL.
func (v Value) IsNull() bool { return v.kind == kindNull }

func (v Value) isTrue() bool   { return v.kind == kindBool && v.bits != 0 }
func (v Value) isNumber() bool { return v.kind == kindInt || v.kind == kindFloat }
func (v Value) int() int64     { return int64(v.bits) }

func (v Value) float() float64 {
	if v.kind == kindInt {
		return float64(v.int())
	}
	return math.Float64frombits(v.bits)
}

// compare applies a comparison operator.
func compare(op operator, a, b Value) Value {
	switch {
	case a.IsNull() || b.IsNull():
		return Value{}
	case a.kind == kindMismatch || b.kind == kindMismatch:
		return Bool(false)
	case op == opEqual || op == opNotEqual:
		return Bool(equal(a, b) == (op == opEqual))
	}
	order, ok := orderOf(a, b)
	switch op {
	case opLess:
		return Bool(ok && order < 0)
	case opLessOrEqual:
		return Bool(ok && order <= 0)
	case opGreater:
		return Bool(ok && order > 0)
	}
	return Bool(ok && order >= 0)
}

func equal(a, b Value) bool {
	switch {
	case a.kind == kindString && b.kind == kindString:
		return a.text == b.text
	case a.kind == kindBool && b.kind == kindBool:
		return a.bits == b.bits
	}
	order, ok := orderOf(a, b)
	return ok && order == 0
}

// orderOf compares two numbers exactly. It fails for NaN and for other types.
func orderOf(a, b Value) (order int, ok bool) {
	switch {
	case a.kind == kindInt && b.kind == kindInt:
		return cmp.Compare(a.int(), b.int()), true
	case !a.isNumber() || !b.isNumber() || math.IsNaN(a.float()) || math.IsNaN(b.float()):
		return 0, false
	case a.kind == b.kind || a.float() != b.float():
		return cmp.Compare(a.float(), b.float()), true
	case a.kind == kindFloat:
		order, _ = orderOf(b, a)
		return -order, true
	case b.float() >= 1<<63:
		return -1, true
	}
	// The integer rounds to the float, but may differ from it.
	return cmp.Compare(a.int(), int64(b.float())), true
}

// calculate applies an arithmetic operator. Division, and a result that overflows, give a float.
func calculate(op operator, a, b Value) Value {
	switch {
	case a.IsNull() || b.IsNull():
		return Value{}
	case !a.isNumber() || !b.isNumber():
		return Value{kind: kindMismatch}
	case a.kind == kindInt && b.kind == kindInt:
		if n, ok := calculateExactly(op, a.int(), b.int()); ok {
			return Int(n)
		}
	}
	x, y := a.float(), b.float()
	switch op {
	case opAdd:
		return Float(x + y)
	case opSubtract:
		return Float(x - y)
	case opMultiply:
		return Float(x * y)
	case opDivide:
		return Float(x / y)
	}
	return Float(math.Mod(x, y))
}

func calculateExactly(op operator, x, y int64) (n int64, ok bool) {
	switch {
	case op == opAdd:
		return x + y, (x+y > x) == (y > 0)
	case op == opSubtract:
		return x - y, (x-y < x) == (y > 0)
	case op == opMultiply:
		return x * y, x == 0 || x*y/x == y && (x != -1 || y != math.MinInt64)
	case op == opRemainder && y != 0:
		return x % y, true
	}
	return 0, false
}
