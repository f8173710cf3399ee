package amqp010

import (
	"bytes"
	"encoding/hex"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func unhex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// fill gives every field a value that is not zero, and that differs from its neighbours'.
func fill(v reflect.Value, n *uint8) {
	*n++
	switch p := v.Addr().Interface().(type) {
	case *Map:
		*p = MapOf(map[string]any{"n": *n})
	case *SequenceSet:
		*p = SetOf(1, 2, 100+uint32(*n))
	case *Struct:
		*p = &RecoverResult{InDoubt: []Xid{{1, "global", "branch"}, {}}}
	default:
		fillByKind(v, n)
	}
}

func fillByKind(v reflect.Value, n *uint8) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString(strings.Repeat("s", int(*n)))
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, n)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), n)
		}
	default:
		v.SetUint(uint64(*n))
	}
}

func filled[T any](pointer T) T {
	fill(reflect.ValueOf(pointer).Elem(), new(uint8))
	return pointer
}

// examples returns every method and result, with all fields set.
func examples() (all []Method) {
	for _, code := range slices.Sorted(maps.Keys(methods)) {
		all = append(all, filled(methods[code].make()))
	}
	for _, code := range slices.Sorted(maps.Keys(structs)) {
		all = append(all, &ExecutionResult{CommandID: 1, Value: filled(structs[code]())})
	}
	return all
}

func TestEveryMethodSurvivesEncoding(t *testing.T) {
	for _, want := range examples() {
		a := assemble(t, Framer{Channel: 7}.AppendSync(nil, want))[0]
		got, sync, err := a.Decode()
		if err != nil || !reflect.DeepEqual(got, want) || sync == want.Code().IsControl() || a.Channel != 7 {
			t.Errorf("%v: got %+v with sync %t on channel %d, %v; want %+v", want.Code(), got, sync, a.Channel, err, want)
		}
		for whole := a.Method; len(a.Method) > 0; {
			a.Method = a.Method[:len(a.Method)-1]
			if _, _, err := a.Decode(); err == nil {
				t.Errorf("%v: %d of %d bytes are decoded", want.Code(), len(a.Method), len(whole))
			}
		}
	}
}

func TestCommandsAreEncodedAsTheStandardSays(t *testing.T) {
	for text, want := range map[string]Method{
		"0801 0100 2900 0171":                                            &QueueDeclare{Queue: "q", Durable: true, AutoDelete: true},
		"0402 0100 0100 0008 ffffffff 00000001":                          &MessageAccept{Transfers: SequenceSet{{1<<32 - 1, 1}}},
		"0604 0100 0300 0000000c 0604 0700 00000001 0167 0162":           &DtxCommit{Xid: Xid{1, "g", "b"}, OnePhase: true},
		"0302 0100 0300 00000005 00000006 0601 0100 0002":                &ExecutionResult{CommandID: 5, Value: &XAResult{Status: XATimedOut}},
		"0302 0100 0300 00000005 0000000c 0801 c000 00000000 00000000":   &ExecutionResult{CommandID: 5, Value: &QueueQueryResult{}},
		"0302 0100 0300 00000005 0000000d 0603 0100 00000005 ab00000000": &ExecutionResult{CommandID: 5, Value: &RecoverResult{}},
	} {
		if got := (Framer{}).Append(nil, want)[FrameHeaderSize:]; !bytes.Equal(got, unhex(t, text)) {
			t.Errorf("%+v is encoded as %x, want %s", want, got, text)
		}
	}
}

func TestAbsentAndUnknownFields(t *testing.T) {
	for text, want := range map[string]Method{
		"0401 0100 0000":           &MessageTransfer{AcceptMode: AcceptNone},
		"0401 0100 0200 00":        &MessageTransfer{AcceptMode: AcceptExplicit},
		"0407 00 0100 0171":        &MessageSubscribe{Queue: "q"},
		"0607 0100 0100 00000000":  &DtxPrepare{},
		"0803 0100 0300 0171 ffff": &QueuePurge{Queue: "q"},
		"0901 0100 ffff":           &Unknown{0x0901},
		"0201 0100 0000":           &Unknown{CodeSessionAttach}, // a control in a command segment
	} {
		got, _, err := (&Assembly{Type: SegmentCommand, Method: unhex(t, text)}).Decode()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestMalformedCommandsAreRefused(t *testing.T) {
	for text, want := range map[string]error{
		"0803 0100 0100 0171 00":                                      errTrailing,
		"0402 0100 0100 0004 00000001":                                errSetSize,
		"0402 0100 0100 0008 00000002 00000001":                       errRange,
		"0402 0100 0100 0008 00000000 ffffffff":                       errRange,
		"0607 0100 0100 00000004 0601 0000":                           errStructType,
		"0801 0100 4000 ffffffff":                                     errTruncated,
		"0801 0100 4000 00000004 ffffffff":                            errCount,
		"0801 0100 4000 00000006 00000001 00 b0":                      errReservedType,
		"0801 0100 4000 0000000f 00000001 00 aa 00000005 f0 ffffffff": errCount,
		"0302 0100 0200 0000000e 0603 0100 00000006 02 00000001 00":   errElementType,
	} {
		if _, _, err := (&Assembly{Type: SegmentCommand, Method: unhex(t, text)}).Decode(); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
	}
}

func TestLongTextIsCutBetweenCharacters(t *testing.T) {
	m, _, err := assemble(t, Framer{}.Append(nil, &ConnectionClose{ReplyText: strings.Repeat("ä", 200)}))[0].Decode()
	if err != nil {
		t.Fatal(err)
	}
	if text := m.(*ConnectionClose).ReplyText; len(text) != 254 || !utf8.ValidString(text) {
		t.Errorf("the text is %q", text)
	}
}

func TestHeadersKeepAbsentAndEmptyFieldsApart(t *testing.T) {
	got := *filled(&Header{})
	for _, want := range []Header{
		got,
		{},
		{HasDelivery: true, Delivery: DeliveryProperties{Priority: Some[uint8](0), Exchange: []byte{}}},
		{HasMessage: true, Message: MessageProperties{ReplyTo: Some(ReplyTo{}), MessageID: Some(UUID{}), ApplicationHeaders: Map{}}},
	} {
		const fragmentProperties = "00000004 0402 0300"
		if err := got.Decode(want.Append(unhex(t, fragmentProperties))); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
}
