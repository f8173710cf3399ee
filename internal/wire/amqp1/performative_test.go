package amqp1_test

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	. "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// composite returns a described list.
func composite(code uint64, fields ...any) Described {
	return Described{code, append(List{}, fields...)}
}

func symbols(names ...string) (a Array) {
	for _, name := range names {
		a = append(a, Symbol(name))
	}
	return a
}

var (
	someMap    = Map{{Symbol("k"), "v"}}
	otherMap   = Map{{Symbol("n"), int32(1)}}
	someError  = &Error{Condition: NotFound, Description: "text", Info: someMap}
	errorList  = composite(0x1d, Symbol("amqp:not-found"), "text", someMap)
	someTxn    = []byte("txn")
	acceptance = State{Code: CodeAccepted}
)

// performatives has every field of every performative, in the order and with the types of the standard.
var performatives = []struct {
	name      string
	mandatory []int
	encoded   Described
	decoded   Performative
}{
	{
		"open",
		[]int{0},
		composite(0x10, "c", "h", uint32(512), uint16(2), uint32(3), symbols("a"), symbols("b"), symbols("c", "d"), symbols("e"), someMap),
		&Open{"c", "h", Some[uint32](512), Some[uint16](2), 3, []Symbol{"a"}, []Symbol{"b"}, []Symbol{"c", "d"}, []Symbol{"e"}, someMap},
	},
	{
		"begin",
		[]int{1, 2, 3},
		composite(0x11, uint16(1), uint32(2), uint32(3), uint32(4), uint32(5), symbols("a"), symbols("b"), someMap),
		&Begin{Some[uint16](1), 2, 3, 4, Some[uint32](5), []Symbol{"a"}, []Symbol{"b"}, someMap},
	},
	{
		"attach",
		[]int{0, 1, 2},
		composite(0x12, "n", uint32(1), true, uint8(1), uint8(1),
			composite(0x28, "s", uint32(2), Symbol("never"), uint32(3), true, someMap, Symbol("copy"), otherMap, composite(0x26), symbols("o"), symbols("c")),
			composite(0x29, "t", uint32(1), Symbol("link-detach"), uint32(4), true, otherMap, symbols("d")),
			otherMap, true, uint32(5), uint64(6), symbols("a"), symbols("b"), someMap),
		&Attach{
			"n", 1, Receiver, Settled, Second,
			&Source{Terminus{"s", 2, "never", 3, true, someMap, []Symbol{"c"}}, "copy", otherMap, State{Code: CodeReleased}, []Symbol{"o"}},
			&Target{Terminus: Terminus{"t", 1, "link-detach", 4, true, otherMap, []Symbol{"d"}}},
			otherMap, true, Some[uint32](5), 6,
			[]Symbol{"a"},
			[]Symbol{"b"},
			someMap, true,
		},
	},
	{
		"flow",
		[]int{1, 2, 3},
		composite(0x13, uint32(1), uint32(2), uint32(3), uint32(4), uint32(5), uint32(6), uint32(7), uint32(8), true, true, someMap),
		&Flow{Some[uint32](1), 2, 3, 4, Some[uint32](5), Some[uint32](6), Some[uint32](7), Some[uint32](8), true, true, someMap},
	},
	{
		"transfer",
		[]int{0},
		composite(0x14, uint32(1), uint32(2), []byte("tag"), uint32(3), false, true, uint8(1), composite(0x24), true, true, true),
		&Transfer{1, Some[uint32](2), []byte("tag"), Some[uint32](3), Some(false), true, Some[uint8](1), acceptance, true, true, true},
	},
	{
		"disposition",
		[]int{0, 1},
		composite(0x15, true, uint32(1), uint32(2), true, composite(0x24), true),
		&Disposition{Receiver, 1, Some[uint32](2), true, acceptance, true},
	},
	{"detach", []int{0}, composite(0x16, uint32(1), true, errorList), &Detach{1, true, someError}},
	{"end", nil, composite(0x17, errorList), &End{someError}},
	{"close", nil, composite(0x18, errorList), &Close{someError}},
	{"sasl-mechanisms", []int{0}, composite(0x40, symbols("A", "B")), &SASLMechanisms{[]Symbol{"A", "B"}}},
	{"sasl-init", []int{0}, composite(0x41, Symbol("A"), []byte{}, "h"), &SASLInit{"A", []byte{}, "h"}},
	{"sasl-challenge", []int{0}, composite(0x42, []byte("c")), &SASLChallenge{[]byte("c")}},
	{"sasl-response", []int{0}, composite(0x43, []byte("r")), &SASLResponse{[]byte("r")}},
	{"sasl-outcome", []int{0}, composite(0x44, uint8(4), []byte("d")), &SASLOutcome{SASLSysTemp, []byte("d")}},
}

func wantDecoded(t *testing.T, encoded any, want Performative) {
	t.Helper()
	got, payload, err := Decode(append(Encode(encoded), "payload"...))
	if err != nil || !reflect.DeepEqual(got, want) || string(payload) != "payload" {
		t.Errorf("%v is decoded as %+v and %q (%v), want %+v", encoded, got, payload, err, want)
	}
}

func wantRefused(t *testing.T, encoded any, condition Symbol) {
	t.Helper()
	_, _, err := Decode(Encode(encoded))
	wantCondition(t, fmt.Sprint(encoded), err, condition)
}

func TestPerformativesHaveTheStandardFields(t *testing.T) {
	for _, c := range performatives {
		if got, want := c.decoded.Append(nil), Encode(c.encoded); !bytes.Equal(got, want) {
			t.Errorf("%s is encoded as\n%x, want\n%x", c.name, got, want)
		}
		if got := c.decoded.Code().String(); got != c.name {
			t.Errorf("%s is called %s", c.name, got)
		}
		long := Value(append(unhex("80 00000000000000"), byte(c.decoded.Code())))
		for _, descriptor := range []any{c.encoded.Descriptor, long, Symbol("amqp:" + c.name + ":list")} { // A1-TYPE-31
			wantDecoded(t, Described{descriptor, c.encoded.Value}, c.decoded)
		}
	}
}

func TestEachFieldIsChecked(t *testing.T) { // A1-TYPE-34, A1-TYPE-36
	for _, c := range performatives {
		code, fields := c.encoded.Descriptor.(uint64), c.encoded.Value.(List)
		wantRefused(t, composite(code, append(slices.Clone(fields), nil)...), DecodeError)
		wantRefused(t, Described{code, Map{}}, DecodeError)
		for i := range fields {
			changed := slices.Clone(fields)
			changed[i] = 1.5
			wantRefused(t, composite(code, changed...), InvalidField)

			changed[i] = nil
			if slices.Contains(c.mandatory, i) {
				wantRefused(t, composite(code, changed...), InvalidField)
				wantRefused(t, composite(code, fields[:i]...), InvalidField)
				continue
			}
			// A null changes its own field and no other.
			want := reflect.New(reflect.TypeOf(c.decoded).Elem())
			want.Elem().Set(reflect.ValueOf(c.decoded).Elem())
			want.Elem().Field(i).SetZero()
			if a, ok := want.Interface().(*Attach); ok && i == 3 {
				a.SenderSettleMode = Mixed
			}
			wantDecoded(t, composite(code, changed...), want.Interface().(Performative))
			wantDecoded(t, Value(want.Interface().(Performative).Append(nil)), want.Interface().(Performative))
		}
	}
}

func TestTrailingFieldsAreLeftOut(t *testing.T) { // A1-TYPE-34
	wantDecoded(t, composite(0x12, "n", uint32(0), false), &Attach{Name: "n", SenderSettleMode: Mixed, Identified: true})
	if got, want := (&Detach{}).Append(nil), unhex("005316 c00201 43"); !bytes.Equal(got, want) {
		t.Errorf("detach is %x, want %x", got, want)
	}
}

func TestOneSymbolIsLikeAnArrayOfOne(t *testing.T) { // A1-TYPE-35
	for _, mechanisms := range []any{Symbol("A"), symbols("A"), Value(unhex("e0 04 01 a3 0141"))} {
		wantDecoded(t, composite(0x40, mechanisms), &SASLMechanisms{[]Symbol{"A"}})
	}
	wantRefused(t, composite(0x40, Array{true}), InvalidField)
}

func attachOf(source, target any) Described {
	return composite(0x12, "n", uint32(0), true, nil, nil, source, target)
}

func TestInvalidPerformativesAreRefused(t *testing.T) {
	for _, encoded := range []any{
		nil,
		List{},
		composite(0x66), composite(0x1d, Symbol("e")), composite(0x110, "c"),
		Described{Symbol("amqp:nothing:list"), List{}},
		composite(0x10, "\xff"), attachOf(composite(0x28, "\xff"), nil), // A1-TYPE-37
		composite(0x10, "c", Value(unhex("c00105"))),
		attachOf(Described{uint64(0x28), "q"}, nil),
		composite(0x18, composite(0x1d, Symbol("e"), nil, Map{{Symbol("nulls"), make(Array, 1000)}})),
	} {
		wantRefused(t, encoded, DecodeError)
	}
	for _, encoded := range []any{
		composite(0x12, "n", uint32(0), true, uint8(3)), composite(0x12, "n", uint32(0), true, nil, uint8(2)),
		attachOf(composite(0x29), nil), attachOf(nil, composite(0x28)), attachOf(composite(0x28, uint32(1)), nil),
		composite(0x18, composite(0x1d)), composite(0x18, composite(0x24)), composite(0x44, uint8(5)),
		composite(0x14, uint32(0), uint32(0), make([]byte, 33)),
		composite(0x15, true, uint32(0), nil, true, composite(0x34)),
	} {
		wantRefused(t, encoded, InvalidField)
	}
}

func TestInvalidTextOfAnErrorIsRepaired(t *testing.T) {
	wantDecoded(t, composite(0x18, composite(0x1d, Symbol("e"), "a\xffb")), &Close{&Error{Condition: "e", Description: "a?b"}})
}

func TestCoordinatorIsATarget(t *testing.T) {
	a := &Attach{Name: "n", Role: Receiver, SenderSettleMode: Mixed, Target: &Target{Terminus{Capabilities: []Symbol{"c"}}, true}, Identified: true}
	wantDecoded(t, attachOf(nil, composite(0x30, Symbol("c"))), a)
	wantDecoded(t, Value(a.Append(nil)), a)
}

func TestDeliveryStates(t *testing.T) {
	modified := State{Code: CodeModified, DeliveryFailed: true, UndeliverableHere: true, Annotations: Encode(someMap)}
	for _, c := range []struct {
		encoded Described
		state   State
	}{
		{composite(0x23, uint32(0), uint64(0)), State{Code: CodeReceived}},
		{composite(0x24), acceptance},
		{composite(0x25, errorList), State{Code: CodeRejected, Error: someError}},
		{composite(0x26), State{Code: CodeReleased}},
		{composite(0x27, true, true, someMap), modified},
		{composite(0x27, nil, true), State{Code: CodeModified, UndeliverableHere: true}},
		{composite(0x33, someTxn), State{Code: CodeDeclared, TxnID: someTxn}},
		{composite(0x34, someTxn), State{TxnID: someTxn}},
		{composite(0x34, someTxn, composite(0x24)), State{Code: CodeAccepted, TxnID: someTxn}},
	} {
		d, encoded := &Disposition{State: c.state}, composite(0x15, false, uint32(0), nil, nil, c.encoded)
		wantDecoded(t, encoded, d)
		if got, want := d.Append(nil), Encode(encoded); !bytes.Equal(got, want) {
			t.Errorf("%+v is encoded as %x, want %x", c.state, got, want)
		}
		if c.state.InTransaction() != (c.encoded.Descriptor == uint64(0x34)) {
			t.Errorf("%+v: InTransaction is %v", c.state, c.state.InTransaction())
		}
	}
	wantDecoded(t, composite(0x15, false, uint32(0), nil, nil, composite(0x99)), &Disposition{State: State{Code: CodeUnknown}})
}

func TestControlMessages(t *testing.T) {
	for _, c := range []struct {
		encoded Described
		control Control
	}{
		{composite(0x31), Control{Code: CodeDeclare}},
		{composite(0x31, []byte("xid")), Control{Code: CodeDeclare, Global: true}},
		{composite(0x32, someTxn, true), Control{Code: CodeDischarge, TxnID: someTxn, Fail: true}},
	} {
		if got, err := ParseControl(Encode(c.encoded)); err != nil || !reflect.DeepEqual(got, c.control) {
			t.Errorf("%v is decoded as %+v (%v)", c.encoded, got, err)
		}
		if got, want := c.control.Append(nil), Encode(Described{uint64(0x77), c.encoded}); !c.control.Global && !bytes.Equal(got, want) {
			t.Errorf("%+v is encoded as %x, want %x", c.control, got, want)
		}
	}
	_, err := ParseControl(Encode("declare"))
	wantCondition(t, "a string", err, DecodeError)
	_, err = ParseControl(Encode(composite(0x32)))
	wantCondition(t, "a discharge without an id", err, InvalidField)
}

// conversation was captured between a client and RabbitMQ 4.0.5.
var conversation = []struct {
	frame   string
	want    Performative
	same    bool // our encoding is the same
	payload string
}{
	{
		"0000002302010000 005341 c01602 a305504c41494e a00c006775657374006775657374",
		&SASLInit{Mechanism: "PLAIN", InitialResponse: []byte("\x00guest\x00guest")}, true, "",
	},
	{"0000001102010000 005344 c00402 5000 40", &SASLOutcome{}, false, ""},
	{"0000001202000000 005310 c00501 a1026331", &Open{ContainerID: "c1"}, true, ""},
	{"0000001402000000 005311 c00704 40 43 5264 5264", &Begin{IncomingWindow: 100, OutgoingWindow: 100}, true, ""},
	{
		"0000002502000000 005311 c01808 600000 70fffffffc 7000000190 70ffffffff 52ff 40 40 40",
		&Begin{RemoteChannel: Some[uint16](0), NextOutgoingID: 1<<32 - 4, IncomingWindow: 400, OutgoingWindow: 1<<32 - 1, HandleMax: Some[uint32](255)},
		false, "",
	},
	{
		"0000003e02000000 005312 c0310a a10173 43 42 40 40 005328c00c0b" + strings.Repeat("40", 11) +
			"005329c01001 a10d2f7175657565732f68656c6c6f 40 40 43",
		&Attach{
			Name: "s", SenderSettleMode: Mixed, Source: &Source{}, Target: &Target{Terminus: Terminus{Address: "/queues/hello"}},
			InitialDeliveryCount: Some[uint32](0), Identified: true,
		},
		false, "",
	},
	{
		"0000002602000000 005313 c0190b 43 7000000190 70fffffffc 70ffffffff 43 43 52aa 40 40 40 40",
		&Flow{
			NextIncomingID: Some[uint32](0), IncomingWindow: 400, NextOutgoingID: 1<<32 - 4, OutgoingWindow: 1<<32 - 1,
			Handle: Some[uint32](0), DeliveryCount: Some[uint32](0), LinkCredit: Some[uint32](170),
		},
		false, "",
	},
	{
		"0000001b02000000 005314 c00704 43 43 a00101 43 005375 a0026869",
		&Transfer{DeliveryID: Some[uint32](0), DeliveryTag: []byte{1}, MessageFormat: Some[uint32](0)}, true, "005375 a0026869",
	},
	{"0000001702000000 005315 c00a06 41 43 40 41 005324 45 40", &Disposition{Role: Receiver, Settled: true, State: acceptance}, false, ""},
	{
		"0000005a02000000 005314 c0110b 43 43 a00400000000 43 42 404040404040" + capturedMessage,
		&Transfer{DeliveryID: Some[uint32](0), DeliveryTag: make([]byte, 4), MessageFormat: Some[uint32](0), Settled: Some(false)},
		false, capturedMessage,
	},
	{"0000001602000000 005315 c00905 41 43 40 41 005324 45", &Disposition{Role: Receiver, Settled: true, State: acceptance}, true, ""},
	{"0000000c02000000 005318 45", &Close{}, true, ""},
}

const capturedMessage = `005370 c00605 41 40 40 41 43
	005372 c12504 a30a782d65786368616e6765 a100 a30d782d726f7574696e672d6b6579 a10568656c6c6f
	005375 a0026869`

func TestCapturedConversation(t *testing.T) { // A1-FRAME-01, A1-FRAME-02
	for _, c := range conversation {
		b := unhex(c.frame)
		for cut := range len(b) {
			if _, n, err := ParseFrame(b[:cut], 512); n != 0 || err != nil {
				t.Errorf("%d bytes of %s: a frame of %d (%v)", cut, c.frame, n, err)
			}
		}
		f, n, err := ParseFrame(append(b, 1, 2, 3), 512)
		if err != nil || n != len(b) || FrameSize(b) != uint32(n) || (f.Type == FrameSASL) != (c.want.Code() >= CodeSASLMechanisms) {
			t.Fatalf("%s: %d bytes of type %d (%v)", c.frame, n, f.Type, err)
		}
		got, payload, err := Decode(f.Body)
		if err != nil || !reflect.DeepEqual(got, c.want) || !bytes.Equal(payload, unhex(c.payload)) {
			t.Errorf("%s is decoded as %+v and %x (%v)", c.frame, got, payload, err)
		}
		if ours := append(EndFrame(AppendFrame(nil, 0, c.want), 0, len(payload)), payload...); c.same && !bytes.Equal(ours, b) {
			t.Errorf("%s is encoded as %x", c.frame, ours)
		}
	}
}

func TestFrameHeaders(t *testing.T) { // A1-FRAME-01 to A1-FRAME-03
	for _, header := range []string{
		"00000000 02000000", "00000007 02000000", "00000008 01000000", "0000000b 03000000", "00000008 02020000",
		"00000201 02000000", "ffffffff 02000000",
	} {
		_, _, err := ParseFrame(unhex(header), 512)
		wantCondition(t, header, err, FramingError)
	}
	if _, n, err := ParseFrame(unhex("00000200 02000000"), 512); n != 0 || err != nil {
		t.Errorf("the start of the largest frame: %d, %v", n, err)
	}
	if f, n, err := ParseFrame(unhex("0000000d 03000102 ffffffff 40"), 512); n != 13 || f.Channel != 0x102 || !bytes.Equal(f.Body, []byte{0x40}) {
		t.Errorf("an extended header: %+v, %d, %v", f, n, err)
	}
	if got := AppendHeartbeat([]byte{9}); !bytes.Equal(got, unhex("09 00000008 02000000")) {
		t.Errorf("a heartbeat is %x", got[1:])
	}
}

func TestPathOfAMessageDoesNotAllocate(t *testing.T) {
	transfer := Transfer{DeliveryID: Some[uint32](1000), DeliveryTag: []byte{1}, MessageFormat: Some[uint32](0)}
	disposition := Disposition{Role: Receiver, First: 1, Last: Some[uint32](1000), Settled: true, State: acceptance}
	message, buf := unhex(capturedMessage), make([]byte, 0, 512)
	var sections Sections
	var header Header
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	if n := testing.AllocsPerRun(10, func() {
		f, _, err := ParseFrame(EndFrame(append(transfer.Append(BeginFrame(buf, 1)), message...), 0, 0), 512)
		must(err)
		body, err := ParseBody(f.Body)
		must(err)
		must(body.Transfer(new(Transfer)))
		must(sections.Parse(body.Payload))
		must(header.Decode(sections.Header))
		body, err = ParseBody(disposition.Append(buf))
		must(err)
		must(body.Disposition(new(Disposition)))
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
