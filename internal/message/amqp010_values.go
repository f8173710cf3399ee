package message

import (
	"encoding/binary"
	"math"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// fieldTypes has the type of AMQP 0-9-1 for each type of AMQP 0-10 that is encoded in the same way, and entryTypes is the reverse. Both have
// 0 for other types.
var fieldTypes, entryTypes = func() (fields [256]byte, entries [256]amqp010.Type) {
	for entry, field := range map[amqp010.Type]byte{
		amqp010.TypeVoid: 'V', amqp010.TypeBool: 't', amqp010.TypeInt8: 'b', amqp010.TypeUint8: 'B', amqp010.TypeInt16: 's',
		amqp010.TypeUint16: 'u', amqp010.TypeInt32: 'I', amqp010.TypeUint32: 'i', amqp010.TypeInt64: 'l', amqp010.TypeFloat: 'f',
		amqp010.TypeDouble: 'd', amqp010.TypeDatetime: 'T', amqp010.TypeDec32: 'D',
	} {
		fields[entry], entries[field] = field, entry
	}
	entries['L'] = amqp010.TypeInt64
	return fields, entries
}()

// Text types of AMQP 0-10 that no known client sends.
const (
	typeCharUTF32  amqp010.Type = 0x27
	typeStr8UTF16  amqp010.Type = 0x86
	typeStr16UTF16 amqp010.Type = 0x96
)

// maxDepth010 is how deep maps and lists are converted. Both codecs allow more.
const maxDepth010 = 16

// endSize fills in the four bytes before start with the size of what follows them.
func endSize(dst []byte, start int) []byte {
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst
}

// appendField010 appends the field for an application header. ok is false if it cannot be one: its name is the broker's, or it nests too
// deep.
func appendField010(table, name []byte, v amqp010.Value) (_ []byte, ok bool) {
	if string(name) == xnative.Name || sections.IsHeader(name) {
		return table, false
	}
	return appendFieldValue(append(append(table, byte(len(name))), name...), v, 1)
}

// appendFieldValue appends a value of AMQP 0-10 as one of AMQP 0-9-1, with its type.
func appendFieldValue(dst []byte, v amqp010.Value, depth int) (_ []byte, ok bool) {
	if t := fieldTypes[v.Type]; t != 0 {
		return append(append(dst, t), v.Data...), true
	}
	if v.Type == amqp010.TypeUint64 {
		if n := binary.BigEndian.Uint64(v.Data); n > math.MaxInt64 {
			return binary.BigEndian.AppendUint64(append(dst, 'd'), math.Float64bits(float64(n))), true
		}
		return append(append(dst, 'l'), v.Data...), true
	}
	dst = append(dst, 'S', 0, 0, 0, 0)
	start := len(dst)
	t, ok := byte('S'), true
	switch v.Type {
	case amqp010.TypeMap:
		t, ok = 'F', depth < maxDepth010
		for name, entry := range amqp010.Map(v.Data).All() {
			if ok {
				dst, ok = appendFieldValue(append(append(dst, byte(len(name))), name...), entry, depth+1)
			}
		}
	case amqp010.TypeList, amqp010.TypeArray:
		t, ok = 'A', depth < maxDepth010
		for element := range v.Elements() {
			if ok {
				dst, ok = appendFieldValue(dst, element, depth+1)
			}
		}
	default:
		dst, t = appendText010(dst, v)
	}
	dst[start-5] = t
	return endSize(dst, start), ok
}

// appendText010 appends a value as UTF-8 if it is text, and otherwise its bytes. It returns the type of AMQP 0-9-1 for that.
func appendText010(dst []byte, v amqp010.Value) (_ []byte, fieldType byte) {
	switch v.Type {
	case amqp010.TypeUUID:
		return sections.AppendUUID(dst, v.Data), 'S'
	case typeCharUTF32:
		return utf8.AppendRune(dst, rune(binary.BigEndian.Uint32(v.Data))), 'S'
	case amqp010.TypeChar, amqp010.TypeStr8Latin, amqp010.TypeStr16Latin:
		for _, c := range v.Data {
			dst = utf8.AppendRune(dst, rune(c))
		}
		return dst, 'S'
	case typeStr8UTF16, typeStr16UTF16:
		units := make([]uint16, len(v.Data)/2)
		for i := range units {
			units[i] = binary.BigEndian.Uint16(v.Data[2*i:])
		}
		return append(dst, string(utf16.Decode(units))...), 'S'
	}
	if _, isText := v.Text(); isText && utf8.Valid(v.Data) { // Qpid's C++ client sends strings as binary data unless told otherwise
		return append(dst, v.Data...), 'S'
	}
	return append(dst, v.Data...), 'x'
}

// appendEntryValue appends a value of AMQP 0-9-1 as one of AMQP 0-10, with its type. ok is false if it is malformed or nests too deep.
func appendEntryValue(dst []byte, v amqp.Value, depth int) (_ []byte, ok bool) {
	t := entryTypes[v.Type]
	switch {
	case t != 0:
	case v.Type == 'F' || v.Type == 'A':
		return appendContainer(dst, v, depth)
	case len(v.Data) > math.MaxUint16:
		t = amqp010.TypeVbin32
	case v.Type == 'S' && utf8.Valid(v.Data):
		t = amqp010.TypeStr16
	default:
		t = amqp010.TypeVbin16
	}
	return amqp010.Value{Type: t, Data: v.Data}.Append(dst), true
}

// appendContainer is appendEntryValue for a table or an array.
func appendContainer(dst []byte, v amqp.Value, depth int) (_ []byte, ok bool) {
	t := amqp010.TypeList
	if v.Type == 'F' {
		t = amqp010.TypeMap
	}
	dst = append(dst, byte(t), 0, 0, 0, 0, 0, 0, 0, 0)
	start, count := len(dst)-4, uint32(0)
	ok = depth < maxDepth010
	if table, isTable := v.Table(); isTable {
		s := table.Scan()
		for ; ok && s.Next(); count++ {
			dst, ok = appendEntryValue(append(append(dst, byte(len(s.Key()))), s.Key()...), s.Value(), depth+1)
		}
		ok = ok && s.Err() == nil
	} else {
		s, _ := v.Array()
		for ; ok && s.Next(); count++ {
			dst, ok = appendEntryValue(dst, s.Value(), depth+1)
		}
		ok = ok && s.Err() == nil
	}
	binary.BigEndian.PutUint32(dst[start:], count)
	return endSize(dst, start), ok
}

// ArgumentsFrom010 converts the arguments of an AMQP 0-10 command. Values are converted like those of headers, so a binding matches the
// messages that have its values. ok is false if they nest too deep.
func ArgumentsFrom010(m amqp010.Map) (_ amqp.Table, ok bool) {
	field, ok := appendFieldValue(nil, amqp010.Value{Type: amqp010.TypeMap, Data: m}, 0)
	if !ok {
		return nil, false
	}
	const typeAndSize = 5
	table, err := amqp.RawTable(field[typeAndSize:]).Decode()
	return table, err == nil
}

// ArgumentsIn010 converts arguments for an AMQP 0-10 client. It leaves out those that nest too deep.
func ArgumentsIn010(t amqp.Table) amqp010.Map {
	m, count := make(amqp010.Map, 4), uint32(0)
	for s := t.Raw().Scan(); s.Next(); {
		if longer, ok := appendEntryValue(append(append(m, byte(len(s.Key()))), s.Key()...), s.Value(), 1); ok {
			m, count = longer, count+1
		}
	}
	binary.BigEndian.PutUint32(m, count)
	return m
}
