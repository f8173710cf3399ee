package amqp010

import (
	"errors"
	"math"
	"reflect"
	"testing"
)

var everyType = map[string]any{
	"void": nil, "bool": true, "int8": int8(-1), "uint8": uint8(2), "int16": int16(-3), "uint16": uint16(4), "int32": int32(-5), "uint32": uint32(6),
	"int64": int64(-7), "uint64": uint64(8), "float": float32(1.5), "double": 2.5, "time": Datetime(9), "uuid": UUID{1, 2}, "text": "ä",
	"bytes": []byte{0}, "map": map[string]any{"inner": false}, "list": []any{int8(1), "two", []any{}},
	"decimal": Value{TypeDec32, []byte{1, 0, 0, 0, 5}}, "unknown": Value{0x5f, make([]byte, 32)},
}

func TestMapsPreserveTypes(t *testing.T) {
	m := MapOf(everyType)
	if got, err := m.Decode(), m.Check(); err != nil || !reflect.DeepEqual(got, everyType) {
		t.Errorf("got %v, %v; want %v", got, err, everyType)
	}
}

func TestValuesOfAnyWidthAreRead(t *testing.T) {
	m := Map(unhex(t, "00000003 0161 11 fffe 0162 80 02 6869 0163 aa 00000007 02 00000002 0102"))
	a, _ := m.Lookup("a")
	if n, ok := a.Int(); n != -2 || !ok {
		t.Errorf("a is %d, %t", n, ok)
	}
	b, _ := m.Lookup("b")
	if text, ok := b.Text(); string(text) != "hi" || !ok {
		t.Errorf("b is %q, %t", text, ok)
	}
	if c, _ := m.Lookup("c"); !reflect.DeepEqual(c.Decode(), []any{uint8(1), uint8(2)}) {
		t.Errorf("c is %v", c.Decode())
	}
	if v, ok := m.Lookup("d"); ok {
		t.Errorf("d is %v", v)
	}
	if n, ok := ValueOf(uint64(math.MaxUint64)).Int(); ok {
		t.Errorf("the largest uint64 is %d", n)
	}
}

func TestNestingIsBounded(t *testing.T) {
	m := MapOf(nil)
	for depth := 1; depth <= MaxDepth; depth++ {
		if err := m.Check(); err != nil {
			t.Fatalf("depth %d: %v", depth, err)
		}
		m = MapOf(map[string]any{"": m})
	}
	if err := m.Check(); !errors.Is(err, errDepth) {
		t.Errorf("got %v, want %v", err, errDepth)
	}
}
