package amqp1

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"
)

// Optional is a field that may be absent, and whose default is not its type's zero value.
type Optional[T any] struct {
	Value T
	Set   bool
}

// Some returns a field that is present.
func Some[T any](v T) Optional[T] { return Optional[T]{v, true} }

// Or returns the field's value, or fallback if it is absent.
func (o Optional[T]) Or(fallback T) T {
	if o.Set {
		return o.Value
	}
	return fallback
}

// fields reads the fields of a composite type in order. After an error, all further fields are null.
type fields struct {
	code  Code
	items Items
	err   error
}

func fieldsOf(code Code, list Value) fields {
	if list.Kind() != KindList {
		return fields{code: code, err: Errorf(DecodeError, "%s is a %s, not a list", code, list.Kind())}
	}
	return fields{code: code, items: list.Items()}
}

func (f *fields) fail(err error) {
	if f.err == nil && err != nil {
		if f.err = err; f.items.err != nil { // a malformed list makes its fields look absent
			f.err = f.items.err
		}
		f.items = Items{}
	}
}

// end returns the first error.
func (f *fields) end() error {
	if f.items.left > 0 {
		f.fail(Errorf(DecodeError, "%s has more fields than the standard defines", f.code))
	}
	f.fail(f.items.err)
	return f.err
}

// need fails if the next field is null.
func (f *fields) need(name string) {
	if f.items.left == 0 || Value(f.items.rest).IsNull() {
		f.fail(Errorf(InvalidField, "the field %s of %s is mandatory", name, f.code))
	}
}

// next returns the next field if it has the given kind, and nil if it is null.
func (f *fields) next(name string, kind Kind) Value {
	v := f.items.Next()
	if v.IsNull() {
		return nil
	}
	if v.Kind() != kind {
		f.wrongType(name, v, kind.String())
		return nil
	}
	return v
}

func (f *fields) wrongType(name string, v Value, want string) {
	f.fail(Errorf(InvalidField, "the field %s of %s has the type %s, not %s", name, f.code, v.Kind(), want))
}

func (f *fields) optionalBool(name string) (b Optional[bool]) {
	b.Value, b.Set = f.next(name, KindBool).Bool()
	return b
}

func (f *fields) bool(name string) bool { return f.optionalBool(name).Value }

func number[T uint8 | uint16 | uint32 | uint64](f *fields, name string, kind Kind) (n Optional[T]) {
	if v := f.next(name, kind); v != nil {
		return Some(T(unsigned(v[1:])))
	}
	return n
}

func (f *fields) optionalUint(name string) Optional[uint32] { return number[uint32](f, name, KindUint) }

func (f *fields) uint(name string) uint32 { return f.optionalUint(name).Value }

func (f *fields) neededUint(name string) uint32 {
	f.need(name)
	return f.uint(name)
}

// choice reads a ubyte that may be at most highest.
func (f *fields) choice(name string, highest uint8) Optional[uint8] {
	n := number[uint8](f, name, KindUbyte)
	if n.Value > highest {
		f.fail(Errorf(InvalidField, "the field %s of %s is %d; the highest value is %d", name, f.code, n.Value, highest))
	}
	return n
}

func (f *fields) binary(name string) []byte { return f.next(name, KindBinary).Data() }

// text reads a string or a symbol; clients confuse the two.
func (f *fields) text(name string) (text Optional[string]) {
	v := f.items.Next()
	data, ok := v.Text()
	switch {
	case v.IsNull():
	case !ok:
		f.wrongType(name, v, "string or symbol")
	case !utf8.Valid(data):
		f.fail(Errorf(DecodeError, "the field %s of %s is not UTF-8", name, f.code))
	default:
		text = Some(string(data))
	}
	return text
}

func (f *fields) string(name string) string { return f.text(name).Value }

func (f *fields) symbol(name string) Symbol { return Symbol(f.string(name)) }

// prose reads a string that names nothing, and so need not be valid.
func (f *fields) prose(name string) string {
	return strings.ToValidUTF8(string(f.next(name, KindString).Data()), "?")
}

// decode converts a field. Its receiver may keep the result, so a few bytes must not stand for a large array.
func (f *fields) decode(v Value) any {
	result, err := decode(v, 256)
	f.fail(err)
	return result
}

// symbols reads a field that may hold one symbol or several.
func (f *fields) symbols(name string) (all []Symbol) {
	v := f.items.Next()
	var items []any
	switch decoded := f.decode(v).(type) {
	case nil:
	case Array:
		items = decoded
	case List:
		items = decoded
	default:
		items = []any{decoded}
	}
	for _, item := range items {
		text, ok := Text(item)
		if !ok {
			f.wrongType(name, v, "symbol or array of symbols")
			return nil
		}
		all = append(all, Symbol(text))
	}
	return all
}

func (f *fields) dictionary(name string) Map {
	m, _ := f.decode(f.next(name, KindMap)).(Map)
	return m
}

// composite returns the fields of the next field, which must have the given type. ok is false if it is null.
func (f *fields) composite(name string, want Code) (inner fields, ok bool) {
	v := f.next(name, KindDescribed)
	if v == nil {
		return inner, false
	}
	code, list := v.Code()
	if code != want {
		f.wrongType(name, v, want.String())
		return inner, false
	}
	return fieldsOf(code, list), true
}

// composite writes the fields of a composite type in order. Fields that have their default are null, and trailing nulls are left out.
type composite struct {
	b           []byte
	start, stop int // of the list, and of its last field that is not null
	count, kept int // fields, and those up to stop
}

func beginComposite(dst []byte, code Code) composite {
	dst, start := BeginCompound(AppendDescriptor(dst, code))
	return composite{b: dst, start: start, stop: len(dst)}
}

func (w *composite) end() []byte { return EndList(w.b[:w.stop], w.start, w.kept) }

// add records the field that has been appended to w.b, giving b.
func (w *composite) add(b []byte) {
	if w.count++; b[len(w.b)] != typeNull {
		w.stop, w.kept = len(b), w.count
	}
	w.b = b
}

// skip adds a null if absent is true, and returns absent.
func (w *composite) skip(absent bool) bool {
	if absent {
		w.b = append(w.b, typeNull)
		w.count++
	}
	return absent
}

func (w *composite) bool(b bool) { w.add(AppendBool(w.b, b)) }

func (w *composite) flag(b bool) {
	if !w.skip(!b) {
		w.bool(b)
	}
}

func (w *composite) ubyte(n Optional[uint8]) {
	if !w.skip(!n.Set) {
		w.add(AppendUbyte(w.b, n.Value))
	}
}

func (w *composite) ushort(n Optional[uint16]) {
	if !w.skip(!n.Set) {
		w.add(binary.BigEndian.AppendUint16(append(w.b, typeUshort), n.Value))
	}
}

func (w *composite) uint(n uint32) { w.add(AppendUint(w.b, n)) }

func (w *composite) optionalUint(n Optional[uint32]) {
	if !w.skip(!n.Set) {
		w.uint(n.Value)
	}
}

func (w *composite) nonZeroUint(n uint32) { w.optionalUint(Optional[uint32]{n, n != 0}) }

func (w *composite) binary(b []byte) {
	if !w.skip(b == nil) {
		w.add(AppendBinary(w.b, b))
	}
}

func (w *composite) string(s string) {
	if !w.skip(s == "") {
		w.add(AppendString(w.b, s))
	}
}

func (w *composite) symbol(s Symbol) {
	if !w.skip(s == "") {
		w.add(AppendSymbol(w.b, s))
	}
}

func (w *composite) symbols(all []Symbol) {
	if w.skip(len(all) == 0) {
		return
	}
	items := make(Array, len(all))
	for i, s := range all {
		items[i] = s
	}
	w.add(Append(w.b, items))
}

func (w *composite) dictionary(m Map) {
	if !w.skip(m == nil) {
		w.add(Append(w.b, m))
	}
}
