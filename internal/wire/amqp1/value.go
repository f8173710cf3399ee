package amqp1

import (
	"encoding/binary"
	"math"
)

// The constructors.
const (
	typeDescribed  = 0x00
	typeNull       = 0x40
	typeTrue       = 0x41
	typeFalse      = 0x42
	typeUint0      = 0x43
	typeUlong0     = 0x44
	typeList0      = 0x45
	typeUbyte      = 0x50
	typeByte       = 0x51
	typeSmallUint  = 0x52
	typeSmallUlong = 0x53
	typeSmallInt   = 0x54
	typeSmallLong  = 0x55
	typeBoolean    = 0x56
	typeUshort     = 0x60
	typeShort      = 0x61
	typeUint       = 0x70
	typeInt        = 0x71
	typeFloat      = 0x72
	typeChar       = 0x73
	typeDecimal32  = 0x74
	typeUlong      = 0x80
	typeLong       = 0x81
	typeDouble     = 0x82
	typeTimestamp  = 0x83
	typeDecimal64  = 0x84
	typeDecimal128 = 0x94
	typeUUID       = 0x98
	typeBinary8    = 0xa0
	typeString8    = 0xa1
	typeSymbol8    = 0xa3
	typeBinary32   = 0xb0
	typeString32   = 0xb1
	typeSymbol32   = 0xb3
	typeList8      = 0xc0
	typeMap8       = 0xc1
	typeList32     = 0xd0
	typeMap32      = 0xd1
	typeArray8     = 0xe0
	typeArray32    = 0xf0

	// wide is the bit that turns the 8-bit form of a variable-width constructor into its 32-bit form.
	wide = 0x10
)

// Kind is the type of a value, whatever its encoding.
type Kind uint8

// The kinds. The zero Kind belongs to no constructor.
const (
	KindNull Kind = iota + 1
	KindBool
	KindUbyte
	KindUshort
	KindUint
	KindUlong
	KindByte
	KindShort
	KindInt
	KindLong
	KindFloat
	KindDouble
	KindDecimal
	KindChar
	KindTimestamp
	KindUUID
	KindBinary
	KindString
	KindSymbol
	KindList
	KindMap
	KindArray
	KindDescribed
)

var kinds = [256]Kind{
	typeDescribed: KindDescribed, typeNull: KindNull, typeTrue: KindBool, typeFalse: KindBool, typeBoolean: KindBool,
	typeUbyte: KindUbyte, typeUshort: KindUshort,
	typeUint0: KindUint, typeSmallUint: KindUint, typeUint: KindUint, typeUlong0: KindUlong, typeSmallUlong: KindUlong, typeUlong: KindUlong,
	typeByte: KindByte, typeShort: KindShort, typeSmallInt: KindInt, typeInt: KindInt, typeSmallLong: KindLong, typeLong: KindLong,
	typeFloat: KindFloat, typeDouble: KindDouble, typeDecimal32: KindDecimal, typeDecimal64: KindDecimal, typeDecimal128: KindDecimal,
	typeChar: KindChar, typeTimestamp: KindTimestamp, typeUUID: KindUUID,
	typeBinary8: KindBinary, typeBinary32: KindBinary, typeString8: KindString, typeString32: KindString,
	typeSymbol8: KindSymbol, typeSymbol32: KindSymbol,
	typeList0: KindList, typeList8: KindList, typeList32: KindList, typeMap8: KindMap, typeMap32: KindMap,
	typeArray8: KindArray, typeArray32: KindArray,
}

var kindNames = [...]string{
	"invalid", "null", "boolean", "ubyte", "ushort", "uint", "ulong", "byte", "short", "int", "long", "float", "double", "decimal", "char",
	"timestamp", "uuid", "binary", "string", "symbol", "list", "map", "array", "described",
}

// String returns the standard's name of the type.
func (k Kind) String() string { return kindNames[k] }

// MaxDepth is how deep lists, maps, arrays and described values may nest.
const MaxDepth = 32

// Value is one encoded value with its constructor, as [Split] returns it. An empty Value is null, like a field that is left out.
type Value []byte

// Split cuts the first value off b. It checks the value's size, but not the items of a list, map or array: see [Value.Check].
func Split(b []byte) (v Value, rest []byte, err error) {
	n, err := length(b, 0)
	if err != nil {
		return nil, nil, err
	}
	return Value(b[:n:n]), b[n:], nil
}

// length returns the size of the value at the start of b.
func length(b []byte, depth int) (int, error) {
	switch {
	case len(b) == 0:
		return 0, errTruncated
	case b[0] != typeDescribed:
		n, err := dataLength(b[0], b[1:])
		return 1 + n, err
	case depth >= MaxDepth:
		return 0, errDepth
	case len(b) > 3 && b[1] == typeSmallUlong && b[3] != typeDescribed: // a performative or a section
		n, err := dataLength(b[3], b[4:])
		return 4 + n, err
	}
	descriptor, err := length(b[1:], depth+1)
	if err != nil {
		return 0, err
	}
	n, err := length(b[1+descriptor:], depth+1)
	return 1 + descriptor + n, err
}

// widths holds, for the high nibble of a constructor, the size of a fixed-width value or of a variable-width value's size field.
var widths = [16]uint8{5: 1, 6: 2, 7: 4, 8: 8, 9: 16, 0xa: 1, 0xb: 4, 0xc: 1, 0xd: 4, 0xe: 1, 0xf: 4}

// dataLength returns how many bytes of b, which follows the constructor c, belong to the value.
func dataLength(c byte, b []byte) (int, error) {
	if kinds[c] == 0 || c == typeDescribed {
		return 0, unknownConstructor(c)
	}
	n := uint64(widths[c>>4])
	switch {
	case c < typeBinary8 || n > uint64(len(b)):
	case n == 1:
		n += uint64(b[0])
	default:
		n += uint64(binary.BigEndian.Uint32(b))
	}
	if n > uint64(len(b)) {
		return 0, errTruncated
	}
	return int(n), nil
}

// Kind returns the value's type.
func (v Value) Kind() Kind {
	if len(v) == 0 {
		return KindNull
	}
	return kinds[v[0]]
}

// IsNull reports whether the value is null or absent.
func (v Value) IsNull() bool { return len(v) == 0 || v[0] == typeNull }

// Data returns the bytes after the constructor and the size field: the content of a binary, string, symbol, uuid or decimal.
func (v Value) Data() []byte {
	switch {
	case len(v) == 0:
		return nil
	case v[0] < typeBinary8:
		return v[1:]
	}
	return v[1+widths[v[0]>>4]:]
}

// Text returns the content of a string or a symbol.
func (v Value) Text() (text []byte, ok bool) {
	if k := v.Kind(); k != KindString && k != KindSymbol {
		return nil, false
	}
	return v.Data(), true
}

// Bool returns a boolean.
func (v Value) Bool() (b, ok bool) {
	if v.Kind() != KindBool {
		return false, false
	}
	return v[0] == typeTrue || v[0] == typeBoolean && v[1] != 0, true
}

// Uint returns an unsigned integer of any width, or the code point of a char.
func (v Value) Uint() (n uint64, ok bool) {
	if k := v.Kind(); (k < KindUbyte || k > KindUlong) && k != KindChar {
		return 0, false
	}
	return unsigned(v[1:]), true
}

// Int returns an integer of any type that fits in an int64, or the milliseconds of a timestamp.
func (v Value) Int() (n int64, ok bool) {
	switch k := v.Kind(); {
	case k >= KindUbyte && k <= KindUlong:
		u := unsigned(v[1:])
		return int64(u), u <= math.MaxInt64
	case k >= KindByte && k <= KindLong || k == KindTimestamp:
		return signed(v[1:]), true
	}
	return 0, false
}

// Float returns a float or a double.
func (v Value) Float() (f float64, ok bool) {
	switch v.Kind() {
	case KindFloat:
		return float64(math.Float32frombits(binary.BigEndian.Uint32(v[1:]))), true
	case KindDouble:
		return math.Float64frombits(binary.BigEndian.Uint64(v[1:])), true
	}
	return 0, false
}

func unsigned(data []byte) (n uint64) {
	for _, b := range data {
		n = n<<8 | uint64(b)
	}
	return n
}

func signed(data []byte) int64 {
	shift := 64 - 8*len(data)
	return int64(unsigned(data)<<shift) >> shift
}

// Described returns the two parts of a described value.
func (v Value) Described() (descriptor, value Value, ok bool) {
	if v.Kind() != KindDescribed {
		return nil, nil, false
	}
	descriptor, rest, err := Split(v[1:])
	return descriptor, rest, err == nil
}

// Items iterates over the items of a list, or the alternating keys and values of a map.
type Items struct {
	rest []byte
	left int
	err  error
}

// Items returns the items of a list or a map. Any other value has none.
func (v Value) Items() Items {
	if k := v.Kind(); k != KindList && k != KindMap {
		return Items{}
	}
	return itemsOf(v[0], v[1:])
}

func itemsOf(c byte, data []byte) Items {
	if c == typeList0 {
		return Items{}
	}
	count, rest, err := cutCount(c, data[widths[c>>4]:])
	if err != nil || count > uint64(len(rest)) || count == 0 && len(rest) > 0 || kinds[c] == KindMap && count%2 != 0 {
		return Items{err: errCount}
	}
	return Items{rest: rest, left: int(count)}
}

// cutCount cuts the count off the data of a list, map or array.
func cutCount(c byte, data []byte) (count uint64, rest []byte, err error) {
	n := int(widths[c>>4])
	if len(data) < n {
		return 0, nil, errCount
	}
	return unsigned(data[:n]), data[n:], nil
}

// Len returns the number of items that are left.
func (it *Items) Len() int { return it.left }

// Next returns the next item. It returns nil after the last one or an error.
func (it *Items) Next() Value {
	if it.left == 0 {
		return nil
	}
	n, err := length(it.rest, 0)
	if it.left--; err == nil && it.left == 0 && n != len(it.rest) {
		err = errCount
	}
	if err != nil {
		it.left, it.err = 0, err
		return nil
	}
	v := it.rest[:n:n]
	it.rest = it.rest[n:]
	return v
}

// Err returns the error that ended the iteration, if any.
func (it *Items) Err() error { return it.err }

// Lookup returns the value of the last entry of a map whose key is a string or symbol with the given text, or nil.
func (v Value) Lookup(key string) (found Value) {
	for it := v.Items(); it.Len() > 0; {
		k, value := it.Next(), it.Next()
		if text, ok := k.Text(); ok && string(text) == key {
			found = value
		}
	}
	return found
}
