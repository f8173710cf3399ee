package model

import "reflect"

// Clone returns an independent copy. It uses reflection, so that a new field cannot be forgotten.
func (b *Broker) Clone() *Broker {
	copies{}.deepen(reflect.ValueOf(&b).Elem())
	return b
}

// copies maps each pointer that has been copied to its copy.
type copies map[any]reflect.Value

// deepen replaces everything that the settable value v refers to by a copy. Messages and tables are immutable.
func (c copies) deepen(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		for i := range v.NumField() {
			f := v.Field(i)
			c.deepen(reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()) // settable even if unexported
		}
	case kind == reflect.Pointer && !v.IsNil() && v.Type() != reflect.TypeFor[*Message]():
		to, known := c[v.Interface()]
		if !known {
			to = reflect.New(v.Type().Elem())
			c[v.Interface()] = to
			to.Elem().Set(v.Elem())
			c.deepen(to.Elem())
		}
		v.Set(to)
	case kind == reflect.Slice && !v.IsNil():
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			c.deepen(v.Index(i))
		}
	case kind == reflect.Map && !v.IsNil() && v.Type() != reflect.TypeFor[Table]():
		to, element := reflect.MakeMapWithSize(v.Type(), v.Len()), reflect.New(v.Type().Elem()).Elem()
		for key, value := range v.Seq2() {
			element.Set(value)
			c.deepen(element)
			to.SetMapIndex(key, element)
		}
		v.Set(to)
	}
}
