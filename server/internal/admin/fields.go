package admin

import (
	"reflect"
	"strings"
)

// columnsOf returns a column for each field of a struct of package api.
func columnsOf[T any]() columns[T] {
	c := columns[T]{}
	eachField(reflect.TypeFor[T](), func(name string, read func(reflect.Value) any) {
		c[name] = func(_ *request, of *T) any { return read(reflect.ValueOf(of).Elem()) }
	})
	return c
}

// objectOf converts a struct of package api to an object, whose fields can be selected, extended and encoded in sorted order.
func objectOf(v any) object {
	o := object{}
	eachField(reflect.TypeOf(v), func(name string, read func(reflect.Value) any) {
		if field := read(reflect.ValueOf(v)); field != (absent{}) {
			o[name] = field
		}
	})
	return o
}

// eachField passes the JSON name of each field of a struct, and a function that reads the field. The only option that a tag may have
// is omitzero, and a pointer must have it.
func eachField(t reflect.Type, use func(name string, read func(reflect.Value) any)) {
	for _, f := range reflect.VisibleFields(t) {
		if f.Anonymous {
			continue
		}
		name, optional := strings.CutSuffix(f.Tag.Get("json"), ",omitzero")
		use(name, func(of reflect.Value) any {
			v, err := of.FieldByIndexErr(f.Index) // fails in an embedded nil pointer
			if err != nil || optional && v.IsZero() {
				return absent{}
			}
			if v = reflect.Indirect(v); v.Kind() == reflect.Struct {
				return objectOf(v.Interface())
			}
			return v.Interface()
		})
	}
}

// optional returns the value of an optional field: nil unless it is present.
func optional[T any](v T, present bool) *T {
	if !present {
		return nil
	}
	return new(v)
}
