package bodies

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// splitProtobufFrame removes the prefix of gRPC or Confluent. Both begin with a zero, which no message does. index is nil unless the prefix
// is Confluent's: it has the type's place in its file, followed by the places of nested types.
func splitProtobufFrame(data []byte) (index []int64, message []byte) {
	if len(data) < confluentBytes || data[0] != 0 {
		return nil, data
	}
	rest := data[confluentBytes:]
	if int(binary.BigEndian.Uint32(data[1:])) == len(rest) && (len(rest) == 0 || rest[0] >= 1<<3) { // a length, and a field's tag
		return nil, rest
	}
	count, rest, err := avroLong(rest) // Confluent uses Avro's encoding
	if err != nil || count < 0 || count > maxDepth {
		return nil, data
	}
	index = make([]int64, max(count, 1)) // an empty list stands for the first type
	for i := range count {
		if index[i], rest, err = avroLong(rest); err != nil {
			return nil, data
		}
	}
	return index, rest
}

func withoutProtobufFrame(data []byte) []byte {
	_, message := splitProtobufFrame(data)
	return message
}

// typeAt returns the type at Confluent's index, or nil.
func typeAt(file protoreflect.FileDescriptor, index []int64) (t protoreflect.MessageDescriptor) {
	within := file.Messages()
	for _, i := range index {
		if i < 0 || i >= int64(within.Len()) {
			return nil
		}
		t = within.Get(int(i))
		within = t.Messages()
	}
	return t
}

// protobufWriter writes messages whose types are known.
type protobufWriter struct {
	*writer
	schemas *Schemas // for the content of an Any
}

func (w protobufWriter) decode(t protoreflect.MessageDescriptor, data []byte, depth int) error {
	if err := w.measure(t, data, depth); err != nil {
		return err
	}
	m := dynamicpb.NewMessage(t)
	options := proto.UnmarshalOptions{Merge: true, Resolver: (*protoregistry.Types)(nil)} // extensions stay numbered
	if err := options.Unmarshal(data, m); err != nil {
		return err
	}
	return w.message(m, depth)
}

// measure counts a message's values before the library allocates them. It refuses a field of the wrong wire type, which the library would
// take for an unknown one.
func (w protobufWriter) measure(t protoreflect.MessageDescriptor, data []byte, depth int) error {
	return w.eachField(data, depth+1, func(f wireField) error {
		field := t.Fields().ByNumber(f.number)
		if field == nil {
			return nil
		}
		switch wanted := wireTypeOf(field.Kind()); {
		case f.kind == wanted && field.Message() != nil:
			return w.measure(field.Message(), f.data, depth+1)
		case f.kind == wanted:
			return nil
		case f.kind == protowire.BytesType && field.IsList() && field.Message() == nil: // packed
			for rest := f.data; len(rest) > 0; w.values++ {
				rest = rest[max(protowire.ConsumeFieldValue(f.number, wanted, rest), 1):]
			}
			return w.check()
		}
		return fmt.Errorf("field %d (%s) is not of the type %s", f.number, field.Name(), field.Kind())
	})
}

func wireTypeOf(kind protoreflect.Kind) protowire.Type {
	switch kind {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
}

// message writes the default values too: a sender omits a total of 0, and a selector must still find it.
func (w protobufWriter) message(m protoreflect.Message, depth int) error {
	if known, err := w.wellKnown(m, depth); known {
		return err
	}
	w.raw("{")
	defer w.raw("}")
	fields := m.Descriptor().Fields()
	w.values += fields.Len() / bytesPerValue // absent fields take time too
	for i := range fields.Len() {
		f := fields.Get(i)
		if !f.HasPresence() || m.Has(f) || f.HasDefault() && f.ContainingOneof() == nil {
			w.key(string(f.Name()))
			if err := cmp.Or(w.field(f, m.Get(f), depth+1), w.check()); err != nil {
				return err
			}
		}
	}
	return cmp.Or(w.numberedFields(m.GetUnknown(), depth+1), w.check())
}

func (w protobufWriter) field(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) (err error) {
	switch {
	case f.IsList():
		w.raw("[")
		for i := 0; i < v.List().Len() && err == nil; i++ {
			w.next()
			err = cmp.Or(w.value(f, v.List().Get(i), depth), w.check())
		}
		w.raw("]")
	case f.IsMap():
		var keys []protoreflect.MapKey
		for key := range v.Map().Range {
			keys = append(keys, key)
		}
		slices.SortFunc(keys, func(a, b protoreflect.MapKey) int { return cmp.Compare(a.String(), b.String()) })
		w.raw("{")
		for i := 0; i < len(keys) && err == nil; i++ {
			w.key(strings.ToValidUTF8(keys[i].String(), "\uFFFD"))
			err = cmp.Or(w.value(f.MapValue(), v.Map().Get(keys[i]), depth), w.check())
		}
		w.raw("}")
	default:
		err = w.value(f, v, depth)
	}
	return err
}

func (w protobufWriter) value(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int) error {
	switch {
	case f.Message() != nil:
		return w.message(v.Message(), depth)
	case f.Enum() == nil:
		return w.scalar(v.Interface())
	case f.Enum().FullName() == "google.protobuf.NullValue":
		return w.scalar(nil)
	}
	if named := f.Enum().Values().ByNumber(v.Enum()); named != nil {
		return w.scalar(string(named.Name()))
	}
	return w.scalar(int32(v.Enum()))
}

// wellKnown writes the types that have a JSON form of their own. A descriptor set may define them wrongly, so it assumes no field.
func (w protobufWriter) wellKnown(m protoreflect.Message, depth int) (known bool, err error) {
	t := m.Descriptor()
	if t.FullName().Parent() != "google.protobuf" || t.Fields().Len() == 0 {
		return false, nil
	}
	switch first := t.Fields().Get(0); t.Name() {
	case "Timestamp":
		w.time(time.Unix(fieldOf[int64](m, 1), int64(fieldOf[int32](m, 2))), "Z")
	case "Duration":
		w.float(float64(fieldOf[int64](m, 1))+float64(fieldOf[int32](m, 2))/1e9, 64)
	case "Value":
		for f, v := range m.Range {
			return true, w.field(f, v, depth+1)
		}
		w.raw("null")
	case "Struct", "ListValue", "BoolValue", "StringValue", "BytesValue", "FloatValue", "DoubleValue", "Int32Value", "Int64Value", "UInt32Value", "UInt64Value":
		if first.HasPresence() {
			return false, nil
		}
		err = w.field(first, m.Get(first), depth+1)
	case "Any":
		err = w.any(fieldOf[string](m, 1), fieldOf[[]byte](m, 2), depth+1)
	default:
		return false, nil
	}
	return true, err
}

func fieldOf[T any](m protoreflect.Message, number protowire.Number) (value T) {
	if f := m.Descriptor().Fields().ByNumber(number); f != nil {
		value, _ = m.Get(f).Interface().(T)
	}
	return value
}

func (w protobufWriter) any(url string, data []byte, depth int) error {
	w.values += len(data) / bytesPerValue // each level holds a copy
	w.raw(`{"type_url":`)
	defer w.raw("}")
	w.text(url)
	w.key("value")
	if types := inFormat(w.schemas.named(url), formatProtobuf); len(types) > 0 {
		return w.decode(types[0].descriptor, data, depth)
	}
	return w.numberedMessage(data, depth)
}
