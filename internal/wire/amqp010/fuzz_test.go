package amqp010

import (
	"bytes"
	"reflect"
	"testing"
)

// The assemblies do not depend on how the input is cut into reads.
func FuzzAssembler(f *testing.F) {
	for _, size := range []int{0, FrameHeaderSize + 4} {
		framer := Framer{Channel: 1, MaxFrameSize: size}
		f.Add(framer.Append(framer.AppendTransfer(nil, &MessageTransfer{}, true, []byte("header"), []byte("body")), &SessionFlush{}))
		f.Add(framer.AppendTransfer(nil, &MessageTransfer{}, false, nil, make([]byte, 40)))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		small := Assembler{MaxSegmentSize: 32, MaxBodySize: 32, MaxPending: 1000}
		a, b := small, small
		whole, wholeErr := feed(&a, input, len(input))
		single, singleErr := feed(&b, input, 1)
		if (wholeErr == nil) != (singleErr == nil) || !reflect.DeepEqual(whole, single) {
			t.Errorf("at once %+v, %v; by single bytes %+v, %v", whole, wholeErr, single, singleErr)
		}
	})
}

func FuzzMethod(f *testing.F) {
	for _, m := range examples() {
		f.Add(Framer{}.Append(nil, m)[FrameHeaderSize:], m.Code().IsControl())
	}
	f.Fuzz(func(t *testing.T, segment []byte, control bool) {
		a := Assembly{Type: SegmentCommand, Method: segment}
		if control {
			a.Type = SegmentControl
		}
		m, _, err := a.Decode()
		if a.IsTransfer() {
			used := filled(&MessageTransfer{})
			if _, transferErr := a.DecodeTransfer(used); (err == nil) != (transferErr == nil) || err == nil && !reflect.DeepEqual(m, used) {
				t.Fatalf("Decode gives %+v, %v, but DecodeTransfer %+v, %v", m, err, used, transferErr)
			}
		}
		if _, unknown := m.(*Unknown); err != nil || unknown || len(segment) > 1<<15 {
			return
		}
		if again, _, err := assemble(t, Framer{}.Append(nil, m))[0].Decode(); err != nil || !reflect.DeepEqual(again, m) {
			t.Errorf("%+v becomes %+v, %v", m, again, err)
		}
	})
}

func FuzzHeader(f *testing.F) {
	f.Add(filled(&Header{}).Append(nil))
	f.Fuzz(func(t *testing.T, segment []byte) {
		var h, again Header
		if h.Decode(segment) != nil {
			return
		}
		if err := again.Decode(h.Append(nil)); err != nil || !reflect.DeepEqual(again, h) {
			t.Errorf("%+v becomes %+v, %v", h, again, err)
		}
	})
}

func FuzzMap(f *testing.F) {
	f.Add([]byte(MapOf(everyType)))
	f.Add(unhex(f, "00000001 0163 aa 00000007 02 00000002 0102"))
	f.Fuzz(func(t *testing.T, b []byte) {
		m := Map(b)
		if len(m) == 0 || m.Check() != nil {
			return
		}
		copied := MapOf(nil)
		for key, v := range m.All() {
			copied = copied.Add(key, v)
		}
		if !bytes.Equal(copied, m) {
			t.Errorf("%x is copied as %x", m, copied)
		}
		if err := MapOf(m.Decode()).Check(); err != nil {
			t.Errorf("after decoding and encoding: %v", err)
		}
	})
}
