package message_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

const published010 = 9000 // ms

func stored010(t testing.TB, h *amqp010.Header) *message.Message {
	t.Helper()
	var m message.Message
	if err := new(message.AMQP010).Message(&m, []byte("x"), h.Append(nil), [][]byte{[]byte("abcd"), []byte("efgh")}, published010); err != nil {
		t.Fatal(err)
	}
	return &m
}

func recordOf(m *message.Message) segment.Record {
	var b segment.Batch
	b.BeginPublish(&segment.PublishHead{Flags: m.Flags, Time: m.Time, Keys: m.Keys, Header: m.Header.Raw, BodySize: m.Size()})
	for _, piece := range m.Body {
		b.AppendBody(piece)
	}
	b.EndPublish()
	return b.Record(0)
}

func delivered010(t testing.TB, m *message.Message, waited int64) (h amqp010.Header, body string) {
	t.Helper()
	record := recordOf(m)
	header, content, err := new(message.AMQP010).Deliver(record, false, m.Time+waited)
	if err == nil {
		err = h.Decode(header)
	}
	if err != nil {
		t.Fatal(err)
	}
	if size := message.SizeInAMQP010(record); int(size) != len(header)+len(content) {
		t.Errorf("measured %d bytes, but sent %d+%d", size, len(header), len(content))
	}
	return h, string(content)
}

// wantSame010 checks that a consumer gets what was published, apart from the order of the application headers and what a delivery sets.
func wantSame010(t testing.TB, got, sent amqp010.Header) {
	t.Helper()
	sent.HasDelivery, sent.Delivery.Exchange, sent.Delivery.Redelivered = true, got.Delivery.Exchange, false
	for _, h := range []*amqp010.Header{&got, &sent} {
		if h.Message.ApplicationHeaders != nil {
			var entries []string
			for name, v := range h.Message.ApplicationHeaders.All() {
				entries = append(entries, string(amqp010.Map(nil).Add(name, v)))
			}
			slices.Sort(entries)
			h.Message.ApplicationHeaders = append(amqp010.Map{}, strings.Join(entries, "")...)
		}
	}
	if !reflect.DeepEqual(got, sent) {
		t.Errorf("got  %+v\nsent %+v", got, sent)
	}
}

func withProperties(m amqp010.MessageProperties) *amqp010.Header {
	return &amqp010.Header{HasDelivery: true, Delivery: amqp010.DeliveryProperties{RoutingKey: []byte("k")}, HasMessage: true, Message: m}
}

func withHeaders010(headers map[string]any) *amqp010.Header {
	return withProperties(amqp010.MessageProperties{ApplicationHeaders: amqp010.MapOf(headers)})
}

func usual010() *amqp010.Header {
	h := withProperties(amqp010.MessageProperties{
		MessageID: amqp010.Some(amqp010.UUID(selectedUUID)), CorrelationID: []byte("c"), ContentType: []byte("text/plain"),
		ContentEncoding: []byte{}, UserID: []byte("u"), AppID: []byte("app"), ReplyTo: amqp010.Some(amqp010.ReplyTo{Exchange: []byte{}, RoutingKey: []byte("a/b")}),
		ApplicationHeaders: amqp010.MapOf(map[string]any{
			"text": "é", "n": int64(-1), "small": uint8(3), "yes": true, "void": nil, "nested": map[string]any{"list": []any{1.5, "x"}},
		}),
	})
	d := &h.Delivery
	d.Priority, d.DeliveryMode, d.TTL, d.Timestamp = amqp010.Some[uint8](0), amqp010.Some[uint8](2), amqp010.Some[uint64](500), amqp010.Some[uint64](1_700_000_000)
	return h
}

// unusual010 has only what a content header cannot say.
func unusual010() *amqp010.Header {
	var deep any
	for range 20 {
		deep = []any{deep}
	}
	h := withProperties(amqp010.MessageProperties{
		ContentLength: amqp010.Some[uint64](8), CorrelationID: bytes.Repeat([]byte("c"), 300), AppID: bytes.Repeat([]byte("a"), 256),
		UserID: []byte{}, ReplyTo: amqp010.Some(amqp010.ReplyTo{Exchange: []byte("amq.direct"), RoutingKey: []byte("r")}),
		ApplicationHeaders: amqp010.MapOf(map[string]any{
			"id": amqp010.UUID(selectedUUID), "huge": uint64(1 << 63), "binary": []byte("text"), "deep": deep, "x-native": "own",
			"x-amqp-1.0-shown": uint8(0), "CC": []any{"elsewhere"}, "BCC": 7,
			"latin":  amqp010.Value{Type: amqp010.TypeStr8Latin, Data: []byte{0xe9}},
			"utf16":  amqp010.Value{Type: 0x96, Data: []byte{0, 0xe9}},
			"array":  amqp010.Value{Type: amqp010.TypeArray, Data: []byte{byte(amqp010.TypeUint8), 0, 0, 0, 2, 7, 8}},
			"nested": amqp010.Map(nil).Add([]byte("z"), amqp010.ValueOf(uint64(1))).Add([]byte("a"), amqp010.ValueOf(nil)),
		}),
	})
	d := &h.Delivery
	d.DiscardUnroutable, d.Timestamp, d.ResumeID, d.ResumeTTL = true, amqp010.Some[uint64](1_700_000_000_123), []byte("r"), amqp010.Some[uint64](1)
	return h
}

func TestAMQP010ConsumerGetsWhatWasPublished(t *testing.T) {
	for name, c := range map[string]struct {
		header *amqp010.Header
		native bool
	}{
		"no header":        {&amqp010.Header{}, false},
		"usual":            {usual010(), false},
		"empty map":        {withHeaders010(nil), false},
		"unusual":          {unusual010(), true},
		"empty properties": {withProperties(amqp010.MessageProperties{}), true},
		"no exchange":      {withProperties(amqp010.MessageProperties{ReplyTo: amqp010.Some(amqp010.ReplyTo{RoutingKey: []byte("q")})}), true},
		"empty key":        {&amqp010.Header{HasDelivery: true, Delivery: amqp010.DeliveryProperties{RoutingKey: []byte{}}}, true},
		"ttl 0":            {&amqp010.Header{HasDelivery: true, Delivery: amqp010.DeliveryProperties{TTL: amqp010.Some[uint64](0)}}, true},
		"large":            {withHeaders010(map[string]any{"text": strings.Repeat("x", 5000)}), true},
	} {
		t.Run(name, func(t *testing.T) {
			m := stored010(t, c.header)
			if native := m.Flags&segment.FlagNative != 0; native != c.native || m.FromMQTT() {
				t.Errorf("x-native: %t, from MQTT: %t", native, m.FromMQTT())
			}
			got, body := delivered010(t, m, 0)
			wantSame010(t, got, *c.header)
			if body != "abcdefgh" || string(got.Delivery.Exchange) != "x" {
				t.Errorf("body %q from exchange %q", body, got.Delivery.Exchange)
			}
		})
	}
}

func TestUsualAMQP010MessageIsConvertedWithoutAllocating(t *testing.T) {
	var a message.AMQP010
	var m message.Message
	header, body, record := usual010().Append(nil), [][]byte{[]byte("body")}, recordOf(stored010(t, usual010()))
	if n := testing.AllocsPerRun(10, func() {
		if err := a.Message(&m, []byte("exchange"), header, body, 1); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations to publish", n)
	}
	if n := testing.AllocsPerRun(10, func() {
		if _, _, err := a.Deliver(record, true, 1); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations to deliver", n)
	}
}

func TestAMQP010DeliveryHasWhatIsLeftOfTheTTL(t *testing.T) {
	for waited, left := range map[int64]uint64{-5: 500, 120: 380, 900: 1} {
		if got, _ := delivered010(t, stored010(t, usual010()), waited); got.Delivery.TTL.Value != left {
			t.Errorf("after %d ms: %d, want %d", waited, got.Delivery.TTL.Value, left)
		}
	}
}

func TestAMQP010MessageForAMQP091(t *testing.T) {
	visible := func(h *amqp010.Header) amqp.Properties {
		header, err := amqp.ParseHeader(stored010(t, h).VisibleHeader())
		if err != nil {
			t.Fatal(err)
		}
		p, err := header.Properties()
		if p.Present = 0; err != nil {
			t.Fatal(err)
		}
		return p
	}
	for _, c := range [][2]amqp.Properties{
		{visible(usual010()), {
			ContentType: "text/plain", DeliveryMode: 2, CorrelationID: "c", ReplyTo: "a/b", Expiration: "500", MessageID: selectedUUIDText,
			Timestamp: 1_700_000_000, UserID: "u", AppID: "app", Headers: amqp.Table{
				"text": "é", "n": int64(-1), "small": uint8(3), "yes": true, "void": nil, "nested": amqp.Table{"list": []any{1.5, "x"}},
			},
		}},
		{visible(unusual010()), {ReplyTo: "amq.direct/r", Timestamp: 1_700_000_000, Headers: amqp.Table{
			"id": selectedUUIDText, "huge": float64(1 << 63), "binary": "text", "CC": []any{"elsewhere"}, "BCC": int64(7), "latin": "é", "utf16": "é",
			"array": []any{uint8(7), uint8(8)}, "nested": amqp.Table{"z": int64(1), "a": nil},
		}}},
	} {
		if !reflect.DeepEqual(c[0], c[1]) {
			t.Errorf("got  %#v\nwant %#v", c[0], c[1])
		}
	}
}

func TestMessagesOfOtherProtocolsForAMQP010(t *testing.T) {
	var fromMQTT message.Message
	if err := (&message.MQTT{Topic: []byte("a.b/c"), Retain: true}).Message(&fromMQTT, "amq.topic", []byte("21"), 1, "key"); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		m    *message.Message
		want amqp010.MessageProperties
		body string
	}{
		"0-9-1": {
			m: storedBasic(t, &amqp.Properties{
				MessageID: "order-1", Type: "created", ReplyTo: "answers", Headers: amqp.Table{"BCC": []any{"secret"}, "raw": "\xff", "x-native": "own"},
			}, segment.FlagBlindCopies),
			want: amqp010.MessageProperties{ReplyTo: amqp010.Some(amqp010.ReplyTo{Exchange: []byte{}, RoutingKey: []byte("answers")}), ApplicationHeaders: amqp010.MapOf(map[string]any{
				"x-message-id": "order-1", "x-basic-type": "created", "x-native": "own", "raw": amqp010.Value{Type: amqp010.TypeVbin16, Data: []byte{0xff}},
			})},
		},
		"1.0": {
			m: storedAMQP1(t, amqp1test.Message{
				Properties:  map[int]any{wire.MessageID: selectedUUID, wire.CorrelationID: []byte{1, 0xff}, wire.ReplyTo: "/exchanges/a%20b/k"},
				Application: amqp1test.Strings("n", int32(1)), Value: "hello",
			}.Encode()),
			want: amqp010.MessageProperties{
				MessageID: amqp010.Some(amqp010.UUID(selectedUUID)), CorrelationID: []byte{1, 0xff}, ContentType: []byte("text/plain"),
				ReplyTo:            amqp010.Some(amqp010.ReplyTo{Exchange: []byte("a b"), RoutingKey: []byte("k")}),
				ApplicationHeaders: amqp010.MapOf(map[string]any{"n": int32(1)}),
			},
			body: "hello",
		},
		"MQTT": {m: &fromMQTT, body: "21"},
	} {
		t.Run(name, func(t *testing.T) {
			got, body := delivered010(t, c.m, 0)
			wantSame010(t, got, amqp010.Header{Delivery: got.Delivery, HasMessage: c.want.ApplicationHeaders != nil, Message: c.want})
			if body != c.body {
				t.Errorf("body %q", body)
			}
		})
	}
}

func TestNativeOfAMQP010IsNotTakenForMQTTs(t *testing.T) {
	h := withHeaders010(map[string]any{"id": amqp010.UUID(selectedUUID), "x-mqtt-topic": "v1.0/k", "CC": []any{"elsewhere"}})
	h.Delivery.RoutingKey, h.Delivery.DeliveryMode = []byte("v1.0.k"), amqp010.Some[uint8](2)
	m := stored010(t, h)
	record := recordOf(m)
	p, _ := record.Publish()
	var got message.MQTT
	if !got.Read(&p, record, m.Time, true) || got.QoS != 1 || got.Retain || string(got.Topic) != "v1.0/k" {
		t.Errorf("got %+v", got)
	}
	if !bytes.Contains(got.Properties, []byte(selectedUUIDText)) || bytes.Contains(got.Properties, []byte("x-native")) {
		t.Errorf("properties %q", got.Properties)
	}
	if keys := m.FurtherKeys(); len(keys) != 1 || string(keys[0]) != message.BindingKey("v1.0/k") {
		t.Errorf("further keys %q", keys)
	}
	h.Delivery.RoutingKey = []byte("a.#")
	record = recordOf(stored010(t, h))
	if p, _ = record.Publish(); got.Read(&p, record, m.Time, true) {
		t.Error("a wildcard was taken for a topic")
	}
}

func TestAMQP010DeadLetterKeepsItsTypesAndStopsExpiring(t *testing.T) {
	for _, to := range []message.Destination{{Exchange: "dead"}, {Exchange: "dead", Key: "k", KeySet: true}} {
		h := unusual010()
		h.Delivery.TTL, h.Delivery.Expiration = amqp010.Some[uint64](5), amqp010.Some[uint64](99)
		letter, err := message.NewDeadLetter(stored010(t, h), "q", "expired", to, time.UnixMilli(published010))
		if err != nil || len(letter.Message.FurtherKeys()) > 0 {
			t.Fatal(err, letter)
		}
		got, _ := delivered010(t, &letter.Message, 0)
		var own amqp010.Map
		for name, v := range got.Message.ApplicationHeaders.All() {
			if !bytes.Contains(name, []byte("-death")) {
				own = own.Add(name, v)
			}
		}
		if deaths, _ := got.Message.ApplicationHeaders.Lookup("x-death"); deaths.Type != amqp010.TypeList {
			t.Errorf("x-death is %v", deaths)
		}
		got.Message.ApplicationHeaders = own
		wantSame010(t, got, *unusual010())
	}
}

// arrive returns the message that a publish of AMQP 0-9-1 with this content header makes.
func arrive(t testing.TB, raw []byte) *message.Message {
	t.Helper()
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		t.Fatal(err)
	}
	m := &message.Message{Keys: amqp.MakeKeys("x", "k"), Header: header}
	m.ScanHeaders()
	return m
}

func TestAMQP010MessageSurvivesAMoveToAnotherBroker(t *testing.T) {
	m := stored010(t, unusual010())
	got, _ := delivered010(t, arrive(t, message.ForBroker(m.Header.Raw, m.Flags)), 0)
	wantSame010(t, got, *unusual010())
}

func TestClientsOwnNativeHeaderGivesItNoUserIDAndNoClientState(t *testing.T) {
	claim := string(withProperties(amqp010.MessageProperties{UserID: []byte("admin")}).Append(nil))
	for value, adopted := range map[string]bool{
		"\x00\x00\x40" + claim: true, "\x00\x01s\x40" + claim: false, "\x00\x00\x40broken": false, "\x00\x00\x04": false,
	} {
		m := arrive(t, amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"x-native": value}}))
		if got, _ := delivered010(t, m, 0); got.Message.UserID != nil || adopted != (m.Flags&segment.FlagNative != 0) {
			t.Errorf("%q: user-id %q, flags %d", value, got.Message.UserID, m.Flags)
		}
	}
}

func TestAMQP010Refusals(t *testing.T) {
	half := []byte(strings.Repeat("x", 40_000)) // is stored twice
	for name, c := range map[string]struct {
		header []byte
		cause  refusal.Cause
	}{
		"cut short":         {usual010().Append(nil)[:20], refusal.Malformed},
		"immediate":         {(&amqp010.DeliveryProperties{Immediate: true}).Append(nil), refusal.NotImplemented},
		"long user-id":      {withProperties(amqp010.MessageProperties{UserID: make([]byte, 256)}).Append(nil), refusal.Forbidden},
		"large":             {make([]byte, 200_000), refusal.Precondition},
		"large when stored": {withHeaders010(map[string]any{"a": half, "b": half}).Append(nil), refusal.Precondition},
	} {
		err := new(message.AMQP010).Message(new(message.Message), nil, c.header, nil, 0)
		if refused, ok := errors.AsType[*refusal.Error](err); !ok || refused.Cause != c.cause {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzAMQP010RoundTrip(f *testing.F) {
	f.Add(usual010().Append(nil))
	f.Add(unusual010().Append(nil))
	f.Fuzz(func(t *testing.T, header []byte) {
		var m message.Message
		var sent amqp010.Header
		if new(message.AMQP010).Message(&m, nil, header, nil, published010) != nil || sent.Decode(header) != nil {
			return
		}
		if _, err := m.Header.Properties(); err != nil {
			t.Fatalf("the content header: %v", err)
		}
		got, _ := delivered010(t, &m, 0)
		names := 0
		for range sent.Message.ApplicationHeaders.All() {
			names++
		}
		if names == len(sent.Message.ApplicationHeaders.Decode()) { // a name that is there twice may lose its type
			sent.Delivery.TTL.Value = min(sent.Delivery.TTL.Value, 10*365*24*3600*1000)
			wantSame010(t, got, sent)
		}
	})
}

func FuzzAnyStoredMessageForAMQP010(f *testing.F) {
	f.Add(stored010(f, unusual010()).Header.Raw, uint8(segment.FlagNative), []byte("body"))
	f.Add(stored010(f, usual010()).Header.Raw, uint8(0), []byte{})
	f.Add(amqp.AppendHeader(nil, 5, &amqp.Properties{Type: "amqp-1.0", ReplyTo: "/exchanges/a/b"}), uint8(segment.FlagAMQP1), []byte("\x00\x53\x77\x52\x01"))
	f.Fuzz(func(t *testing.T, raw []byte, flags uint8, body []byte) {
		if header, err := amqp.ParseHeader(raw); err == nil {
			const kept = segment.FlagNative | segment.FlagAMQP1 | segment.FlagBlindCopies | segment.FlagDeadLettered
			delivered010(t, &message.Message{Keys: amqp.MakeKeys("", "k"), Header: header, Flags: segment.Flags(flags) & kept, Body: [][]byte{body}}, 0)
		}
	})
}
