package lookup

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

const (
	trace  = "4bf92f3577b34da6a3ce929d0e0e4736"
	parent = "00-" + trace + "-00f067aa0ba902b7-01"
	uuid   = "4bf92f35-77b3-4da6-a3ce-929d0e0e4736"
)

func viaAMQP1(t testing.TB, section []byte) []byte {
	var s wire.Sections
	var m message.Message
	if err := s.Parse(append(section, 0, 0x53, 0x75, 0xa0, 0)); err != nil {
		t.Fatal(err)
	}
	if err := new(message.AMQP1).Message(&m, &s, amqp.MakeKeys("", "q"), "", 0); err != nil {
		t.Fatal(err)
	}
	return m.Header.Raw
}

func withIDs(id ...byte) []byte {
	p := wire.Properties{wire.MessageID: id, wire.CorrelationID: id}
	return p.Append(nil)
}

func withParent(section wire.Code, key []byte) []byte {
	entry := wire.AppendString(key, parent)
	return slices.Concat(wire.AppendDescriptor(nil, section), []byte{0xc1, byte(len(entry) + 1), 2}, entry)
}

func viaMQTT(t testing.TB, properties mqtt.Properties) []byte {
	var m message.Message
	if err := (&message.MQTT{Topic: []byte("t"), Properties: properties}).Message(&m, "amq.topic", nil, 0, ""); err != nil {
		t.Fatal(err)
	}
	return m.Header.Raw
}

func TestIDsAreFoundInTheFormOfEachProtocol(t *testing.T) {
	raw, _ := hex.DecodeString(trace)
	long := strings.Repeat("long", 100)
	userProperty := slices.Concat([]byte{byte(mqtt.UserProperty), 0, 11}, []byte("traceparent"), []byte{0, byte(len(parent))}, []byte(parent))
	for name, c := range map[string]struct {
		header []byte
		field  Field
		texts  string
	}{
		"header":          {amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"TraceParent": []byte(strings.ToUpper(parent))}}), TraceID, trace + " " + parent},
		"uuid":            {viaAMQP1(t, withIDs(append([]byte{0x98}, raw...)...)), MessageID, uuid + " urn:uuid:" + uuid + " " + strings.ToUpper(uuid)},
		"ulong":           {viaAMQP1(t, withIDs(0x53, 42)), CorrelationID, "42"},
		"binary":          {viaAMQP1(t, withIDs(0xa0, 2, 'h', 'i')), MessageID, "hi 6869"},
		"long":            {viaAMQP1(t, withIDs(wire.AppendString(nil, long)...)), CorrelationID, long},
		"property":        {viaAMQP1(t, withParent(wire.CodeApplicationProperties, wire.AppendString(nil, "traceparent"))), TraceID, trace},
		"annotation":      {viaAMQP1(t, withParent(wire.CodeMessageAnnotations, wire.AppendSymbol(nil, "traceparent"))), TraceID, trace},
		"x-opt":           {viaAMQP1(t, withParent(wire.CodeMessageAnnotations, wire.AppendSymbol(nil, "x-opt-traceparent"))), TraceID, trace},
		"MQTT text":       {viaMQTT(t, mqtt.Properties{}.AppendText(mqtt.CorrelationData, []byte("grüße"))), CorrelationID, "grüße"},
		"MQTT binary":     {viaMQTT(t, mqtt.Properties{}.AppendText(mqtt.CorrelationData, raw)), CorrelationID, trace + " " + uuid},
		"MQTT properties": {viaMQTT(t, userProperty), TraceID, strings.ToUpper(trace)},
	} {
		data, file := build(t, 1, func(b *segment.Batch, _ int) { appendMessage(b, c.header) })
		header, _ := amqp.ParseHeader(c.header)
		for text := range strings.FieldsSeq(c.texts + " " + orderID(1)) {
			id, err := ParseID(c.field, text)
			if want := text != orderID(1); err != nil || id.In(&header) != want || leadsTo(Open(bytes.NewReader(data), file), keysOf(c.field, text), 1) != want {
				t.Errorf("%s: %s: want found %v; error %v", name, text, want, err)
			}
		}
	}
}

func TestMalformedTraceIDsAreRefused(t *testing.T) {
	for _, text := range []string{"", "4bf9", trace + "0", uuid, "x" + trace[1:]} {
		if _, err := ParseID(TraceID, text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func FuzzIDs(f *testing.F) {
	f.Add(viaAMQP1(f, withParent(wire.CodeMessageAnnotations, wire.AppendSymbol(nil, "traceparent"))))
	f.Add(viaAMQP1(f, withIDs(0xa0, 2, 'h', 'i')))
	f.Fuzz(func(t *testing.T, raw []byte) {
		h, err := amqp.ParseHeader(raw)
		for field := MessageID; err == nil && field <= TraceID; field++ {
			eachForm(&h, field, func(form []byte) {
				if id, err := ParseID(field, string(form)); err != nil || !id.In(&h) {
					t.Errorf("the message is not found by its %s %q: %v", field, form, err)
				}
			})
		}
	})
}

func TestEveryByteDecidesWhetherAnIDIsText(t *testing.T) {
	for at := range len(uuid) {
		for c := range 256 {
			id := []byte(uuid)
			if id[at] = byte(c); isText(id) != (' ' <= c && c <= '~') {
				t.Fatalf("%q: got %t", id, isText(id))
			}
		}
	}
}
