package bodies

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// wireField is a Protobuf field as far as it can be read without a schema.
type wireField struct {
	number protowire.Number
	kind   protowire.Type
	data   []byte // without the tag and the length
}

// eachField counts and visits the fields of a message.
func (w *writer) eachField(data []byte, depth int, visit func(wireField) error) error {
	for len(data) > 0 {
		number, kind, n := protowire.ConsumeTag(data)
		f := wireField{number: number, kind: kind}
		switch data = data[max(n, 0):]; {
		case n < 0:
		case kind == protowire.BytesType:
			f.data, n = protowire.ConsumeBytes(data)
		case kind == protowire.StartGroupType:
			f.data, n = protowire.ConsumeGroup(number, data)
			w.values += len(f.data) / bytesPerValue // each level reads it again
		default:
			n = protowire.ConsumeFieldValue(number, kind, data)
			f.data = data[:max(n, 0)]
		}
		err := protowire.ParseError(n)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			err = errTruncated
		}
		if err := cmp.Or(err, w.count(depth)); err != nil {
			return err
		}
		if err := visit(f); err != nil {
			return err
		}
		data = data[n:]
	}
	return nil
}

// numberedMessage writes a message without a schema, as 'protoc --decode_raw' shows it.
func (w *writer) numberedMessage(data []byte, depth int) error {
	w.raw("{")
	defer w.raw("}")
	return w.numberedFields(data, depth+1)
}

// numberedFields adds fields to an object. One that occurs several times becomes an array.
func (w *writer) numberedFields(data []byte, depth int) error {
	var fields []wireField
	err := w.eachField(data, depth, func(f wireField) error {
		fields = append(fields, f)
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(fields, func(a, b wireField) int { return cmp.Compare(a.number, b.number) })
	for i, f := range fields {
		first, last := i == 0 || fields[i-1].number != f.number, i == len(fields)-1 || fields[i+1].number != f.number
		if first {
			w.key(strconv.Itoa(int(f.number)))
		} else {
			w.next()
		}
		if first && !last {
			w.raw("[")
		}
		if err := w.numberedValue(f, depth); err != nil {
			return err
		}
		if last && !first {
			w.raw("]")
		}
	}
	return nil
}

// numberedValue guesses a field's type.
func (w *writer) numberedValue(f wireField, depth int) error {
	switch f.kind {
	case protowire.VarintType:
		n, _ := protowire.ConsumeVarint(f.data)
		w.int(int64(n))
	case protowire.Fixed32Type:
		n, _ := protowire.ConsumeFixed32(f.data)
		w.floatOrInt(float64(math.Float32frombits(n)), 32, int64(n))
	case protowire.Fixed64Type:
		n, _ := protowire.ConsumeFixed64(f.data)
		w.floatOrInt(math.Float64frombits(n), 64, int64(n))
	case protowire.StartGroupType:
		return w.numberedMessage(f.data, depth)
	default:
		if bytes.ContainsFunc(f.data, unicode.IsControl) || !utf8.Valid(f.data) {
			start := len(w.json)
			if err := w.numberedMessage(f.data, depth); err == nil || errors.As(err, new(limitError)) {
				return err
			}
			w.undo(start)
		}
		w.text(string(f.data))
	}
	return nil
}

// floatOrInt relies on an integer's bits making a tiny or a huge float.
func (w *writer) floatOrInt(f float64, bits int, n int64) {
	if size := math.Abs(f); 1e-9 < size && size < 1e15 {
		w.float(f, bits)
	} else {
		w.int(n)
	}
}
