package message_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

func TestAMQP1ForConsumersOfAMQP091(t *testing.T) {
	head := wire.Header{Durable: true, Priority: wire.Some[uint8](7), TTL: wire.Some[uint32](5000)}
	m := store(t, head.Append(nil),
		annotations("x-cc", wire.List{"a", "b"}, "x-basic-type", "kind", "x-basic-cluster-id", "c", "x-own", int32(1), "x-exchange", "forged",
			"x-opt-delivery-time", wire.Timestamp(1234), "x-opt-headers", amqp1test.Strings("g", symbols("k", wire.Array{true}))),
		fields{
			wire.MessageID: someID, wire.UserID: []byte("guest"), wire.To: "/queues/%71", wire.ReplyTo: "/queues/a%2Fb", wire.CorrelationID: uint64(42),
			wire.ContentType: wire.Symbol("text/plain"), wire.ContentEncoding: wire.Symbol("gzip"), wire.CreationTime: wire.Timestamp(5999), wire.GroupID: "g1",
		}.section(),
		application("t", true, "B", uint8(1), "b", int8(-1), "u", uint16(2), "s", int16(-2), "i", uint32(3), "I", int32(-3), "l", int64(-4),
			"ul", uint64(4), "f", float32(1.5), "d", math.Inf(1), "T", wire.Timestamp(7001), "S", "text", "sym", wire.Symbol("s"), "bin", []byte{0xff}, "V", nil),
		data("a"), data("b"))
	got := visible(t, m)
	got.Present = 0
	same(t, "properties", got, amqp.Properties{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7, CorrelationID: "42", ReplyTo: "a/b", Expiration: "5000",
		MessageID: "urn:uuid:" + someIDText, Timestamp: 5, Type: "kind", UserID: "guest", AppID: "g1", ClusterID: "c",
		Headers: amqp.Table{
			"t": true, "B": uint8(1), "b": int8(-1), "u": uint16(2), "s": int16(-2), "i": uint32(3), "I": int32(-3), "l": int64(-4), "ul": int64(4),
			"f": float32(1.5), "d": math.Inf(1), "T": amqp.Timestamp(7), "S": "text", "sym": "s", "bin": "\xff", "V": nil,
			"CC": []any{"a", "b"}, "x-own": int32(1), "x-opt-delivery-time": int64(1234), "g": amqp.Table{"k": []any{true}}, "x-group-id": "g1",
		},
	})
	same(t, "body", string(m.Body[0]), "ab")
	same(t, "further keys", m.FurtherKeys(), [][]byte{[]byte("a"), []byte("b")})
	if err := m.Schedule(nil); err != nil || m.Due != 1234 {
		t.Errorf("due at %d, %v", m.Due, err)
	}
}

func TestAMQP1SectionsAreShownOnlyIfSomethingIsLost(t *testing.T) {
	id := fields{wire.MessageID: "id"}.section()
	for name, c := range map[string]struct {
		message []byte
		want    string
	}{
		"nothing":            {slices.Concat(long(id), long(application("a", "b", "c", "d"))), ""},
		"to of the link":     {fields{wire.To: "q"}.section(), ""},
		"another to":         {fields{wire.To: "/queues/other"}.section(), "properties"},
		"subject":            {slices.Concat(fields{wire.Subject: "s"}.section(), application("a", "b")), "properties"},
		"uuid":               {slices.Concat(id, application("u", someID)), "app-properties"},
		"decimal":            {application("d", wire.Decimal{1, 2, 3, 4}), "app-properties"},
		"large ulong":        {application("n", uint64(math.MaxUint64)), "app-properties"},
		"property named BCC": {application("BCC", "someone"), "app-properties"},
		"annotation":         {annotations("plain", true), "message-annotations"},
		"long encodings too": {slices.Concat(long(id), long(application("a", "b")), section(wire.CodeFooter, symbols("k", true))), "app-properties body footer properties"},
	} {
		if !strings.Contains(c.want, "body") {
			c.message = append(c.message, data("x")...)
		}
		var shown []string
		for _, header := range slices.Sorted(maps.Keys(visible(t, store(t, c.message)).Headers)) {
			if rest, ok := strings.CutPrefix(header, sections.Prefix); ok {
				shown = append(shown, rest)
			}
		}
		same(t, name, strings.Join(shown, " "), c.want)
	}
	m, _ := tryStore(&message.AMQP1{OmitSections: true}, fields{wire.Subject: "s"}.section())
	same(t, "headers with OmitSections", visible(t, m).Headers, nil)
}

func TestAMQP1Durability(t *testing.T) {
	explicit := section(wire.CodeHeader, wire.List{false})
	for _, c := range []struct {
		header   []byte
		fallback bool
		mode     uint8
	}{{nil, false, 1}, {nil, true, 2}, {explicit, true, 1}} {
		m, _ := tryStore(&message.AMQP1{DurableDefault: c.fallback}, c.header)
		same(t, fmt.Sprint(c), m.Header.DeliveryMode, c.mode)
	}
}

func TestAMQP1RefusesFieldsThatItCannotActOn(t *testing.T) {
	for name, c := range map[string]struct {
		message []byte
		want    wire.Symbol
	}{
		"x-cc as a string":   {annotations("x-cc", "a"), wire.InvalidField},
		"x-cc with a number": {annotations("x-cc", wire.List{"a", int32(1)}), wire.InvalidField},
		"time as a string":   {annotations("x-opt-delivery-time", "soon"), wire.InvalidField},
		"delay as a time":    {annotations("x-opt-delivery-delay", wire.Timestamp(1)), wire.InvalidField},
		"numeric user":       {fields{wire.UserID: int32(1)}.section(), wire.InvalidField},
		"long user":          {fields{wire.UserID: make([]byte, 256)}.section(), wire.UnauthorizedAccess},
	} {
		_, err := tryStore(new(message.AMQP1), c.message)
		if refused, ok := errors.AsType[*wire.Error](err); !ok || refused.Condition != c.want {
			t.Errorf("%s: %v, want %s", name, err, c.want)
		}
	}
}

func TestEveryAMQP1MessageIDIdentifies(t *testing.T) {
	text := strings.Repeat("i", 300)
	for want, id := range map[string]any{"id": "id", text: text, "\x00\x01": []byte{0, 1}, "7": uint64(7), "urn:uuid:" + someIDText: someID} {
		m := store(t, fields{wire.MessageID: id}.section(), data(""))
		same(t, "id", string(m.ID()), want)
		if got := deliver(t, publish(t, visible(t, m), nil), message.Delivered{}); want != "7" {
			same(t, "id after AMQP 0-9-1", got.fields()[wire.MessageID], id)
		}
	}
}

func TestAMQP091ForConsumersOfAMQP1(t *testing.T) {
	m := publish(t, amqp.Properties{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 3, CorrelationID: "c", ReplyTo: "a/b é", Expiration: "315360000000",
		MessageID: "urn:uuid:" + someIDText, Timestamp: 5, Type: "kind", UserID: "guest", AppID: "app", ClusterID: "cluster",
		Headers: amqp.Table{
			"b": int8(-1), "u": uint16(2), "I": int32(-3), "l": int64(1 << 40), "f": float32(1.5), "T": amqp.Timestamp(7), "D": amqp.Decimal{Scale: 3, Value: 12},
			"S": "text", "nul": "a\x00", "long": strings.Repeat("x", 4097), "V": nil, "g": amqp.Table{"k": []any{true}},
			"CC": []any{"a"}, "BCC": []any{"secret"}, "x-own": []any{"v"}, "x-delivery-count": int64(9), "x-first-death-queue": "forged",
		},
	}, []byte("body"))
	got := deliver(t, m, message.Delivered{First: true})
	same(t, "header", got.header, wire.Header{
		Durable: true, HasDurable: true, Priority: wire.Some[uint8](3), TTL: wire.Some[uint32](math.MaxUint32), FirstAcquirer: true,
	})
	same(t, "annotations", decodeMap(got.MessageAnnotations), map[string]any{
		"x-exchange": "", "x-routing-key": "q", "x-basic-type": "kind", "x-basic-cluster-id": "cluster", "x-own": wire.List{"v"}, "x-cc": wire.List{"a"},
		"x-opt-headers": amqp1test.Strings("g", symbols("k", wire.List{true})),
	})
	same(t, "properties", got.fields(), fields{
		wire.MessageID: someID, wire.UserID: []byte("guest"), wire.ReplyTo: "/queues/a%2Fb%20%C3%A9", wire.CorrelationID: "c", wire.GroupID: "app",
		wire.ContentType: wire.Symbol("text/plain"), wire.ContentEncoding: wire.Symbol("gzip"), wire.CreationTime: wire.Timestamp(5000),
	})
	same(t, "application properties", decodeMap(got.ApplicationProperties), map[string]any{
		"b": int8(-1), "u": uint16(2), "I": int32(-3), "l": int64(1 << 40), "f": float32(1.5), "T": wire.Timestamp(7000), "D": "0.012",
		"S": "text", "nul": []byte("a\x00"), "long": bytes.Repeat([]byte("x"), 4097), "V": nil,
	})
	same(t, "body", got.Body, data("body"))
}

func TestEncodedBodyMustHoldOnlyABody(t *testing.T) {
	value := section(wire.CodeValue, "text")
	forged := slices.Concat(fields{wire.UserID: []byte("admin")}.section(), value)
	for _, c := range [][2][]byte{{value, value}, {forged, data(string(forged))}, {[]byte("junk"), data("junk")}} {
		got := deliver(t, publish(t, amqp.Properties{Type: "amqp-1.0"}, c[0]), message.Delivered{})
		same(t, "message", sealed(&got.Sections), c[1])
	}
}

func TestDeliveryAddsItsCounts(t *testing.T) {
	m := store(t, annotations("x-delivery-count", int64(99), "x-opt-deaths", "forged", "x-own", wire.Symbol("s")))
	got := deliver(t, m, message.Delivered{Count: 2, Quorum: true, Acquired: 3, Retries: 1, HasOffset: true})
	same(t, "count", got.header.DeliveryCount, 3)
	same(t, "annotations", got.annotations(), map[string]any{
		"x-own": wire.Symbol("s"), "x-delivery-count": int64(2), "x-acquired-count": int64(3), "x-retry-count": int64(1), "x-stream-offset": int64(0),
	})
}

func TestDeadLetterForConsumersOfAMQP1(t *testing.T) {
	head := wire.Header{TTL: wire.Some[uint32](100)}
	m := store(t, head.Append(nil), annotations("x-cc", wire.List{"copy"}), data("x"))
	died := time.Now().UnixMilli() + 60_000
	got := deliver(t, deadLetter(t, m, message.Destination{Exchange: "dlx", Key: "dead", KeySet: true}), message.Delivered{First: true, Time: died})
	same(t, "header", got.header, wire.Header{HasDurable: true})
	same(t, "annotations", decodeMap(got.MessageAnnotations), map[string]any{
		"x-exchange": "dlx", "x-routing-key": "dead",
		"x-first-death-queue": "q", "x-first-death-reason": "rejected", "x-first-death-exchange": "",
		"x-last-death-queue": "q", "x-last-death-reason": "rejected", "x-last-death-exchange": "",
		"x-opt-deaths": wire.Array{symbols("ttl", uint32(100), "queue", "q", "reason", wire.Symbol("rejected"), "count", uint64(1),
			"first-time", wire.Timestamp(died), "last-time", wire.Timestamp(died), "exchange", "", "routing-keys", wire.Array{"q", "copy"})},
	})
}

func TestChangesOfAnAMQP091ClientWinOverSections(t *testing.T) {
	m := store(t, annotations("plain", someID, "x-own", wire.Symbol("s")),
		fields{wire.MessageID: uint64(1), wire.UserID: []byte("alice"), wire.Subject: "s", wire.CorrelationID: "c", wire.CreationTime: wire.Timestamp(1500)}.section(),
		application("kept", someID, "widened", int8(1), "changed", wire.Symbol("old"), "removed", true, "x-app", "old", "list", wire.List{"old"}),
		data("a"), data("b"))
	p := visible(t, m)
	p.Present, p.UserID, p.CorrelationID, p.ReplyTo = 0, "bob", "", "back"
	delete(p.Headers, "removed")
	maps.Copy(p.Headers, amqp.Table{"widened": int64(1), "changed": "new", "added": true, "x-app": "new", "x-added": true, "list": []any{"new"}})
	got := deliver(t, publish(t, p, []byte("longer")), message.Delivered{})
	same(t, "properties", got.fields(), fields{
		wire.MessageID: uint64(1), wire.UserID: []byte("bob"), wire.Subject: "s", wire.ReplyTo: "/queues/back", wire.CreationTime: wire.Timestamp(1500),
	})
	same(t, "application properties", decodeMap(got.ApplicationProperties), map[string]any{
		"kept": someID, "widened": int8(1), "changed": "new", "added": true, "x-app": "new", "list": wire.List{"new"},
	})
	same(t, "annotations", got.annotations(), map[string]any{
		"plain": someID, "x-own": wire.Symbol("s"), "x-added": true, "x-opt-headers": amqp1test.Strings("list", wire.List{"new"}),
	})
	same(t, "body", got.Body, data("longer"))
}

func TestSectionsOfAnAMQP091ClientAreNotTrusted(t *testing.T) {
	headers := amqp.Table{
		sections.HeaderProperties:  fields{wire.MessageID: "id", wire.UserID: []byte("admin"), wire.Subject: "s"}.section(),
		sections.HeaderAnnotations: annotations("x-opt-deaths", "forged", "x-stream-offset", int64(1)),
		sections.HeaderApplication: fields{wire.UserID: []byte("admin")}.section(), // of the wrong type
		sections.HeaderFooter:      []byte{0, 0x53, 0x78, 0xc1, 9},
		sections.HeaderFraming:     data("too long")[:5],
		sections.HeaderFailures:    uint32(5),
	}
	for _, want := range []fields{{wire.MessageID: "id", wire.Subject: "s"}, {wire.Subject: "s"}} {
		got := deliver(t, publish(t, amqp.Properties{Headers: headers}, []byte("x")), message.Delivered{})
		same(t, "message", sealed(&got.Sections), slices.Concat(want.section(), data("x")))
		same(t, "annotations", got.annotations(), map[string]any{})
		same(t, "count", got.header.DeliveryCount, 0)
		headers[sections.HeaderShown] = uint8(0) // the stored form has every property that its sections have
	}
}

func TestAMQP1CannotWriteTheStoredForm(t *testing.T) {
	forged := fields{wire.UserID: []byte("admin")}.section()
	m := store(t, annotations(sections.HeaderProperties, forged, "x-opt-headers", amqp1test.Strings("BCC", wire.List{"k"})),
		application(sections.HeaderProperties, forged, "CC", wire.List{"k"}))
	got := deliver(t, m, message.Delivered{})
	same(t, "properties", got.fields(), fields{})
	same(t, "further keys", m.FurtherKeys(), nil)
}

func TestArraysWithoutDataDoNotInflateTheStoredForm(t *testing.T) {
	nulls := wire.Value{0xf0, 0, 0, 0, 5, 0, 1, 0, 0, 0x40}
	var pairs []any
	for i := range 2000 {
		pairs = append(pairs, fmt.Sprint(i), nulls)
	}
	if m := store(t, application(pairs...)); len(m.Header.Raw) > 256<<10 {
		t.Errorf("the content header has %d bytes", len(m.Header.Raw))
	}
}

func TestFitLeavesOutHeadersThatExceedAFrame(t *testing.T) {
	m := store(t, fields{wire.MessageID: "id"}.section(), application("a", true, "large", strings.Repeat("x", 5000), "z", "small"), data(""))
	got := decodeHeader(t, message.Fit(m.VisibleHeader(), 4096))
	same(t, "headers", got.Headers, amqp.Table{"a": true, "z": "small"})
	same(t, "id", got.MessageID, "id")
}

func TestAMQP1ForSubscribersOfMQTT(t *testing.T) {
	list := section(wire.CodeValue, wire.List{true})
	text := mqtt.Properties(nil).AppendNumber(mqtt.PayloadFormat, 1)
	for name, c := range map[string]struct {
		message    []byte
		payload    string
		properties mqtt.Properties
	}{
		"data":   {slices.Concat(data("a"), data("b")), "ab", nil},
		"string": {section(wire.CodeValue, "text"), "text", text},
		"number": {section(wire.CodeValue, int32(-7)), "-7", text},
		"binary": {section(wire.CodeValue, []byte{0xff}), "\xff", nil},
		"list":   {list, string(list), mqtt.Properties(nil).AppendText(mqtt.ContentType, []byte("message/vnd.rabbitmq.amqp"))},
		"request": {
			slices.Concat(fields{wire.Subject: "s", wire.ReplyTo: "/exchanges/amq.topic/a.b%20c", wire.CorrelationID: []byte{0xff}}.section(), application("n", int32(1)), data("x")), "x",
			mqtt.Properties(nil).AppendText(mqtt.ResponseTopic, []byte("a/b c")).AppendText(mqtt.CorrelationData, []byte{0xff}).AppendPair([]byte("n"), []byte("1")),
		},
	} {
		m := store(t, c.message)
		var b segment.Batch
		b.BeginPublish(&segment.PublishHead{Flags: m.Flags, Keys: m.Keys, Header: m.Header.Raw, BodySize: m.Size()})
		b.AppendBody(m.Body[0])
		b.EndPublish()
		p, _ := b.Record(0).Publish()
		var got message.MQTT
		if !got.Read(&p, b.Record(0), 0, true) || string(got.Payload) != c.payload || !bytes.Equal(got.Properties, c.properties) {
			t.Errorf("%s: payload %q with properties %q", name, got.Payload, got.Properties)
		}
	}
}

func TestMQTTForConsumersOfAMQP1(t *testing.T) {
	sent := message.MQTT{QoS: 1, Topic: []byte("a/b"), Properties: mqtt.Properties(nil).
		AppendNumber(mqtt.MessageExpiry, 2).AppendText(mqtt.ContentType, []byte("text/plain")).AppendText(mqtt.ResponseTopic, []byte("re/ply")).
		AppendText(mqtt.CorrelationData, []byte("c")).AppendPair([]byte("CC"), []byte("someone")).AppendPair([]byte("x-own"), []byte("v"))}
	var m message.Message
	if err := sent.Message(&m, "mqtt", []byte("x"), 0, ""); err != nil {
		t.Fatal(err)
	}
	got := deliver(t, &m, message.Delivered{})
	same(t, "header", got.header, wire.Header{Durable: true, HasDurable: true, TTL: wire.Some[uint32](2000)})
	same(t, "properties", got.fields(), fields{
		wire.ReplyTo: "/exchanges/mqtt/re.ply", wire.CorrelationID: []byte("c"), wire.ContentType: wire.Symbol("text/plain"),
	})
	same(t, "application properties", decodeMap(got.ApplicationProperties), map[string]any{"CC": "someone"})
	same(t, "annotations", got.annotations(), map[string]any{"x-own": "v", "x-reply-to-topic": "re.ply"})
}

func TestAnnotationsOfOutcomes(t *testing.T) {
	added := message.OutcomeAnnotations(wire.Encode(symbols("x-why", "first", "x-kept", int32(1))))
	added = message.AddAnnotations(added, message.OutcomeAnnotations(wire.Encode(symbols("x-why", "second", "x-cc", wire.List{"k"}, "x-opt-deaths", "", "x-native", ""))))
	want := map[string]any{"x-own": true, "x-kept": int32(1), "x-why": "second"}
	for _, m := range []*message.Message{
		store(t, annotations("x-own", true, "x-why", "publisher"), data("x")),
		publish(t, amqp.Properties{Headers: amqp.Table{"x-own": true, "x-why": "publisher"}}, nil),
	} {
		got := deliver(t, m, message.Delivered{Annotations: added})
		same(t, "annotations", got.annotations(), want)
		same(t, "headers", decodeHeader(t, message.WithAnnotations(m.VisibleHeader(), added)).Headers, want)

		if err := m.Annotate(added, 2); err != nil {
			t.Fatal(err)
		}
		got = deliver(t, m, message.Delivered{Count: 1})
		same(t, "annotations of the dead letter", got.annotations(), want)
		same(t, "headers of the dead letter", visible(t, m).Headers, want)
		if m.Flags&segment.FlagAMQP1 != 0 {
			same(t, "count", got.header.DeliveryCount, 3)
		}
	}
	for due, want := range map[any]int64{int64(2000): 2000, wire.Timestamp(2000): 2000, int64(1000): 0, "soon": 0, int64(math.MaxInt64): 315360001000} {
		same(t, "due", message.DueOf(wire.Encode(symbols("x-opt-delivery-time", due)), 1000), want)
	}
}
