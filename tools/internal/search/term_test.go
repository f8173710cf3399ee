package search

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
)

func message(key string, p amqp.Properties, body string) *segment.Publish {
	return &segment.Publish{Keys: amqp.MakeKeys("shop", key), Header: amqp.AppendHeader(nil, uint64(len(body)), &p), Body: []byte(body)}
}

func withBody(body string) *segment.Publish { return message("k", amqp.Properties{}, body) }

func withHeaders(headers amqp.Table) *segment.Publish {
	return message("k", amqp.Properties{Headers: headers}, "")
}

// where describes the matches of a term, and checks that In agrees.
func where(t *testing.T, text string, options Options, p *segment.Publish, flags segment.Flags) string {
	t.Helper()
	term, err := Compile(text, options)
	if err != nil {
		t.Fatal(err)
	}
	var places []string
	for _, m := range term.Matches(p, flags) {
		places = append(places, fmt.Sprintf("%s: %s<%s>%s", strings.TrimSpace(m.Field+" "+m.Name), m.Before, m.Text, m.After))
	}
	if in := term.In(p, flags); in != (places != nil) {
		t.Errorf("%q: In is %v, but the matches are %q", text, in, places)
	}
	return strings.Join(places, "; ")
}

func TestTermsAreFoundInEveryField(t *testing.T) {
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	fmt.Fprint(w, "order 4711")
	w.Close()
	pad := strings.Repeat("x", margin)
	for _, c := range []struct {
		text    string
		message *segment.Publish
		want    string
	}{
		{"4711", message("k", amqp.Properties{MessageID: "order-4711", CorrelationID: "4711"}, ""), "message_id: order-<4711>; correlation_id: <4711>"},
		{"4711", withHeaders(amqp.Table{"id": "A4711"}), "header id: A<4711>"},
		{"4711", withHeaders(amqp.Table{"id": int16(4711)}), "header id: <4711>"},
		{"-5", withHeaders(amqp.Table{"id": int64(-5)}), "header id: <-5>"},
		{"9007199254740992", withHeaders(amqp.Table{"id": float64(1 << 53)}), "header id: <9007199254740992>"},
		{"47.11", withHeaders(amqp.Table{"sum": amqp.Decimal{Scale: 2, Value: 4711}}), "header sum: <47.11>"},
		{"TRUE", withHeaders(amqp.Table{"paid": true}), "header paid: <true>"},
		{"4711", withHeaders(amqp.Table{"o": amqp.Table{"items": []any{"a", amqp.Table{"id": int32(4711)}}}}), "header o.items[1].id: <4711>"},
		{"DEAD-beef", withHeaders(amqp.Table{"id": []byte{0xde, 0xad, 0xbe, 0xef}}), "header id: <deadbeef>"},
		{"plant/7", message("plant.7.temp", amqp.Properties{}, ""), "routing_key: <plant.7>.temp"},
		{"spBv1.0/plant", message("spBv1.0/plant/NCMD", amqp.Properties{}, ""), "routing_key: <spBv1.0/plant>/NCMD"},
		{"4711", message("k", amqp.Properties{ContentEncoding: "gzip"}, zipped.String()), "body: order <4711>"},
		{"4711", message("k", amqp.Properties{ContentEncoding: "gzip"}, "not gzip: 4711"), "body: not gzip: <4711>"},
		{"47", message("k", amqp.Properties{ContentType: "text/plain; charset=utf-16le"}, "4\x007\x00"), "body: <47>"},

		{"declined", withBody("Payment\nDECLINED"), "body: Payment <DECLINED>"},
		{"müller", withBody("MÜLLER"), "body: <MÜLLER>"},
		{"Müller", withBody(`"M\u00FCller"`), `body: "<Müller>"`},
		{"müller", withBody("M\xfcller"), "body: <Müller>"},
		{"иван", withBody("Иван"), "body: <Иван>"},
		{"a/b", withBody(`a\/b`), `body: <a/b>`},
		{`u00fc`, withBody(`M\u00fcller`), `body: M\<u00fc>ller`},
		{"4711", withBody(`"\u21164711"`), `body: "№<4711>"`},
		{"4711", withBody(`"\u4711"`), ""},
		{"σίσυφος", withBody("ΣΊΣΥΦΟΣ"), "body: <ΣΊΣΥΦΟΣ>"},
		{"new", withBody(`C:\new`), `body: C:\<new>`},
		{"needle", withBody(strings.Repeat("x", window-3) + "NEEDLE" + pad + "x"), "body: …" + pad + "<NEEDLE>" + pad + "…"},

		{"4711", withBody("14711 47110"), ""},
		{"4711", withBody("47110 004711"), "body: 47110 00<4711>"},
		{"order-4711", withBody("order-47112"), ""},
		{"3f2a1", withBody("3f2a19"), "body: <3f2a1>9"},
		{"4711", withBody("\n\x0447112"), "body:  \x04<4711>2"},

		{"order 4711", withBody(`{"order":4711}`), `body: {"<order>":4711}`},
		{"order 4711", withHeaders(amqp.Table{"order": int32(4711)}), "header order: <4711>"},
		{"order 4711", withBody("4711"), ""},
		{"order", withHeaders(amqp.Table{"order": int32(4711)}), ""},
		{"shop order", withHeaders(amqp.Table{"order": int32(4711)}), ""},
		{`"order 4711"`, withBody("4711 order"), ""},
		{`"order 4711"`, withBody("Order 4711."), "body: <Order 4711>."},
		{`"id":"7"`, withBody(`{"id":"7"}`), `body: {<"id":"7">}`},
	} {
		if got := where(t, c.text, Options{}, c.message, 0); got != c.want {
			t.Errorf("%q: got %q, want %q", c.text, got, c.want)
		}
	}
	if got := where(t, "4711", Options{Partial: true}, withBody("147110"), 0); got != "body: 1<4711>0" {
		t.Errorf("partial: got %q", got)
	}
}

func TestRepeatedUserPropertiesAreFound(t *testing.T) {
	var properties mqtt.Properties
	for _, value := range []string{"first", "second"} {
		properties = properties.AppendProperty(mqtt.Property{ID: mqtt.UserProperty, Text: []byte("tag"), Value: []byte(value)})
	}
	p := withHeaders(amqp.Table{"tag": "first", "x-native": "\x00\x03key\x38original\x03a.b" + string(properties)})
	for text, want := range map[string]string{"first": "header tag: <first>", "second": "header tag: <second>", "original": ""} {
		if got := where(t, text, Options{}, p, segment.FlagNative); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestBlindCopiesCanBeSkipped(t *testing.T) {
	p := withHeaders(amqp.Table{"BCC": []any{"audit"}})
	for skip, want := range map[bool]string{false: "header BCC[0]: <audit>", true: ""} {
		if got := where(t, "audit", Options{SkipBlindCopies: skip}, p, segment.FlagBlindCopies); got != want {
			t.Errorf("skip %v: got %q, want %q", skip, got, want)
		}
	}
}

func TestEmptyAndHugeTermsAreRefused(t *testing.T) {
	for _, text := range []string{"", " \t", strings.Repeat("a", maxTerm+1), strings.Repeat("a ", maxWords+1)} {
		if _, err := Compile(text, Options{}); err == nil {
			t.Errorf("%.20q was accepted", text)
		}
	}
}

func TestOnlyASCIILettersAreLowered(t *testing.T) {
	for c := range 256 {
		want := byte(c)
		if 'A' <= c && c <= 'Z' {
			want += 'a' - 'A'
		}
		if got := lowerASCII(make([]byte, 9), bytes.Repeat([]byte{byte(c)}, 9)); !bytes.Equal(got, bytes.Repeat([]byte{want}, 9)) {
			t.Errorf("%#x becomes %x", c, got)
		}
	}
}

func typicalMessage() *segment.Publish {
	p := amqp.Properties{MessageID: "order-147110", ContentEncoding: "utf-8", Headers: amqp.Table{"tenant": "north", "attempt": int32(1)}}
	return message("order.created", p, strings.Repeat(`{"sku":"A-1","Quantity":2},`, 38))
}

func TestAMessageThatDoesNotMatchCostsNoAllocation(t *testing.T) {
	p := typicalMessage()
	for _, text := range []string{"4711", "Müller declined"} {
		term, _ := Compile(text, Options{})
		if n := testing.AllocsPerRun(10, func() { term.In(p, 0) }); n > 0 {
			t.Errorf("%q: %v allocations", text, n)
		}
	}
}

func BenchmarkIn(b *testing.B) {
	p := typicalMessage()
	for _, text := range []string{"4711", "declined"} {
		term, _ := Compile(text, Options{})
		b.Run(text, func(b *testing.B) {
			for b.Loop() {
				term.In(p, 0)
			}
		})
	}
}

func FuzzMatches(f *testing.F) {
	p := typicalMessage()
	f.Add("north 1", p.Header, p.Body)
	f.Add(`"é/7"`, withHeaders(amqp.Table{"x-native": "\x00\x00\x20\x26\x00\x01a\x00\x01b"}).Header, []byte("É/7"))
	f.Fuzz(func(t *testing.T, text string, header, body []byte) {
		if _, err := Compile(text, Options{}); err == nil {
			where(t, text, Options{}, &segment.Publish{Keys: p.Keys, Header: header, Body: body}, segment.FlagNative)
		}
	})
}
