package render_test

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

// order returns a message with the usual properties, and 700 bytes of JSON.
func order(t testing.TB) render.Entry {
	const id = "8155bc54-5f84-d965-2f10-12ef2bdfb6eb"
	m := message{
		exchange: "amq.topic", key: "order.north.paid",
		properties: amqp.Properties{ContentType: "application/json", DeliveryMode: 2, MessageID: id, CorrelationID: id, Headers: amqp.Table{"tenant": "north", "trace": id}},
		body:       []byte(`{"lines":[` + strings.Repeat(`{"sku":"SKU-04711","quantity":3,"price":19.99,"currency":"EUR","warehouse":"hall-7"},`, 8) + `{}]}`),
	}
	return records(t, func(b *segment.Batch) { publish(b, m, 7) })[0]
}

func BenchmarkJSON(b *testing.B) {
	r, e := render.New(io.Discard, render.Config{Format: render.JSON, Names: names{}}), order(b)
	b.SetBytes(int64(len(e.Record)))
	for b.Loop() {
		_ = r.Write(e)
	}
}

func TestJSONOfAnOrdinaryMessageDoesNotAllocate(t *testing.T) {
	r, e := render.New(io.Discard, render.Config{Format: render.JSON, Names: names{}}), order(t)
	if n := testing.AllocsPerRun(10, func() { _ = r.Write(e) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func FuzzTextSurvivesJSON(f *testing.F) {
	f.Add("a\"b\\c\n\x00\x7f\u0085\u2028ü\ufffd")
	f.Add(strings.Repeat(`"`, 5000) + "€" + strings.Repeat("x€", 5000))
	f.Fuzz(func(t *testing.T, text string) {
		var back string
		if err := json.Unmarshal([]byte(render.Text(text)), &back); utf8.ValidString(text) && (err != nil || back != text) {
			t.Errorf("%q came back as %q: %v", text, back, err)
		}
	})
}

func FuzzHeadersAreShownAsTheirDecodedTable(f *testing.F) {
	f.Add([]byte("\x01bS\x00\x00\x00\x01x\x01at\x01\x01bI\x00\x00\x00\x07")) // unsorted, and b twice
	f.Add([]byte("\x01aF\x00\x00\x00\x01?\x01aV"))                           // the overridden value is malformed
	f.Add([]byte(amqp.Table{"\xff": "\xff", "nested": amqp.Table{"list": []any{1.5, []byte{1}}}}.Raw()))
	f.Fuzz(func(t *testing.T, table []byte) {
		header := amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{}})
		header = amqp.RawTable(table).Append(bytes.TrimSuffix(header, make([]byte, 4)))
		got, err := render.PropertiesJSON(&segment.Publish{Header: header}, 0, false)
		decoded, wantErr := amqp.RawTable(table).Decode()
		if want := `{"headers":` + render.Text(decoded) + "}"; (err == nil) != (wantErr == nil) || err == nil && string(got) != want {
			t.Errorf("got %s, %v; want %s, %v", got, err, want, wantErr)
		}
	})
}
