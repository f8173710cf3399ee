package search

import (
	"bytes"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

var fragments = strings.Fields(`order 4711 14711 Müller MÜLLER иван ИВАН Σίσυφος 订单 № £ € 😀 ' & + / \ " n u 00 a-b x İ ſ K`)

func randomText(r *rand.Rand, parts int) (text string) {
	for range 1 + r.IntN(parts) {
		text += fragments[r.IntN(len(fragments))]
	}
	return text
}

// quoted writes a JSON string as a random encoder does. One in three characters of the most eager is an escape.
func quoted(r *rand.Rand, text string) string {
	style := r.IntN(4)
	if style == 0 {
		data, _ := json.Marshal(text)
		return string(data)
	}
	out := `"`
	for _, c := range text {
		switch {
		case c > '~' || style == 2 && strings.ContainsRune(`'&+"`, c) || style == 3 && r.IntN(3) == 0:
			for _, unit := range utf16.Encode([]rune{c}) {
				out += fmt.Sprintf([]string{`\u%04x`, `\u%04X`}[r.IntN(2)], unit)
			}
		case c == '"' || c == '\\' || c == '/':
			out += `\` + string(c)
		default:
			out += string(c)
		}
	}
	return out + `"`
}

// sent returns a message that has a text, in a random form.
func sent(r *rand.Rand, text string) *segment.Publish {
	body := `{"v":` + quoted(r, text) + "}"
	if r.IntN(3) == 0 {
		body = "[" + quoted(r, body) + "]"
	}
	var p amqp.Properties
	switch r.IntN(8) {
	case 0:
		body = text
	case 1:
		return withHeaders(amqp.Table{"v": body})
	case 2:
		if latin, err := charmap.Windows1252.NewEncoder().String(" " + text); err == nil {
			body, p.ContentType = latin+" \xe9", "text/plain"
		}
	case 3:
		body, _ = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(body)
	case 4, 5:
		var packed bytes.Buffer
		w := zlib.NewWriter(&packed)
		fmt.Fprint(w, body)
		w.Close()
		if body = packed.String(); r.IntN(2) == 0 {
			p.ContentEncoding = "deflate:UTF-8"
		}
	}
	return message("k", p, body)
}

func recordOf(t *testing.T, p *segment.Publish) segment.Record {
	var batch segment.Batch
	batch.Reset()
	batch.BeginPublish(&segment.PublishHead{VHost: 1, Keys: p.Keys, Header: p.Header, BodySize: len(p.Body)})
	batch.AppendBody(p.Body)
	batch.EndPublish()
	record, err := segment.RecordAt(batch.Seal(1, 0, 0, 0), segment.BatchHeaderSize)
	if err != nil {
		t.Fatal(err)
	}
	return record
}

// The shortcuts must agree with decoding the body and searching all of the message. That in turn must find what the sender wrote.
func TestShortcutsAgreeWithSearchingTheDecodedText(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	found, excluded := 0, 0
	for range 300 {
		word := randomText(r, 2)
		term, err := Compile(word, Options{Partial: true})
		if err != nil || len(word) > 2 && word[0] == '"' && word[len(word)-1] == '"' { // that is a phrase
			continue
		}
		for range 100 {
			text := randomText(r, 8)
			p := sent(r, text)
			header, _ := amqp.ParseHeader(p.Header)
			body := term.decoder.Decode(&header, p.Body)
			want := term.searchFields(p, 0, &header, &body, false)
			if !want && strings.Contains(text, word) && !strings.Contains(text, `\u`) {
				t.Fatalf("%q is not found in %q, sent as %q %q", word, text, p.Header, p.Body)
			}
			excludes := term.Excludes(recordOf(t, p))
			if in := term.In(p, 0); in != want || excludes && want {
				t.Fatalf("%q in %q %q: In is %t and Excludes %t, want a match: %t", word, p.Header, p.Body, in, excludes, want)
			}
			if want {
				found++
			} else if excludes {
				excluded++
			}
		}
	}
	if found < 1000 || excluded < 1000 {
		t.Errorf("only %d messages matched, and %d took the shortest way", found, excluded)
	}
}

func TestUnreadableBodiesAreNeverExcluded(t *testing.T) {
	term, _ := Compile("4711", Options{})
	for _, p := range []*segment.Publish{
		message("k", amqp.Properties{ContentEncoding: "snappy"}, "abc"),
		message("k", amqp.Properties{ContentType: "application/msgpack"}, "\x80"),
		message("k", amqp.Properties{Headers: amqp.Table{"compression": "application/x-brotli"}}, "abc"),
		withBody("\xfd7zXZ\x00abc"), withBody("Obj\x01\x02\x16avro.schema"),
	} {
		if term.Excludes(recordOf(t, p)) || term.In(p, 0) || term.Failure() == "" {
			t.Errorf("%q %q is not counted", p.Header, p.Body)
		}
	}
}
