package message

import (
	"encoding/binary"
	"math"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// The values of AMQP 1.0 and of field tables correspond as A1-CONV-12, A1-CONV-13 and A1-CONV-30 say.

const (
	// maxNested is the size of the largest list, map or array that becomes a header.
	maxNested = 64 << 10
	// maxNestedItems bounds the items of all such values in a message. Size alone does not: an array of nulls takes no space. The Go
	// client of AMQP 0-9-1 closes its connection for a table or an array with more.
	maxNestedItems = 8192
	// maxFieldDepth leaves room for the section and x-opt-headers around a header's value.
	maxFieldDepth = wire.MaxDepth - 4
)

// valueConverter converts the values of one message to those of a field table.
type valueConverter struct {
	items   int  // of lists, maps and arrays so far
	inexact bool // convert has lost something
}

// appendField appends a field, unless its value has no counterpart. exact reports whether the conversion is lossless.
func (c *valueConverter) appendField(table, name []byte, v wire.Value) (_ []byte, exact bool) {
	be := binary.BigEndian
	dst := append(append(table, byte(len(name))), name...)
	switch v.Kind() {
	case wire.KindString, wire.KindSymbol, wire.KindBinary:
		return append(be.AppendUint32(append(dst, 'S'), uint32(len(v.Data()))), v.Data()...), true
	case wire.KindNull:
		return append(dst, 'V'), true
	case wire.KindBool:
		if set, _ := v.Bool(); set {
			return append(dst, 't', 1), true
		}
		return append(dst, 't', 0), true
	case wire.KindUbyte:
		return append(dst, 'B', v[1]), true
	case wire.KindByte:
		return append(dst, 'b', v[1]), true
	case wire.KindUshort:
		return append(dst, 'u', v[1], v[2]), true
	case wire.KindShort:
		return append(dst, 's', v[1], v[2]), true
	case wire.KindUint:
		n, _ := v.Int()
		return be.AppendUint32(append(dst, 'i'), uint32(n)), true
	case wire.KindInt:
		n, _ := v.Int()
		return be.AppendUint32(append(dst, 'I'), uint32(n)), true
	case wire.KindUlong, wire.KindLong:
		if n, ok := v.Int(); ok {
			return be.AppendUint64(append(dst, 'l'), uint64(n)), true
		}
	case wire.KindFloat:
		return append(append(dst, 'f'), v.Data()...), true
	case wire.KindDouble:
		return append(append(dst, 'd'), v.Data()...), true
	case wire.KindTimestamp:
		if ms, _ := v.Int(); ms >= 0 {
			return be.AppendUint64(append(dst, 'T'), uint64(ms/1000)), true
		}
	case wire.KindUUID:
		return sections.AppendUUID(append(dst, 'S', 0, 0, 0, 36), v.Data()), false
	default:
		c.inexact = false
		if decoded := c.decode(v); decoded != nil {
			if field, ok := c.convert(decoded); ok {
				return amqp.AppendField(table, string(name), field), !c.inexact
			}
		}
	}
	return table, false
}

// decode returns nil for a value that is too large to be converted.
func (c *valueConverter) decode(v wire.Value) any {
	if len(v) > maxNested || c.items > maxNestedItems {
		return nil
	}
	decoded, err := v.Decode()
	if err != nil {
		c.items = maxNestedItems + 1
	}
	return decoded
}

// convert converts a decoded value. It reports false if the value has no counterpart.
func (c *valueConverter) convert(value any) (field any, ok bool) {
	c.items++
	switch v := value.(type) {
	case wire.Symbol:
		return string(v), true
	case []byte:
		return string(v), true
	case uint64:
		if v <= math.MaxInt64 {
			return int64(v), true
		}
	case wire.Timestamp:
		if v >= 0 {
			return amqp.Timestamp(v / 1000), true
		}
	case wire.Char:
		field, ok = string(rune(v)), true
	case wire.UUID:
		field, ok = string(sections.AppendUUID(nil, v[:])), true
	case wire.Decimal:
	case wire.Described:
		c.convert(v.Descriptor) // its items count towards the limit
		field, ok = c.convert(v.Value)
	case wire.Array:
		return c.convert(wire.List(v))
	case wire.List:
		items := make([]any, len(v))
		for i := range v {
			items[i], _ = c.convert(v[i])
		}
		return items, true
	case wire.Map:
		table := make(amqp.Table, len(v))
		for _, e := range v {
			key, _ := c.convert(e.Key)
			name, isText := key.(string)
			if item, ok := c.convert(e.Value); ok && isText && len(name) <= math.MaxUint8 {
				table[name] = item
			} else {
				c.inexact = true
			}
		}
		return table, true
	default:
		return value, true
	}
	c.inexact = true
	return field, ok
}

// TableOf converts a map of AMQP 1.0 to a field table. exact is false if a key or a value has no counterpart there.
func TableOf(m wire.Map) (table amqp.Table, exact bool) {
	var c valueConverter
	converted, _ := c.convert(m)
	return converted.(amqp.Table), !c.inexact
}

// MapOf converts a field table to a map of AMQP 1.0. Its keys are strings, in sorted order.
func MapOf(table amqp.Table) wire.Map {
	m := wire.Map{}
	for s := table.Raw().Scan(); s.Next(); {
		if encoded, ok := appendValue(nil, s.Value(), math.MaxInt, 0); ok {
			value, _ := wire.Value(encoded).Decode() // it has just been encoded
			m = append(m, wire.Entry{Key: string(s.Key()), Value: value})
		}
	}
	return m
}

// appendText appends a string, or a binary if the data is not text of at most limit bytes.
func appendText(dst, data []byte, limit int) []byte {
	if sections.IsText(data, limit) {
		return wire.AppendString(dst, data)
	}
	return wire.AppendBinary(dst, data)
}

// appendValue appends the value of a field. Strings of more than textLimit bytes become binaries. It reports false if the value is
// malformed or nested too deeply; the result is then of no use.
func appendValue(dst []byte, v amqp.Value, textLimit, depth int) (_ []byte, ok bool) {
	n, _ := v.Int()
	switch v.Type {
	case 'S':
		return appendText(dst, v.Data, textLimit), true
	case 'x':
		return wire.AppendBinary(dst, v.Data), true
	case 'V':
		return wire.AppendNull(dst), true
	case 't':
		return wire.AppendBool(dst, v.Data[0] != 0), true
	case 'I':
		return wire.AppendInt(dst, int32(n)), true
	case 'i':
		return wire.AppendUint(dst, uint32(n)), true
	case 'l', 'L':
		return wire.AppendLong(dst, n), true
	case 'T':
		return wire.AppendTimestamp(dst, milliseconds(binary.BigEndian.Uint64(v.Data))), true
	case 'D':
		return wire.AppendString(dst, sections.DecimalText(v.Data[0], binary.BigEndian.Uint32(v.Data[1:]))), true
	case 'A', 'F':
		if depth >= maxFieldDepth {
			return dst, false
		}
		return appendNested(dst, v, textLimit, depth+1)
	}
	return append(append(dst, constructors[v.Type]), v.Data...), true
}

// constructors holds the constructors of the types whose data is the same in both protocols: ubyte, byte, ushort, short, float and double.
var constructors = [256]byte{'B': 0x50, 'b': 0x51, 'u': 0x60, 's': 0x61, 'f': 0x72, 'd': 0x82}

func appendNested(dst []byte, v amqp.Value, textLimit, depth int) (_ []byte, ok bool) {
	dst, start := wire.BeginCompound(dst)
	count, ok := 0, true
	if items, isArray := v.Array(); isArray {
		for ; ok && items.Next(); count++ {
			dst, ok = appendValue(dst, items.Value(), textLimit, depth)
		}
		return wire.EndList(dst, start, count), ok && items.Err() == nil
	}
	fields := amqp.RawTable(v.Data).Scan()
	for ; ok && fields.Next(); count++ {
		if key := fields.Key(); isASCII(key) {
			dst = wire.AppendSymbol(dst, key)
		} else {
			dst = appendText(dst, key, math.MaxUint8)
		}
		dst, ok = appendValue(dst, fields.Value(), textLimit, depth)
	}
	return wire.EndMap(dst, start, count), ok && fields.Err() == nil
}

func milliseconds(seconds uint64) int64 { return int64(min(seconds, math.MaxInt64/1000)) * 1000 }
