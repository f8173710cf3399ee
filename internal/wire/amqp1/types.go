package amqp1

import (
	"bytes"
	"math"
)

// The Go types of values that Go has no type for. The others are nil, bool, the sized integers, float32, float64, []byte and string.
type (
	// Symbol is an ASCII name.
	Symbol string
	// Timestamp is milliseconds since 1970.
	Timestamp int64
	// Char is a Unicode code point.
	Char uint32
	// UUID is a universally unique identifier.
	UUID [16]byte
	// Decimal holds the 4, 8 or 16 bytes of an IEEE 754 decimal number.
	Decimal []byte
	// List is a sequence of values of any types.
	List []any
	// Array is a sequence of values of one type.
	Array []any
	// Map keeps its entries in order, and may have a key twice.
	Map []Entry
)

// Entry is a key of a map with its value.
type Entry struct{ Key, Value any }

// Described is a value with a descriptor, which is usually a uint64 or a Symbol.
type Described struct{ Descriptor, Value any }

// Get returns the value of the last entry whose key is a string or symbol with the given text.
func (m Map) Get(key string) (value any, ok bool) {
	for _, e := range m {
		if text, isText := Text(e.Key); isText && text == key {
			value, ok = e.Value, true
		}
	}
	return value, ok
}

// Text returns the text of a string or a Symbol.
func Text(v any) (text string, ok bool) {
	if symbol, ok := v.(Symbol); ok {
		return string(symbol), true
	}
	text, ok = v.(string)
	return text, ok
}

// Decode converts the value to its Go type. The result borrows nothing.
func (v Value) Decode() (any, error) { return decode(v, maxEmptyItems) }

// decoder converts a value. It counts down the items without data that its arrays may still have.
type decoder struct{ emptyItems int }

func decode(v Value, emptyItems int) (any, error) {
	if err := v.Check(); err != nil {
		return nil, err
	}
	d := decoder{emptyItems}
	result := d.value(v)
	if d.emptyItems < 0 {
		return nil, Errorf(DecodeError, "arrays without data have more than %d items", emptyItems)
	}
	return result, nil
}

// value converts a value that has been checked.
func (d *decoder) value(v Value) any {
	if len(v) == 0 {
		return nil
	}
	if descriptor, value, ok := v.Described(); ok {
		return Described{d.value(descriptor), d.value(value)}
	}
	return d.data(v[0], v[1:])
}

func (d *decoder) data(c byte, data []byte) any {
	switch kinds[c] {
	case KindBool:
		return c == typeTrue || c == typeBoolean && data[0] != 0
	case KindUbyte:
		return data[0]
	case KindUshort:
		return uint16(unsigned(data))
	case KindUint:
		return uint32(unsigned(data))
	case KindUlong:
		return unsigned(data)
	case KindByte:
		return int8(data[0])
	case KindShort:
		return int16(signed(data))
	case KindInt:
		return int32(signed(data))
	case KindLong:
		return signed(data)
	case KindFloat:
		return math.Float32frombits(uint32(unsigned(data)))
	case KindDouble:
		return math.Float64frombits(unsigned(data))
	case KindDecimal:
		return Decimal(bytes.Clone(data))
	case KindChar:
		return Char(unsigned(data))
	case KindTimestamp:
		return Timestamp(signed(data))
	case KindUUID:
		return UUID(data)
	case KindBinary:
		return bytes.Clone(data[widths[c>>4]:])
	case KindString:
		return string(data[widths[c>>4]:])
	case KindSymbol:
		return Symbol(data[widths[c>>4]:])
	case KindList:
		it := itemsOf(c, data)
		list := make(List, it.Len())
		for i := range list {
			list[i] = d.value(it.Next())
		}
		return list
	case KindMap:
		it := itemsOf(c, data)
		m := make(Map, it.Len()/2)
		for i := range m {
			m[i] = Entry{d.value(it.Next()), d.value(it.Next())}
		}
		return m
	case KindArray:
		return d.array(c, data)
	}
	return nil
}

func (d *decoder) array(c byte, data []byte) Array {
	a, _ := parseArray(c, data, 0)
	if a.empty() {
		d.emptyItems -= a.count
	}
	if len(a.descriptors) > 1 { // the items get a Described for each, which the input does not pay for either
		d.emptyItems -= a.count * len(a.descriptors)
	}
	if d.emptyItems < 0 {
		return nil
	}
	descriptors := make([]any, len(a.descriptors))
	for i, v := range a.descriptors {
		descriptors[len(descriptors)-1-i] = d.value(v)
	}
	items := make(Array, a.count)
	for i := range items {
		item, _ := a.next()
		items[i] = d.data(a.constructor, item)
		for _, descriptor := range descriptors {
			items[i] = Described{descriptor, items[i]}
		}
	}
	return items
}
