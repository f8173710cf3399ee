package render_test

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

// decoded is a message in a format, with decoding.
func decoded(t *testing.T, m message, cfg render.Config) string {
	t.Helper()
	cfg.Decode = true
	return shown(t, records(t, func(b *segment.Batch) { publish(b, m, 7) }), cfg)
}

func TestTextStaysTextWhateverItsCharacterSet(t *testing.T) {
	const latin, utf = `{"name": "Zo` + "\xeb" + `"}`, `{"name": "Zoë"}`
	for name, row := range map[string]struct {
		contentType, encoding, body string
		want                        string // in a line of JSON; "" is none of the text
	}{
		"JSON that names its set":     {"application/json; charset=ISO-8859-1", "", latin, `"json":{"name":"Zoë"}}`},
		"JSON that names none":        {"application/json", "", latin, `"json":{"name":"Zoë"},"body_note":"no UTF-8, taken for Windows-1252"}`},
		"a set as content encoding":   {"application/json", "latin1", latin, `"json":{"name":"Zoë"}}`},
		"text that names its set":     {"text/plain; charset=windows-1251", "", "\xcf\xf0\xe8\xe2\xe5\xf2", `"body":"Привет"}`},
		"UTF-16":                      {"text/plain; charset=utf-16le", "", "h\x00i\x00", `"body":"hi"}`},
		"a set that is wrong":         {"text/plain; charset=latin1", "", utf, `"body":"{\"name\": \"Zoë\"}"}`},
		"text without a type":         {"", "", "caf\xe9 cr\xe8me", `"body":"café crème"`},
		"octets without a type":       {"", "", "\x00\x01\xff", `"body_base64":"AAH/"}`},
		"octets that say so":          {"application/octet-stream", "", "caf\xe9", `"body_base64":"Y2Fm6Q=="}`},
		"controls within JSON":        {"application/json", "", "{\"a\":\"\u009b31m\x7f\"}", `"json":{"a":"\u009b31m\u007f"}}`},
		"a set that nobody has":       {"text/plain; charset=martian", "", "caf\xe9", `"body":"café"`},
		"a type that cannot be read":  {"text/plain; charset", "", "caf\xe9", `"body":"café"`},
		"JSON within gzip, in Latin1": {"application/json", "gzip", string(compressed(t, "gzip", []byte(latin))), `"json":{"name":"Zoë"}`},
	} {
		m := message{"x", "k", amqp.Properties{ContentType: row.contentType, ContentEncoding: row.encoding}, []byte(row.body), 0}
		line := decoded(t, m, render.Config{Format: render.JSON})
		if !utf8.ValidString(line) || !json.Valid([]byte(line)) || !strings.Contains(line, row.want) {
			t.Errorf("%s: %s", name, line)
		}
	}
}

// A body that is cut is cut between characters, so it is still text.
func TestTextThatIsCutStaysText(t *testing.T) {
	body := compressed(t, "gzip", []byte(strings.Repeat("ë", 10)))
	m := message{"x", "k", amqp.Properties{ContentType: "text/plain", ContentEncoding: "gzip"}, body, 0}
	if line := decoded(t, m, render.Config{Format: render.JSON, MaxDecoded: 5}); !strings.Contains(line, `"body":"ëë"`) {
		t.Error(line)
	}
}

func TestRawBodiesAreExactButForATerminal(t *testing.T) {
	m := message{"x", "k", amqp.Properties{}, []byte("one\x1b[2J\n\ttwo\u00a0!\n"), 0}
	if got := decoded(t, m, render.Config{Format: render.Raw}); got != string(m.body) {
		t.Errorf("to a pipe: %q", got)
	}
	if got := decoded(t, m, render.Config{Format: render.Raw, Terminal: true}); got != "one\\x1b[2J\n\ttwo\u00a0!\n" {
		t.Errorf("to a terminal: %q", got)
	}
}
