package bodies

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/big"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/twmb/avro"
	"github.com/twmb/avro/ocf"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const shopProto = `file { name: "shop.proto" package: "shop" syntax: "proto3"
	dependency: ["google/protobuf/timestamp.proto", "google/protobuf/any.proto", "google/protobuf/wrappers.proto"]
	enum_type { name: "State" value { name: "NEW" number: 0 } value { name: "PAID" number: 1 } }
	message_type { name: "Order"
		field { name: "order_id" number: 1 type: TYPE_STRING }
		field { name: "total" number: 2 type: TYPE_INT64 }
		field { name: "state" number: 3 type: TYPE_ENUM type_name: ".shop.State" }
		field { name: "at" number: 4 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
		field { name: "extra" number: 5 type: TYPE_MESSAGE type_name: ".google.protobuf.Any" }
		field { name: "tip" number: 6 type: TYPE_MESSAGE type_name: ".google.protobuf.Int64Value" } }
	message_type { name: "Tree"
		field { name: "parts" number: 1 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Tree" }
		field { name: "sizes" number: 2 label: LABEL_REPEATED type: TYPE_SINT32 }
		field { name: "names" number: 3 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Tree.NamesEntry" }
		nested_type { name: "NamesEntry" options { map_entry: true }
			field { name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 }
			field { name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_STRING } } } }`

const (
	userSchema  = `{"type":"record","name":"User","namespace":"crm","fields":[{"name":"name","type":"string"},{"name":"age","type":["null","int"]}]}`
	userSchema2 = `{"type":"record","name":"crm.User","fields":[{"name":"name","type":"string"},{"name":"age","type":["null","int"]},{"name":"vip","type":"boolean"}]}`
	teamSchema  = `{"type":"record","name":"crm.Team","fields":[{"name":"users","type":{"type":"array","items":"User"}},{"name":"parent","type":["null","Team"]}]}`
	billSchema  = `{"type":"record","name":"Bill","fields":[
		{"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
		{"name":"day","type":{"type":"int","logicalType":"date"}},
		{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
		{"name":"kind","type":{"type":"enum","name":"Kind","symbols":["A","B"]}},
		{"name":"tags","type":{"type":"map","values":"Kind"}}]}`
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func descriptorSet(text string) string {
	var set descriptorpb.FileDescriptorSet
	return string(must(proto.Marshal(must(&set, prototext.Unmarshal([]byte(text), &set)))))
}

func schemasOf(texts ...string) *Schemas {
	var files []schemaFile
	for _, text := range texts {
		files = append(files, must(newSchemaFile("test", []byte(text))))
	}
	return must(parseSchemas(files, maxExpanded))
}

func allSchemas() *Schemas {
	return schemasOf(descriptorSet(shopProto), teamSchema, userSchema, userSchema2, billSchema)
}

func headerOf(p amqp.Properties) *amqp.Header {
	return new(must(amqp.ParseHeader(amqp.AppendHeader(nil, 0, &p))))
}

func labelled(contentType, encoding, name string) *amqp.Header {
	p := amqp.Properties{ContentType: contentType, ContentEncoding: encoding, Type: name}
	for property, value := range map[amqp.Property]string{amqp.PropertyContentType: contentType, amqp.PropertyContentEncoding: encoding, amqp.PropertyType: name} {
		if value != "" {
			p.Present |= property
		}
	}
	return headerOf(p)
}

func unhex(text string) string {
	return string(must(hex.DecodeString(strings.ReplaceAll(text, " ", ""))))
}

func gzipped(text string) string {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	must(w.Write([]byte(text)))
	return must(&out, w.Close()).String()
}

func brotliOf(text string) string {
	var out bytes.Buffer
	w := brotli.NewWriterLevel(&out, 2)
	must(w.Write([]byte(text)))
	return must(&out, w.Close()).String()
}

func nested(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

var ann = map[string]any{"name": "Ann", "age": 7}

func containerOf(records int, options ...ocf.WriterOpt) string {
	var out bytes.Buffer
	w := must(ocf.NewWriter(&out, avro.MustParse(userSchema), options...))
	for range records {
		must(0, w.Encode(ann))
	}
	return must(&out, w.Close()).String()
}

// example is a message, and how it is shown. Without want, it is shown as it is.
type example struct {
	as, contentType, encoding, name, body, want, note string

	plain bool // it only resembles a format, so its note is no doubt
}

func examples() map[string]example {
	const (
		pb, av, mp, cb   = "application/x-protobuf", "avro/binary", "application/msgpack", "application/cbor"
		order, orderJSON = "\x0a\x03o-1\x10\x07", `{"order_id":"o-1","total":7,"state":"NEW"}`
		user, userJSON   = "\x06Ann\x02\x0e", `{"name":"Ann","age":7}`
	)
	day := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	bill := must(avro.MustParse(billSchema).Encode(map[string]any{"sum": big.NewRat(-199, 10), "day": day, "at": day, "kind": "B", "tags": map[string]string{"x": "A"}}))
	return map[string]example{
		"protobuf by parameter":    {contentType: `Application/Protobuf; messageType="shop.Order"`, body: order, want: orderJSON},
		"protobuf by type alone":   {name: "type.googleapis.com/shop.Order", body: order, want: orderJSON},
		"protobuf by flag":         {as: "Order", contentType: "text/plain", name: "order.created", body: order, want: orderJSON},
		"own type before flag":     {as: "Tree", name: "shop.Order", body: order, want: orderJSON},
		"protobuf in gzip":         {contentType: pb, encoding: "gzip", name: "Order", body: gzipped(order), want: orderJSON},
		"protobuf of Confluent":    {name: "Order", body: "\x00\x00\x00\x00\x08\x00" + order, want: orderJSON},
		"Confluent's first type":   {as: "Tree", body: "\x00\x00\x00\x00\x08\x00" + order, want: orderJSON},
		"Confluent's second type":  {contentType: pb, body: "\x00\x00\x00\x00\x08\x02\x02", want: `{"parts":[],"sizes":[],"names":{}}`},
		"Confluent's nested type":  {as: "Order", body: "\x00\x00\x00\x00\x08\x04\x02\x00\x08\x05", want: `{"key":5,"value":""}`},
		"Confluent's unknown type": {contentType: pb, body: "\x00\x00\x00\x00\x08\x02\x12" + order, want: `{"1":"o-1","2":7}`, note: "index [9]"},
		"protobuf of gRPC":         {name: "Order", body: "\x00\x00\x00\x00\x07" + order, want: orderJSON},
		"protobuf defaults":        {name: "Order", want: `{"order_id":"","total":0,"state":"NEW"}`},
		"protobuf of a newer sender": {
			name: "Order", body: unhex("10 8180808080808010 1809 7801"), want: `{"order_id":"","total":9007199254740993,"state":9,"15":1}`,
		},
		"protobuf well-known types": {
			name: "Order", body: nested(4, "\x08\x01") + nested(5, nested(1, "x/shop.Order")+nested(2, order)) + nested(6, ""),
			want: `{"order_id":"","total":0,"state":"NEW","at":"1970-01-01T00:00:01.000Z","extra":{"type_url":"x/shop.Order","value":` + orderJSON + `},"tip":0}`,
		},
		"protobuf lists and maps": {name: "Tree", body: nested(2, "\x01\x02") + nested(3, "\x08\x05\x12\x01x"), want: `{"parts":[],"sizes":[-1,1],"names":{"5":"x"}}`},
		"protobuf of no type": {
			contentType: pb, body: nested(3, order) + unhex("09 000000000000f83f") + nested(3, "\xff"), note: "fields are numbered",
			want: `{"1":1.5,"3":[{"1":"o-1","2":7},{"base64":"/w=="}]}`,
		},
		"protobuf of an unknown type": {contentType: pb, name: "shop.Refund", body: order, want: `{"1":"o-1","2":7}`, note: `no schema has "shop.Refund"`},
		"protobuf of another type":    {name: "Order", body: "\x08\x01", note: "does not match shop.Order: field 1 (order_id)"},
		"protobuf cut off":            {name: "Order", body: order[:3], note: "ends in the middle"},

		"avro that fits one schema": {contentType: av, body: user, want: userJSON},
		"avro of a second version":  {name: "crm.User", body: "\x06Ann\x00\x01", want: `{"name":"Ann","age":null,"vip":true}`},
		"avro across files":         {as: "crm.Team", body: "\x01\x0c" + user + "\x00\x02\x00\x00", want: `{"users":[` + userJSON + `],"parent":{"users":[],"parent":null}}`},
		"avro logical types":        {name: "Bill", body: string(bill), want: `{"sum":-19.90,"day":"2026-01-02","at":"2026-01-02T00:00:00.000Z","kind":"B","tags":{"x":"A"}}`},
		"avro of Confluent":         {as: "avro", body: "\x00\x00\x00\x00\x2a" + user, want: userJSON},
		"avro single object":        {body: string(must(avro.MustParse(userSchema).AppendSingleObject(nil, ann))), want: userJSON},
		"avro unknown fingerprint":  {body: "\xc3\x0112345678" + user, note: "fingerprint 3132", plain: true},
		"avro container":            {body: containerOf(1), want: userJSON},
		"avro container, deflate":   {body: containerOf(2, ocf.WithCodec(ocf.DeflateCodec(1)), ocf.WithBlockCount(1)), want: "[" + userJSON + "," + userJSON + "]"},
		"avro container, snappy":    {body: containerOf(1, ocf.WithCodec(ocf.SnappyCodec())), want: userJSON},
		"avro container, zstd":      {body: containerOf(1, ocf.WithCodec(ocf.MustZstdCodec(nil, nil))), want: userJSON},
		"avro of another type":      {name: "User", body: "\x06Ann\x08", note: "does not match crm.User: age: a union has no branch 4"},
		"avro that fits two":        {contentType: av, body: "\x00\x00", note: "fits both"},
		"avro as JSON":              {contentType: "application/avro+json", name: "User", body: userJSON},

		"msgpack keys":        {contentType: mp, encoding: "binary", body: unhex("84 a17a01 02c0 c40162c3 920102a122"), want: `{"z":1,"2":null,"b":true,"[1,2]":"\""}`},
		"msgpack numbers":     {as: "msgpack", body: unhex("94 cfffffffffffffffff ca7fc00000 ca41aa6666 cb4000000000000000"), want: `[18446744073709551615,"NaN",21.3,2.0]`},
		"msgpack extensions":  {contentType: mp, body: unhex("92 d40501 d6ff00000001"), want: `[{"extension":5,"value":{"base64":"AQ=="}},"1970-01-01T00:00:01.000Z"]`},
		"msgpack as text":     {as: "msgpack", contentType: "text/plain", body: "\x81\xa1a\xa1b", want: `{"a":"b"}`},
		"msgpack label, JSON": {contentType: mp, body: `{"a":1}`, note: "followed by 6 bytes"},

		"cbor keys":      {contentType: "application/senml+cbor", body: unhex("bf 21 7f61616162ff 6162 9f f97c00 41ff f7 ff ff"), want: `{"-2":"ab","b":["+Inf",{"base64":"/w=="},null]}`},
		"cbor tags":      {body: unhex("d9d9f7 84 c101 c249010000000000000000 c48221196ab3 d901028101"), want: `["1970-01-01T00:00:01.000Z",18446744073709551616,273.15,[1]]`},
		"cbor sequence":  {contentType: cb + "-seq", body: "\x01\xa0", want: `[1,{}]`},
		"cbor, empty":    {contentType: cb, note: "ends in the middle"},
		"label and flag": {as: "msgpack", contentType: cb, body: "\xa0", want: `{}`},

		"no label":                   {body: order},
		"JSON despite a flag":        {as: "cbor", body: `{"a":1}`},
		"text despite a flag":        {as: "Order", contentType: "text/plain", body: "hi"},
		"gzip without a label":       {as: "cbor", body: gzipped("\xa0"), want: `{}`},
		"gzip of Spring":             {encoding: "gzip:ISO-8859-1", body: gzipped("M\xfcller"), want: "Müller"},
		"text that begins like zlib": {body: "x^2 + 1"},
		"text like a small window":   {body: "HK-1042 shipped"},
		"unsupported compression":    {encoding: "lz4", body: "abc", note: "lz4: this compression is not supported"},
		"Cyrillic in its code page":  {contentType: "text/plain; charset=windows-1251", body: "\xe8\xe2\xe0\xed", want: "иван"},
		"damaged gzip":               {contentType: cb, encoding: "gzip", body: "\xa0", note: "not decoded: gzip"},
	}
}

func TestBodiesAreShownAsJSONOrRawWithTheReason(t *testing.T) {
	schemas := allSchemas()
	var d Decoder
	for name, e := range examples() {
		d.Formats = must(NewFormats(cmp.Or(e.as, Auto), schemas))
		stored := []byte(e.body)
		got := d.Decode(labelled(e.contentType, e.encoding, e.name), stored)
		if string(got.Data) != cmp.Or(e.want, e.body) || !strings.Contains(got.Note, e.note) || (got.Unread != "") != (e.note != "" && !e.plain) || (got.From != "") != (e.want != "") {
			t.Errorf("%s: got %#q from %q with the note %q, want %#q with %q", name, got.Data, got.From, got.Note, e.want, e.note)
		}
		if string(stored) != e.body {
			t.Errorf("%s: the stored bytes have changed", name)
		}
	}
}

func TestBinaryFormatsAreOptIn(t *testing.T) {
	for name, e := range examples() {
		if got := new(Decoder).Decode(labelled(e.contentType, "", e.name), []byte(e.body)); got.FromBinary {
			t.Errorf("%s: got %q, %q", name, got.Data, got.Note)
		}
	}
}

func TestProtobufWithoutAnySchemaIsNoFailure(t *testing.T) {
	d := Decoder{Formats: must(NewFormats("protobuf", nil))}
	if got := d.Decode(labelled("", "", "shop.Order"), []byte("\x08\x07")); string(got.Data) != `{"1":7}` || got.Unread != "" {
		t.Errorf("got %s, %q", got.Data, got.Note)
	}
}

// The console shows the note, and has no flags.
func TestNoteOnAMissingSchemaNamesNoFlag(t *testing.T) {
	d := Decoder{Formats: must(NewFormats(Auto, nil))}
	if note := d.Decode(labelled("avro/binary", "", ""), []byte("\x06Ann")).Note; !strings.Contains(note, "no schema") || strings.Contains(note, "--") {
		t.Errorf("the note is %q", note)
	}
}

func TestSearchingJSONDoesNotAllocate(t *testing.T) {
	h, body := labelled("application/json", "utf-8", "shop.Order"), []byte(`{"a":1}`)
	for _, d := range []*Decoder{{}, {Formats: must(NewFormats(Auto, allSchemas()))}} {
		if n := testing.AllocsPerRun(10, func() { d.Decode(h, body) }); n != 0 {
			t.Errorf("%v allocations", n)
		}
	}
}

func TestSmallBodiesCannotTakeMuchMemory(t *testing.T) {
	const limit = 1 << 20
	long := func(n int) string { return string(binary.AppendVarint(nil, int64(n))) }
	container := func(schema string, records int, block string) string {
		marker := strings.Repeat("m", avroSyncBytes)
		return avroContainer + "\x02\x16avro.schema" + long(len(schema)) + schema + "\x00" + marker + long(records) + long(len(block)) + block + marker
	}
	deep, doubling := "", `{"type":"record","name":"r0","fields":[]}`
	for i := range 50 {
		deep = nested(1, nested(1, deep))
		doubling = fmt.Sprintf(`{"type":"record","name":"r%d","fields":[{"name":"a","type":%s,"default":{}},{"name":"b","type":"r%d","default":{}}]}`, i+1, doubling, i)
	}
	schemas := allSchemas()
	for i, e := range []example{
		{as: "msgpack", body: "\xdd\xff\xff\xff\xff", note: "ends in"},
		{as: "msgpack", body: "\xc6\xff\xff\xff\xff", note: "ends in"},
		{as: "msgpack", body: "\xc9\xff\xff\xff\xff\x01", note: "ends in"},
		{as: "msgpack", body: strings.Repeat("\x91", 100_000), note: "64 levels"},
		{as: "msgpack", body: strings.Repeat("\x81", 60) + strings.Repeat("\xa0", 61), note: "bytes of JSON"}, // each key quotes the one within
		{as: "cbor", body: "\x9a\x7f\xff\xff\xff", note: "ends in"},
		{as: "cbor", body: strings.Repeat("\x81", 100_000), note: "64 levels"},
		{as: "cbor", body: strings.Repeat("\xc6", 100_000), note: "64 levels"},
		{as: "cbor", body: "\xc2\x59\xff\xff" + strings.Repeat("9", 0xffff), note: "bits in a number"},
		{as: "cbor", body: gzipped(strings.Repeat("\x00", 2*limit)), note: "cut: gzip"},
		{as: Auto, encoding: "br", body: brotliOf(strings.Repeat("\x00", 20*limit)), note: "cut: br"},
		{as: Auto, encoding: "bzip2", body: unhex("425a6839314159265359e82cee1c00a0a0c800c00000020008200030cc0529a681204d841204f177245385090e82cee1c0"), note: "cut: bzip2"},
		{as: "Tree", body: deep, note: "64 levels"},
		{as: "protobuf", body: deep, note: "64 levels"},
		{as: "Tree", body: gzipped(strings.Repeat("\x0a\x00", limit/2)), note: "32768 values"},
		{as: "Tree", body: gzipped(nested(2, strings.Repeat("\x00", limit/2))), note: "32768 values"},
		{as: "Team", body: strings.Repeat("\x00\x02", 100_000), note: "64 levels"},
		{as: "User", body: long(1 << 40), note: "ends in"},
		{as: Auto, body: container(`{"type":"array","items":"null"}`, 1, long(1<<60)), note: "values"},
		{as: Auto, body: container(`"null"`, 1<<60, ""), note: "values"},
		{as: Auto, body: container(`{"type":"fixed","size":1,"name":"`+strings.Repeat("n", 1000)+`"}`, 1, "x"), note: "in a name"},
		{as: Auto, body: container(doubling, 1, ""), note: "values"},
	} {
		d := Decoder{Formats: must(NewFormats(e.as, schemas)), Limit: limit}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := d.Decode(labelled("", e.encoding, ""), []byte(e.body))
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; got.Unread == "" || !strings.Contains(got.Note, e.note) || used > 16*limit {
			t.Errorf("%d, %s: allocated %d bytes; the note is %q, want %q", i, e.as, used, got.Note, e.note)
		}
	}
}

func checkShown(t *testing.T, b Body) {
	if b.IsJSON() && !(json.Valid(b.Data) && utf8.Valid(b.Data)) {
		t.Fatalf("got %q, %q", b.Data, b.Note)
	}
}

func FuzzBody(f *testing.F) {
	for _, e := range examples() {
		f.Add([]byte(e.body))
	}
	schemas, h := allSchemas(), labelled("", "", "")
	d := Decoder{Limit: 64 << 10}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, as := range append(Choices(), "Order", "Tree") {
			d.Formats = must(NewFormats(as, schemas))
			checkShown(t, d.Decode(h, body))
		}
	})
}

func FuzzMatcherHasTheDecodedBody(f *testing.F) {
	for _, e := range examples() {
		f.Add("", "", "", []byte(e.body))
	}
	for _, body := range []string{`{"a":1}`, "{\"a\":\"\xfc\"}", "[\x001\x00]\x00", "text", "", "\x00Sw\xa1\x01a", gzipped("{}")} {
		for _, contentType := range []string{"", "application/json", "text/plain; charset=utf-16", "application/cbor"} {
			f.Add(contentType, "", "", []byte(body))
			f.Add(contentType, "gzip", "", []byte(body))
			f.Add(contentType, "", sections.EncodedBody, []byte(body))
		}
	}
	var m Matcher
	var d Decoder
	f.Fuzz(func(t *testing.T, contentType, encoding, name string, body []byte) {
		if max(len(contentType), len(encoding), len(name)) > 255 {
			return
		}
		h := labelled(contentType, encoding, name)
		m.Begin(h.Raw, body)
		if got, want := *m.Body(), d.Decode(h, body); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

func FuzzSchema(f *testing.F) {
	for _, schema := range []string{descriptorSet(shopProto), userSchema, billSchema} {
		f.Add([]byte(schema), []byte("\x0a\x00\x22\x00\x2a\x00"))
	}
	h := labelled("", "", "")
	f.Fuzz(func(t *testing.T, schema, body []byte) {
		schemas, _ := parseSchemas([]schemaFile{{"fuzz", schema}}, maxExpanded)
		for _, types := range schemas.types {
			d := Decoder{Formats: &Formats{schemas: schemas, types: types}, Limit: 64 << 10}
			checkShown(t, d.Decode(h, body))
		}
	})
}

func BenchmarkDecode(b *testing.B) {
	all := examples()
	for _, name := range []string{"avro as JSON", "protobuf by parameter", "avro logical types", "msgpack keys", "cbor keys"} {
		b.Run(name, func(b *testing.B) {
			e, d := all[name], Decoder{Formats: must(NewFormats(Auto, allSchemas()))}
			h, body := labelled(e.contentType, e.encoding, e.name), []byte(e.body)
			for b.Loop() {
				d.Decode(h, body)
			}
		})
	}
}

func TestZlibIsFoundWithEveryWindow(t *testing.T) {
	const text = "customer@example.com"
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed)
	must(w.Write([]byte(text)))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	var d Decoder
	for window := range 8 {
		for level := range 4 {
			header := uint16(window<<12 | 8<<8 | level<<6)
			body := append(binary.BigEndian.AppendUint16(nil, header+(31-header%31)%31), packed.Bytes()[2:]...)
			if got := d.Decode(labelled("", "", ""), body); string(got.Data) != text || got.Note != "" {
				t.Errorf("header % x: got %q with the note %q", body[:2], got.Data, got.Note)
			}
		}
	}
}

func TestTextThatBeginsLikeZlibStaysText(t *testing.T) {
	d := Decoder{Limit: 64}
	for _, start := range []string{"x^", "hC", "XG", "HK", "8O", "(S"} {
		for letter := ' '; letter <= '~'; letter++ { // some of these are valid deflate data, beyond the limit
			text := start + strings.Repeat(string(letter), 200)
			if got := d.Decode(labelled("", "", ""), []byte(text)); string(got.Data) != text || got.Note+got.Unread != "" {
				t.Errorf("%.4q: got %.20q with the note %q", text, got.Data, got.Note)
			}
		}
	}
}
