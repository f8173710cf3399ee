package lines

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The functions of this file encode JSON as values of a field table. "before" is the value at the same place when the line was printed, or
// zero if that is unknown. An unedited value gets its bytes back, and an edited one keeps its type if it fits.

// maxTableDepth is how deep package amqp reads tables and arrays.
const maxTableDepth = 64

// oldField is a field of a table before.
type oldField struct {
	key   []byte
	value amqp.Value
	place int // from 1
}

// byShownName returns the fields of a table by the names that JSON gives them.
func byShownName(table amqp.RawTable) map[string]oldField {
	if len(table) == 0 {
		return nil
	}
	named := make(map[string]oldField)
	for fields, place := table.Scan(), 1; fields.Next(); place++ {
		f := oldField{fields.Key(), fields.Value(), place}
		named[string(f.key)] = f
		if !utf8.Valid(f.key) {
			named[string(bytes.Runes(f.key))], named[lossless.NotText+base64.StdEncoding.EncodeToString(f.key)] = f, f
		}
	}
	return named
}

// appendTable appends a table with its length. The members get their old order if all are known.
func appendTable(dst []byte, members []node, before amqp.RawTable, depth int) (_ []byte, err error) {
	old := byShownName(before)
	if !slices.ContainsFunc(members, func(n node) bool { return old[string(n.name)].place == 0 }) {
		slices.SortFunc(members, func(a, b node) int { return cmp.Compare(old[string(a.name)].place, old[string(b.name)].place) })
	}
	dst = append(dst, 0, 0, 0, 0)
	start := len(dst)
	for i := range members {
		key := members[i].name
		f, known := old[string(key)]
		if known {
			key = f.key
		}
		if len(key) > maxName {
			return nil, fmt.Errorf("the name %.40q has %d bytes; the maximum is %d", key, len(key), maxName)
		}
		if dst, err = appendValue(append(append(dst, byte(len(key))), key...), &members[i], f.value, depth); err != nil {
			return nil, fmt.Errorf("%q: %w", key, err)
		}
	}
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst, nil
}

// appendArray appends an array with its length. Added items take their types from the last old one.
func appendArray(dst []byte, items []node, before amqp.Value, depth int) (_ []byte, err error) {
	dst = append(dst, 0, 0, 0, 0)
	start := len(dst)
	old, _ := before.Array()
	for i := range items {
		old.Next()
		if dst, err = appendValue(dst, &items[i], old.Value(), depth); err != nil {
			return nil, err
		}
	}
	binary.BigEndian.PutUint32(dst[start-4:], uint32(len(dst)-start))
	return dst, nil
}

// appendValue appends a value with its type. An absent node stands for the value before.
func appendValue(dst []byte, n *node, before amqp.Value, depth int) ([]byte, error) {
	if before.Type == 'T' {
		if seconds, err := n.seconds(binary.BigEndian.Uint64(before.Data)); err == nil {
			return binary.BigEndian.AppendUint64(append(dst, 'T'), seconds), nil
		}
	}
	switch {
	case n.kind == 0:
		return lossless.AppendValue(dst, before), nil
	case n.kind == 'n':
		return append(dst, 'V'), nil
	case n.kind == 't':
		return append(dst, 't', 1), nil
	case n.kind == 'f':
		return append(dst, 't', 0), nil
	case n.kind == '0':
		return appendNumber(dst, n, before)
	case n.kind == '"', n.isBinary() && before.Type != 'F':
		return appendText(dst, n, before)
	case depth >= maxTableDepth:
		return nil, fmt.Errorf("it is nested more than %d deep", maxTableDepth)
	case n.kind == '[':
		return appendArray(append(dst, 'A'), n.items, before, depth+1)
	}
	table, _ := before.Table()
	return appendTable(append(dst, 'F'), n.items, table, depth+1)
}

func appendText(dst []byte, n *node, before amqp.Value) ([]byte, error) {
	wasText := before.Type == 'S' || before.Type == 'x'
	if wasText && n.kind == '"' && bytes.Equal(n.text, before.Data) || namesSameFloat(n.text, before) {
		return lossless.AppendValue(dst, before), nil
	}
	data, err := n.bytes()
	v := amqp.Value{Type: 'S', Data: data}
	if wasText {
		v.Type = before.Type
	} else if n.isBinary() {
		v.Type = 'x'
	}
	return lossless.AppendValue(dst, v), err
}

// namesSameFloat reports whether text is the string that JSON has for a NaN or an infinity.
func namesSameFloat(text []byte, before amqp.Value) bool {
	if before.Type != 'f' && before.Type != 'd' {
		return false
	}
	old, _ := before.Decode()
	f, err := strconv.ParseFloat(string(text), 64)
	return err == nil && (math.IsNaN(f) || math.IsInf(f, 0)) && fmt.Sprint(f) == fmt.Sprint(old)
}

func appendNumber(dst []byte, n *node, before amqp.Value) ([]byte, error) {
	text := string(n.text)
	if v, ok := inOldType(n, before); ok {
		return lossless.AppendValue(dst, v), nil
	}
	if before.Type == 'd' || strings.ContainsAny(text, ".eE") {
		f, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, n.mustBe("a number that fits in 64 bits")
		}
		return binary.BigEndian.AppendUint64(append(dst, 'd'), math.Float64bits(f)), nil
	}
	switch i, ok := n.integer(); {
	case !ok:
		return nil, n.mustBe("a number that fits in 64 bits")
	case i == int64(int32(i)):
		return binary.BigEndian.AppendUint32(append(dst, 'I'), uint32(i)), nil
	default:
		return binary.BigEndian.AppendUint64(append(dst, 'l'), uint64(i)), nil
	}
}

// inOldType converts a number to the integer, short float or decimal type that it had before, if it fits.
func inOldType(n *node, before amqp.Value) (v amqp.Value, ok bool) {
	text := string(n.text)
	v.Type = before.Type
	switch old, wasInteger := before.Int(); {
	case wasInteger:
		if sameNumber(text, strconv.FormatInt(old, 10)) {
			return before, true
		}
		i, isInteger := n.integer()
		v.Data = binary.BigEndian.AppendUint64(nil, uint64(i))[8-len(before.Data):]
		stored, _ := v.Int()
		return v, isInteger && stored == i
	case before.Type == 'f':
		f, err := strconv.ParseFloat(text, 32)
		v.Data = binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(f)))
		return v, err == nil
	case before.Type == 'D':
		if sameNumber(text, sections.DecimalText(before.Data[0], binary.BigEndian.Uint32(before.Data[1:]))) {
			return before, true
		}
		whole, fraction, _ := strings.Cut(text, ".")
		digits, err := strconv.ParseUint(whole+fraction, 10, 32)
		v.Data = binary.BigEndian.AppendUint32([]byte{byte(len(fraction))}, uint32(digits))
		return v, err == nil && len(fraction) <= math.MaxUint8
	}
	return v, false
}
