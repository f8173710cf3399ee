package stompwire_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
)

// decode gives a splitter the input in steps, and describes the first frame or the error.
func decode(input []byte, step int) string {
	s := wire.Splitter{MaxHead: 2000, MaxBody: 10}
	input = input[wire.Heartbeats(input):]
	for n := step; n < len(input)+step; n += step {
		var f wire.Frame
		size, err := s.Measure(input[:min(n, len(input))])
		if size > 0 {
			err = f.Parse(input[:size], true)
		}
		if err != nil {
			return err.Error()
		} else if size > 0 {
			return fmt.Sprintf("%q", f)
		}
	}
	return "incomplete"
}

var examples = map[string]string{
	"\n\r\nSEND\r\na:1\r\na:2\r\nb:\r\n\r\nx\x00":     `{"SEND" [{"a" "1"} {"b" ""}] "x"}`,
	"SEND\na\\c:\\n:\\\\\n\n\x00":                     `[{"a:" "\n:\\"}]`,
	"SEND\ncontent-length:3\n\na\x00b\x00":            `"a\x00b"`,
	"SEND\ncontent-length:3\n\na\x00":                 "incomplete",
	"SEND\ncontent-length:1\n\nab\x00":                "longer than its content-length",
	"SEND\ncontent-length:-1\n":                       "not a number",
	"SEND\ncontent-length:11\n\n":                     "limit of 10 bytes",
	"SEND\n\n0123456789a":                             "limit of 10 bytes",
	"SEND\na:\\t\n\n\x00":                             "undefined escape",
	"SEND\na\n\n\x00":                                 "lacks a colon",
	"AMQP\x00\x00\x09\x01":                            "NUL comes before",
	"SEND\n" + strings.Repeat("a", 2000):              "limit of 2000 bytes",
	"SEND\n" + strings.Repeat("a:\n", 257) + "\n\x00": "256 headers",
}

func TestDecode(t *testing.T) {
	for input, want := range examples {
		if got := decode([]byte(input), len(input)); !strings.Contains(got, want) {
			t.Errorf("%.50q: got %s, want %s", input, got, want)
		}
	}
}

func FuzzPiecesDecodeLikeTheWhole(f *testing.F) {
	for input := range examples {
		f.Add([]byte(input), uint8(0))
	}
	f.Fuzz(func(t *testing.T, input []byte, step uint8) {
		if whole, pieces := decode(input, len(input)+1), decode(input, int(step)+1); whole != pieces {
			t.Errorf("whole: %s\npieces: %s", whole, pieces)
		}
	})
}

func FuzzHeadersStayText(f *testing.F) {
	f.Add("a:\n", "\n\nb\x00MESSAGE\r", false)
	f.Add("\\", "c:\\\r\n", true)
	f.Fuzz(func(t *testing.T, name, value string, escaped bool) {
		encoded := bytes.TrimSuffix(wire.Append(nil, escaped, "MESSAGE", "", "x"+name, value), []byte{'\n'})
		var frame wire.Frame
		size, err := (&wire.Splitter{MaxHead: len(encoded)}).Measure(encoded)
		if err != nil || size != len(encoded) || frame.Parse(encoded, escaped) != nil || len(frame.Headers) != 1 {
			t.Fatalf("%q is not one frame with one header: %v", encoded, err)
		}
		if escaped && !strings.Contains(name+value, "\x00") && frame.Text("x"+name) != value {
			t.Errorf("got %q", frame)
		}
	})
}
