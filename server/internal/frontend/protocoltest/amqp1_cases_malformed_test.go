package protocoltest_test

import (
	"bytes"
	"runtime"
	"slices"
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

// frameOf returns a frame on channel 0 whose performative has any fields.
func frameOf(code wire.Code, fields ...any) []byte {
	return peer.RawFrame(0, peer.Section(code, wire.List(fields))...)
}

// nested returns lists that nest to the given depth.
func nested(depth int) (v any) {
	for range depth {
		v = wire.List{v}
	}
	return v
}

// nulls is an array of 65,536 nulls in ten bytes.
var nulls = wire.Value("\xf0\x00\x00\x00\x05\x00\x01\x00\x00\x40")

func TestMalformedFramesCloseTheConnection(t *testing.T) {
	f := setUp(t)
	flow := func(properties any) []byte {
		return wire.AppendFrame(nil, 0, &wire.Flow{Properties: peer.Symbols("p", properties)})
	}
	for name, c := range map[string]struct {
		input     []byte
		condition wire.Symbol
	}{
		// A1-BAD-01, A1-BAD-02
		"offset 1":           {[]byte{0, 0, 0, 8, 1, 0, 0, 0}, wire.FramingError},
		"offset beyond size": {[]byte{0, 0, 0, 8, 3, 0, 0, 0}, wire.FramingError},
		"unknown type":       {[]byte{0, 0, 0, 8, 2, 9, 0, 0}, wire.FramingError},
		"4 GiB":              {[]byte{255, 255, 255, 255, 2, 0, 0, 0}, wire.FramingError},
		"one byte too many":  {peer.RawFrame(0, make([]byte, 131072-7)...), wire.FramingError},
		"SASL after open":    {wire.AppendFrame(nil, 0, &wire.SASLInit{Mechanism: "PLAIN"}), wire.FramingError},
		"protocol header":    {[]byte(wire.HeaderAMQP), wire.FramingError},
		"channel too high":   {wire.AppendFrame(nil, 2047, &wire.End{}), wire.FramingError},

		// A1-BAD-04, A1-TYPE-30, A1-TYPE-33, A1-TYPE-34, A1-TYPE-37
		"no performative":        {peer.RawFrame(0, 0x40), wire.DecodeError},
		"unknown constructor":    {peer.RawFrame(0, 0xff), wire.DecodeError},
		"truncated":              {peer.RawFrame(0, 0, 0x53, 0x14, 0xc0, 9, 1), wire.DecodeError},
		"huge count":             {peer.RawFrame(0, 0, 0x53, 0x14, 0xd0, 0, 0, 0, 5, 255, 255, 255, 255, 0x43), wire.DecodeError},
		"too many fields":        {frameOf(wire.CodeEnd, nil, nil), wire.DecodeError},
		"deep lists":             {flow(nested(40)), wire.DecodeError},
		"a frame of descriptors": {peer.RawFrame(0, make([]byte, 100_000)...), wire.DecodeError},
		"items without data":     {flow(nulls), wire.DecodeError},
		"name is not UTF-8":      {wire.AppendFrame(nil, 0, &wire.Attach{Name: "\xff", Handle: 5}), wire.DecodeError},

		// A1-BAD-11, A1-SESS-01, A1-SESS-03
		"channel without session": {wire.AppendFrame(nil, 5, &wire.Flow{}), wire.IllegalState},
		"answer to no begin":      {wire.AppendFrame(nil, 5, &wire.Begin{RemoteChannel: wire.Some[uint16](0)}), wire.IllegalState},
		"begin without windows":   {peer.RawFrame(5, peer.Section(wire.CodeBegin, wire.List{})...), wire.InvalidField},
	} {
		t.Run(name, func(t *testing.T) {
			conn := f.ConnectAMQP1(t, peer.Options{VHost: f.vhost})
			conn.Begin()
			conn.Raw(c.input)
			conn.ExpectClose(c.condition)
		})
	}
	f.wantAlive(f.session)
}

func TestInvalidFieldsEndTheSmallestScope(t *testing.T) { // A1-TYPE-34, A1-TYPE-36, A1-ERR-30
	f := setUp(t)
	bystander := f.conn.Begin()
	for _, frame := range [][]byte{
		frameOf(wire.CodeAttach, "name"), frameOf(wire.CodeFlow), frameOf(wire.CodeTransfer), frameOf(wire.CodeTransfer, "handle"),
		frameOf(wire.CodeDisposition, true), frameOf(wire.CodeDetach),
	} {
		f.conn.Raw(frame)
		f.session.ExpectEnd(wire.InvalidField)
		f.session = f.conn.Begin()
	}
	attach := peer.From(q)
	attach.SenderSettleMode = 7
	f.session.ExpectRefusal(attach, wire.InvalidField)
	l := f.session.Receiver(q)
	transfer := strayTransfer
	transfer.Handle = l.Handle
	f.session.Transfer(transfer, peer.Data("the wrong way"))
	l.ExpectDetach(wire.IllegalState)
	f.wantAlive(bystander)
}

func TestUnusualEncodingsAreAccepted(t *testing.T) { // A1-BAD-12, A1-FRAME-01, A1-TYPE-31, A1-TYPE-35
	f := setUp(t)
	source := wire.Described{Descriptor: wire.CodeSource.Symbol(), Value: wire.List{q, 9: wire.Symbol("amqp:accepted:list")}}
	attach := wire.Encode(wire.Described{Descriptor: wire.CodeAttach.Symbol(), Value: wire.List{"l", wire.Value("\x70\x00\x00\x00\x00"), true, 5: source}})
	frame := peer.RawFrame(0, slices.Concat([]byte("skip"), attach)...)
	frame[4] = 3
	f.conn.Raw(frame)
	f.want("the outcomes", peer.Expect[*wire.Attach](f.conn).Source.Outcomes, []wire.Symbol{"amqp:accepted:list"})

	s := f.connect().Begin()
	l := s.Sender(q)
	transfer := l.First()
	payload := peer.Section(wire.CodeData, make([]byte, 131072-len(transferFrame(transfer, nil))-8))
	f.want("the size of the largest frame", len(transferFrame(transfer, payload)), 131072)
	s.Transfer(transfer, payload)
	f.wantOutcome(l.Outcome(transfer.DeliveryID.Value), wire.CodeAccepted)
}

func TestFramesOutOfOrderInTheHandshake(t *testing.T) { // A1-FRAME-03, A1-CONN-03
	f := setUp(t)
	for _, input := range [][]byte{
		wire.AppendFrame(nil, 0, &wire.Open{}), wire.AppendFrame(nil, 0, &wire.SASLResponse{}), wire.AppendFrame(nil, 0, &wire.SASLOutcome{}),
		wire.AppendFrame(nil, 0, &wire.SASLInit{Mechanism: "PLAIN", InitialResponse: make([]byte, 8192)}),
	} {
		c := f.dial()
		c.Mechanisms()
		c.Raw(input)
		c.ExpectHangUp()
	}
	for condition, input := range map[wire.Symbol][]byte{
		wire.IllegalState: wire.AppendFrame(nil, 0, &wire.Begin{}),
		wire.FramingError: wire.AppendFrame(nil, 0, &wire.Open{ContainerID: strings.Repeat("c", 8192)}),
		wire.InvalidField: frameOf(wire.CodeOpen),
		wire.DecodeError:  peer.RawFrame(0, 0xff),
	} {
		c := f.dial()
		c.Login("guest", "guest")
		c.Raw(input)
		c.ExpectClose(condition)
	}
	f.connectWith(wire.Open{ContainerID: strings.Repeat("c", 8000)}).Close()
}

func TestMalformedMessagesAreRejected(t *testing.T) { // A1-XFER-21, A1-TYPE-33
	f := setUp(t)
	l := f.session.Sender(q)
	for _, message := range [][]byte{
		peer.Section(wire.CodeValue, nested(40)), make([]byte, 1<<20),
		[]byte("\x00\x53\x75\xb0\xff\xff\xff\xff"), []byte("\x00\x53\x74\xd1\x00\x00\x00\x04\xff\xff\xff\xfe"),
	} {
		l.ExpectRejection(message, wire.DecodeError)
	}
	l.Publish(peer.Section(wire.CodeValue, nested(30)))
}

// Ten bytes can stand for 65,536 values. Whether the broker takes such a message or not, it must not expand them all.
func TestArraysWithoutDataAreNotExpanded(t *testing.T) { // A1-TYPE-32
	f := setUpAlone(t, server.Config{})
	var many wire.Map
	for _, key := range numbers(2000) {
		many = append(many, wire.Entry{Key: wire.Symbol("x-" + key), Value: nulls})
	}
	l, m := f.session.Sender(q), f.session.Management()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, message := range []peer.Message{{Annotations: many}, {Application: many}, {Value: many}} {
		if l.Outcome(l.Send(message.Encode())).Code != wire.CodeAccepted {
			continue
		}
		d := f.session.Receiver(q).Take()
		f.want("the message ends as it was sent", bytes.HasSuffix(d.Payload, nulls) || message.Annotations != nil, true)
		d.Accept()
	}
	status, _ := m.Request("PUT", "/queues/new", peer.Strings("arguments", many))
	f.want("the status", status, 400)
	runtime.ReadMemStats(&after)
	if after.TotalAlloc-before.TotalAlloc > 64<<20 {
		t.Errorf("%d MiB were allocated", (after.TotalAlloc-before.TotalAlloc)>>20)
	}
}
