package amqp010

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
)

// MaxDepth is how deep maps, lists and arrays may nest.
const MaxDepth = 32

// Type is the type code of a value in a map, list or array.
type Type uint8

// The types that have a meaning here. A value of any other type is kept as bytes, since its code gives its width.
const (
	TypeInt8       Type = 0x01
	TypeUint8      Type = 0x02
	TypeChar       Type = 0x04
	TypeBool       Type = 0x08
	TypeInt16      Type = 0x11
	TypeUint16     Type = 0x12
	TypeInt32      Type = 0x21
	TypeUint32     Type = 0x22
	TypeFloat      Type = 0x23
	TypeInt64      Type = 0x31
	TypeUint64     Type = 0x32
	TypeDouble     Type = 0x33
	TypeDatetime   Type = 0x38
	TypeUUID       Type = 0x48
	TypeVbin8      Type = 0x80
	TypeStr8Latin  Type = 0x84
	TypeStr8       Type = 0x85
	TypeVbin16     Type = 0x90
	TypeStr16Latin Type = 0x94
	TypeStr16      Type = 0x95
	TypeVbin32     Type = 0xa0
	TypeMap        Type = 0xa8
	TypeList       Type = 0xa9
	TypeArray      Type = 0xaa
	TypeStruct32   Type = 0xab
	TypeDec32      Type = 0xc8
	TypeDec64      Type = 0xd8
	TypeVoid       Type = 0xf0
)

// sizeWidth returns the width of the size that precedes a value, or 0 if the type has a fixed width.
func (t Type) sizeWidth() int {
	if t < 0x80 || t >= 0xb0 {
		return 0
	}
	return 1 << (t>>4 - 8)
}

// UUID is a universally unique identifier.
type UUID [16]byte

// Datetime is a time in seconds since 1970.
type Datetime int64

// Value is an encoded value. Data does not include the size of a type with a variable width.
type Value struct {
	Type Type
	Data []byte
}

func (c *coder) value(t Type) Value {
	switch {
	case t < 0x80:
		return Value{t, c.take(1 << (t >> 4))}
	case t < 0xb0:
		return Value{t, c.sized(t.sizeWidth())}
	case t>>4 == 0xc:
		return Value{t, c.take(5)}
	case t>>4 == 0xd:
		return Value{t, c.take(9)}
	case t>>4 != 0xf:
		c.fail(errReservedType)
	}
	return Value{Type: t}
}

// Append appends the type code and the value.
func (v Value) Append(dst []byte) []byte {
	dst = append(dst, byte(v.Type))
	if width := v.Type.sizeWidth(); width > 0 {
		return appendSized(dst, width, v.Data)
	}
	return append(dst, v.Data...)
}

func (v Value) isContainer() bool {
	return v.Type == TypeMap || v.Type == TypeList || v.Type == TypeArray
}

// walk visits the elements of a map, list or array until visit returns false. Only a map has keys.
func (v Value) walk(visit func(key []byte, element Value) bool) error {
	if len(v.Data) == 0 || !v.isContainer() {
		return nil
	}
	c := coder{b: v.Data}
	var t Type
	if v.Type == TypeArray {
		t = Type(readUint(c.take(1)))
	}
	count := readUint(c.take(4))
	if count > uint64(len(c.b)) { // this also refuses an array of values without a width, whose count nothing else bounds
		return errCount
	}
	for ; count > 0; count-- {
		var key []byte
		if v.Type == TypeMap {
			key = c.sized(1)
		}
		if v.Type != TypeArray {
			t = Type(readUint(c.take(1)))
		}
		if element := c.value(t); c.err != nil || !visit(key, element) {
			return c.err
		}
	}
	if len(c.b) > 0 {
		c.fail(errCount)
	}
	return c.err
}

func (v Value) check(depth int) error {
	if depth > MaxDepth {
		return errDepth
	}
	var inner error
	err := v.walk(func(_ []byte, element Value) bool {
		if element.isContainer() {
			inner = element.check(depth + 1)
		}
		return inner == nil
	})
	return cmp.Or(inner, err)
}

// Elements iterates over a list or an array.
func (v Value) Elements() iter.Seq[Value] {
	return func(yield func(Value) bool) {
		_ = v.walk(func(_ []byte, element Value) bool { return yield(element) }) // decoding has checked the value
	}
}

// Int returns an integer of any type. It reports false for other types, and for an integer that is too large.
func (v Value) Int() (int64, bool) {
	n := readUint(v.Data[:min(len(v.Data), 8)])
	switch v.Type {
	case TypeInt8, TypeInt16, TypeInt32, TypeInt64:
		unused := 64 - 8*min(len(v.Data), 8)
		return int64(n<<unused) >> unused, true
	case TypeUint8, TypeUint16, TypeUint32, TypeUint64:
		return int64(n), n <= math.MaxInt64
	}
	return 0, false
}

// Text returns the bytes of a string or of binary data with a variable width. Clients use both for text.
func (v Value) Text() ([]byte, bool) {
	switch v.Type {
	case TypeVbin8, TypeStr8Latin, TypeStr8, TypeVbin16, TypeStr16Latin, TypeStr16, TypeVbin32:
		return v.Data, true
	}
	return nil, false
}

// Decode returns the value as nil, bool, a sized integer, float32, float64, [Datetime], [UUID], string, []byte, map[string]any or []any.
// A value of another type is returned as it is. Byte slices borrow from the value.
func (v Value) Decode() any {
	n := readUint(v.Data[:min(len(v.Data), 8)])
	switch v.Type {
	case TypeVoid:
		return nil
	case TypeBool:
		return n != 0
	case TypeInt8:
		return int8(n)
	case TypeUint8:
		return uint8(n)
	case TypeInt16:
		return int16(n)
	case TypeUint16:
		return uint16(n)
	case TypeInt32:
		return int32(n)
	case TypeUint32:
		return uint32(n)
	case TypeInt64:
		return int64(n)
	case TypeUint64:
		return n
	case TypeFloat:
		return math.Float32frombits(uint32(n))
	case TypeDouble:
		return math.Float64frombits(n)
	case TypeDatetime:
		return Datetime(n)
	case TypeUUID:
		var id UUID
		copy(id[:], v.Data)
		return id
	case TypeStr8, TypeStr16:
		return string(v.Data)
	case TypeVbin8, TypeVbin16, TypeVbin32:
		return v.Data
	case TypeMap:
		return Map(v.Data).Decode()
	case TypeList, TypeArray:
		list := []any{}
		for element := range v.Elements() {
			list = append(list, element.Decode())
		}
		return list
	}
	return v
}

func fixed(t Type, n uint64) Value { return Value{t, appendUint(nil, 1<<(t>>4), n)} }

// ValueOf is the inverse of [Value.Decode]. It also takes an int and a [Map]. A value of any other Go type becomes void.
func ValueOf(x any) Value {
	switch x := x.(type) {
	case Value:
		return x
	case bool:
		if x {
			return fixed(TypeBool, 1)
		}
		return fixed(TypeBool, 0)
	case int8:
		return fixed(TypeInt8, uint64(x))
	case uint8:
		return fixed(TypeUint8, uint64(x))
	case int16:
		return fixed(TypeInt16, uint64(x))
	case uint16:
		return fixed(TypeUint16, uint64(x))
	case int32:
		return fixed(TypeInt32, uint64(x))
	case uint32:
		return fixed(TypeUint32, uint64(x))
	case int:
		return fixed(TypeInt64, uint64(x))
	case int64:
		return fixed(TypeInt64, uint64(x))
	case uint64:
		return fixed(TypeUint64, x)
	case float32:
		return fixed(TypeFloat, uint64(math.Float32bits(x)))
	case float64:
		return fixed(TypeDouble, math.Float64bits(x))
	case Datetime:
		return fixed(TypeDatetime, uint64(x))
	case UUID:
		return Value{TypeUUID, x[:]}
	case string:
		if len(x) > math.MaxUint16 {
			return Value{TypeVbin32, []byte(x)}
		}
		return Value{TypeStr16, []byte(x)}
	case []byte:
		return Value{TypeVbin32, x}
	case Map:
		return Value{TypeMap, x}
	case map[string]any:
		return Value{TypeMap, MapOf(x)}
	case []any:
		data := binary.BigEndian.AppendUint32(nil, uint32(len(x)))
		for _, element := range x {
			data = ValueOf(element).Append(data)
		}
		return Value{TypeList, data}
	}
	return Value{Type: TypeVoid}
}
