package lines

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

// printed returns the line of 'log cat --json' for a message.
func printed(t testing.TB, header, body []byte, flags segment.Flags, decode bool) string {
	var batch segment.Batch
	batch.Reset()
	batch.BeginPublish(&segment.PublishHead{Flags: flags, VHost: 1, Keys: amqp.MakeKeys("shop", "k\xff"), Header: header, BodySize: len(body)})
	batch.AppendBody(body)
	batch.EndPublish()
	record, err := segment.RecordAt(batch.Seal(7, 0, 0, 0), segment.BatchHeaderSize)
	var out strings.Builder
	if err == nil {
		err = render.New(&out, render.Config{Format: render.JSON, Decode: decode}).Write(render.Entry{Record: record, Time: time.Unix(1e9, 0)})
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// likeJQ rounds numbers to floats, sorts members and indents.
func likeJQ(line string) string {
	var value any
	_ = json.Unmarshal([]byte(line), &value)
	indented, _ := json.MarshalIndent(value, "", "  ")
	return string(indented)
}

func first(t testing.TB, text string) *Message {
	t.Helper()
	r := NewJSON(strings.NewReader(text))
	m, err := r.Next()
	if err != nil || r.Unknown != nil {
		t.Fatalf("%v, %v: %s", err, r.Unknown, text)
	}
	return m
}

func bodiesOf(r Reader) (all []string, err error) {
	for {
		m, err := r.Next()
		if err != nil {
			return all, err
		}
		all = append(all, string(m.Body))
	}
}

func headersOf(header []byte) amqp.Table {
	h, _ := amqp.ParseHeader(header)
	p, _ := h.Properties()
	return p.Headers
}

var everyType = amqp.Table{
	"i8": int8(-1), "u8": uint8(200), "i16": int16(-3), "u16": uint16(4), "i32": int32(5), "u32": uint32(6), "i64": int64(7), "ms": int64(1767366245123),
	"huge": int64(1767366245123456789), "max": int64(math.MaxInt64), "min": int64(math.MinInt64), "f32": float32(0.1), "whole": 1.0, "nan": math.NaN(),
	"inf": float32(math.Inf(-1)), "price": amqp.Decimal{Scale: 2, Value: 1950}, "at": amqp.Timestamp(1e9), "never": amqp.Timestamp(math.MaxUint64),
	"bytes": []byte("abc"), "latin": "M\xfcller", "z\xfc": "v", "void": nil, "yes": true, "date": "2001-09-09T01:46:40.000Z",
	"lookalike": amqp.Table{"base64": "YQ=="}, "prefix": "Not UTF-8, base64 is: YQ==", "CC": []any{"a", "b"}, "empty": amqp.Table{},
	"x-death": []any{amqp.Table{"count": int64(2), "time": amqp.Timestamp(1e9), "routing-keys": []any{"k"}}},
}

func TestAnUneditedLineGivesTheSameBytes(t *testing.T) {
	for _, p := range []amqp.Properties{
		{},
		{Present: amqp.PropertyHeaders | amqp.PropertyMessageID | amqp.PropertyPriority},
		{Headers: everyType, CorrelationID: "\x00\xff", Timestamp: 1e9, Expiration: "5", DeliveryMode: 2},
		{Timestamp: 1767366245123456789, ContentType: "application/x-protobuf", ContentEncoding: "gzip", ReplyTo: "r", Type: "t", UserID: "u", AppID: "a", ClusterID: "c"},
	} {
		for _, body := range []string{"", "{ \"a\": 1 }\r\n\x00\u2028😀", "{}", "\xff\xfe"} {
			header := amqp.AppendHeader(nil, uint64(len(body)), &p)
			line := printed(t, header, []byte(body), 0, false)
			for _, text := range []string{line, likeJQ(line)} {
				if m := first(t, text); !bytes.Equal(m.Header, header) || string(m.Body) != body || m.Exchange != "shop" || m.Key != "k\xff" {
					t.Errorf("%s\ngives %q, %q\nwant  %q", text, m.Header, m.Body, header)
				}
			}
		}
	}
}

func TestCommonHeadersNeedNoExactField(t *testing.T) {
	p := amqp.Properties{Timestamp: 1e9, Headers: amqp.Table{"tenant": "north", "try": int32(1), "ms": int64(1767366245123), "CC": []any{"a"}}}
	if line := printed(t, amqp.AppendHeader(nil, 0, &p), nil, 0, false); strings.Contains(line, "exact") {
		t.Error(line)
	}
}

func TestAnEditedHeaderKeepsItsTypeIfItFits(t *testing.T) {
	for _, c := range []struct {
		before any
		edit   string
		want   any
	}{
		{int8(1), "2", int8(2)},
		{int8(1), "300", int32(300)},
		{uint8(1), "-1", int32(-1)},
		{int64(1), "2.5", 2.5},
		{int64(1767366245123456789), "1767366245123456790", int64(1767366245123456790)},
		{1.5, "2", 2.0},
		{amqp.Decimal{Scale: 2, Value: 150}, "2", amqp.Decimal{Value: 2}},
		{amqp.Timestamp(1), `"2001-09-09T01:46:40Z"`, amqp.Timestamp(1e9)},
		{amqp.Timestamp(1), `"2001-09-09 03:46:40.000+0200"`, amqp.Timestamp(1e9)},
		{amqp.Timestamp(1), `"2001-09-09 01:46:40"`, amqp.Timestamp(1e9)},
		{amqp.Timestamp(1), `"soon"`, "soon"},
		{[]byte("a"), `"b"`, []byte("b")},
		{"a", `{"base64":"Yg=="}`, []byte("b")},
		{[]any{int16(1)}, "[2,3]", []any{int16(2), int16(3)}},
	} {
		line := printed(t, amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"deleted": int8(1), "h": c.before}}), nil, 0, false)
		line = strings.Replace(line, `"deleted":1,"h":`+render.Text(c.before), `"h":`+c.edit, 1)
		if got := headersOf(first(t, line).Header); !reflect.DeepEqual(got, amqp.Table{"h": c.want}) {
			t.Errorf("%#v edited to %s gives %#v, want %#v", c.before, c.edit, got, c.want)
		}
	}
}

func TestDeathsInOlderOutputGetTheirTypes(t *testing.T) {
	m := first(t, `{"payload":"","properties":{"headers":{"x-death":[{"count":2,"time":1000000000,"routing-keys":["k"]}]}}}`)
	if got := headersOf(m.Header)["x-death"]; !reflect.DeepEqual(got, everyType["x-death"]) {
		t.Errorf("%#v", got)
	}
}

func printedValue(t testing.TB, value any) (line string, body []byte) {
	body = wire.Append(wire.AppendDescriptor(nil, wire.CodeValue), value)
	stored := sections.Stored{Footer: wire.Append(wire.AppendDescriptor(nil, wire.CodeFooter), wire.Map{{Key: wire.Symbol("sum"), Value: "good"}})}
	header, _ := amqp.AppendWithFields(nil, amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{Type: sections.EncodedBody}), stored.AppendTo(nil))
	return likeJQ(printed(t, header, body, segment.FlagAMQP1, false)), body
}

func TestAMQP1ValuesKeepTheirTypesOrRefuseAnEdit(t *testing.T) {
	for _, value := range []any{"old", []byte("old"), wire.Symbol("old"), wire.List{"old", uint64(1767366245123456789)}} {
		line, body := printedValue(t, value)
		if m := first(t, line); !bytes.Equal(m.Body, body) || headersOf(m.Header)[sections.HeaderFooter] == nil {
			t.Errorf("%s gives %q, %q", line, m.Header, m.Body)
		}
		got, err := bodiesOf(NewJSON(strings.NewReader(strings.Replace(line, `"old"`, `"new"`, 1))))
		if _, isList := value.(wire.List); isList != strings.Contains(err.Error(), "cannot be edited") ||
			!isList && got[0] != strings.Replace(string(body), "old", "new", 1) {
			t.Errorf("an edit of %#v gives %q, %v", value, got, err)
		}
		if _, err := bodiesOf(NewJSON(strings.NewReader(strings.Replace(line, "good", "bad", 1)))); !strings.Contains(err.Error(), "cannot be edited") {
			t.Errorf("an edit of the footer: %v", err)
		}
	}
}

func TestADecompressedBodyIsCompressedAgain(t *testing.T) {
	for _, encoding := range []string{"gzip", "deflate", "zstd", "gzip, zstd"} {
		m := first(t, `{"body":{"state": "old"},"properties":{"content_type":"application/json","content_encoding":"`+encoding+`"}}`)
		m = first(t, strings.Replace(printed(t, m.Header, m.Body, 0, true), "old", "new", 1))
		if line := printed(t, m.Header, m.Body, 0, true); m.Body[0] == '{' || !strings.Contains(line, `"json":{"state":"new"}`) {
			t.Errorf("%q is shown as %s", m.Body, line)
		}
	}
}

var wrongLines = map[string]string{
	`hello`:                             "--lines",
	`42`:                                "expected a JSON object",
	`{"kind":"order","id":1}`:           "no field body",
	`{"body":"a"`:                       "ends in the middle",
	"{\"body\":\"a\"\n{}":               "malformed JSON on line 5",
	"{\"body\":\"M\xfcller\"}":          "UTF-8",
	`{"body":"a","body":"b"}`:           "duplicate",
	`{"body":"a","payload":"b"}`:        "two bodies",
	`{"body_base64":"!"}`:               "body_base64: illegal",
	`{"body":"","routing_key":5}`:       "routing_key: expected a string",
	`{"body":"","matches":[]}`:          "log search",
	`{"body":"","body_truncated":true}`: "is missing",
	`{"body":"","body_note":"cut: x"}`:  "truncated",
	`{"body":"","properties":{"headers":{"x-native":{}}}}`: "needs exact_properties",
	`{"body":"","exact_properties":"AAAA"}`:                "damaged",
	`{"json":{},"decoded_from":"gzip, avro"}`:              "cannot be encoded again",
	`{"json":{},"decoded_from":"gzip"}`:                    "content_encoding",

	`{"body":"","properties":{"priority":256}}`:                             "properties.priority",
	`{"body":"","properties":{"messageid":"a"}}`:                            "unknown property",
	`{"body":"","properties":{"expiration":"soon"}}`:                        "expiration",
	`{"body":"","properties":{"headers":{"CC":"a"}}}`:                       "CC",
	`{"body":"","properties":{"headers":{"a":1e999}}}`:                      "64 bits",
	`{"body":"","properties":{"headers":{"x-opt-delivery-delay":"5"}}}`:     "x-opt-delivery-delay",
	`{"body":"{}","properties":{"content_type":"application/cbor"}}`:        "the body is JSON",
	`{"body":"ü","properties":{"content_type":"text/csv; charset=latin1"}}`: "character set",

	`{"body":"","exchange":"` + strings.Repeat("x", 256) + `"}`: "maximum is 255",
	`{"body":"","properties":` + strings.Repeat("[", 200):       "levels",
}

func TestAWrongLineIsNamed(t *testing.T) {
	for line, want := range wrongLines {
		_, err := bodiesOf(NewJSON(strings.NewReader("{\n\"body\":\"" + strings.Repeat("x", 20000) + "\"}\r\n\n" + line + "\n")))
		if !strings.HasPrefix(err.Error(), "line 4: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestLayoutsGiveTheSameMessages(t *testing.T) {
	want := func(text string, r Reader) {
		if got, err := bodiesOf(r); err != io.EOF || !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
	}
	for _, text := range []string{
		"\ufeff{\"body\":\"a\"}\r\n\r\n{\"body\":\"b\"}\r\n",
		`[{"body":"a","json":null}, {"payload":"Yg==","payload_encoding":"base64"}]`,
		`{"kind":"queue"}{"body":"a"}{"lsn":1,"kind":"settle","body":"edited"}{"lsn":2,"kind":"transaction","size":4,"body":"held"}{"body":"b"}{"kind":"end"}`,
	} {
		want(text, NewJSON(strings.NewReader(text)))
	}
	for _, text := range []string{"a\n \t\nb", "\ufeffa\r\n\r\n\ufeffb\r\n", "a\rb\r", "\xff\xfea\x00\r\x00\n\x00b\x00"} {
		want(text, NewPlain(strings.NewReader(text)))
	}
}

func TestOtherEncodingsAreRefused(t *testing.T) {
	for text, want := range map[string]struct{ json, plain string }{
		"{\x00}\x00":                    {`'\x00'`, "line 1: it has a NUL"},
		"\x00{\x00}":                    {`'\x00'`, "line 1: it has a NUL"},
		"\xff\xfe\x00\x00{\x00\x00\x00": {`'\x00'`, "line 1: it has a NUL"},
		"{\"body\":\"a\"}\r\n\x1a":      {`line 2: invalid character '\x1a'`, "line 2: it has a NUL or Ctrl-Z"},
		"\xff\xfe{\x00}":                {"malformed JSON", "line 1: the input ends in the middle of a character"},
	} {
		if _, err := bodiesOf(NewJSON(strings.NewReader(text))); !strings.Contains(err.Error(), want.json) {
			t.Errorf("%q as JSON: %v", text, err)
		}
		if _, err := bodiesOf(NewPlain(strings.NewReader(text))); !strings.Contains(err.Error(), want.plain) {
			t.Errorf("%q as plain lines: %v", text, err)
		}
	}
}

func TestALongFirstLineKeepsItsCR(t *testing.T) {
	line := "a\r" + strings.Repeat("b", 10_000)
	if got, err := bodiesOf(NewPlain(strings.NewReader(line + "\n"))); err != io.EOF || !slices.Equal(got, []string{line}) {
		t.Errorf("got %d bodies, %v", len(got), err)
	}
}

func TestOnlySingleLinesAreLimited(t *testing.T) {
	defer func(usual int) { maxLine = usual }(maxLine)
	maxLine = 1 << 16
	text := strings.Repeat(`{"body":"a"}`+"\n", 20000) + `{"body":"` + strings.Repeat("a", 2*maxLine) + `"}`
	for _, r := range []Reader{NewJSON(strings.NewReader(text)), NewPlain(strings.NewReader(text))} {
		if _, err := bodiesOf(r); !strings.HasPrefix(err.Error(), "line 20001: it is longer") {
			t.Errorf("%T: %v", r, err)
		}
	}
}

// Any input gives well-formed messages, or an error with a line.
func FuzzReaders(f *testing.F) {
	for line := range wrongLines {
		f.Add(line)
	}
	value, _ := printedValue(f, wire.List{"a"})
	f.Add(value)
	f.Add(printed(f, amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: everyType}), nil, 0, false))
	f.Add(printed(f, amqp.AppendHeader(nil, 0, &amqp.Properties{Headers: amqp.Table{"x-native": "\x00\x00\x0a\x01t"}}), nil, segment.FlagNative, false))
	f.Fuzz(func(t *testing.T, text string) {
		for _, r := range []Reader{NewJSON(strings.NewReader(text)), NewPlain(strings.NewReader(text))} {
			m, err := r.Next()
			for ; err == nil; m, err = r.Next() {
				h, err := amqp.ParseHeader(message.ForBroker(m.Header, m.Flags))
				if err == nil {
					_, err = h.Properties()
				}
				if err != nil || h.BodySize != uint64(len(m.Body)) {
					t.Fatalf("header %q: %v", m.Header, err)
				}
			}
			if err != io.EOF && !strings.HasPrefix(err.Error(), "line ") {
				t.Fatal(err)
			}
		}
	})
}

func BenchmarkJSON(b *testing.B) {
	body := []byte(strings.Repeat(`{"sku":"SKU-04120","quantity":3,"price":67.64},`, 14))
	p := amqp.Properties{ContentType: "application/json", MessageID: "order-4711", DeliveryMode: 2, Headers: amqp.Table{"tenant": "north"}}
	text := strings.Repeat(printed(b, amqp.AppendHeader(nil, uint64(len(body)), &p), body, 0, false), 1000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		r := NewJSON(strings.NewReader(text))
		for _, err := r.Next(); err == nil; {
			_, err = r.Next()
		}
	}
}
