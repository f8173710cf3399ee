package textfile_test

import (
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

func inUTF16(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		data = order.AppendUint16(data, unit)
	}
	return string(data)
}

func wantText(t *testing.T, data, want string) {
	t.Helper()
	if got := string(textfile.Decode([]byte(data))); got != want {
		t.Errorf("Decode(%q) = %q, want %q", data, got, want)
	}
	if got, err := io.ReadAll(textfile.NewReader(iotest.OneByteReader(strings.NewReader(data)))); err != nil || string(got) != want {
		t.Errorf("NewReader(%q) gives %q and error %v, want %q", data, got, err, want)
	}
}

func TestMarkedTextIsConverted(t *testing.T) {
	const text = "{\"name\": \"münchen ☂ 🐇\"}\r\n"
	for _, data := range []string{"\ufeff" + text, inUTF16(binary.LittleEndian, "\ufeff"+text), inUTF16(binary.BigEndian, "\ufeff"+text)} {
		wantText(t, data, text)
	}
}

func TestOtherBytesReachTheParserUnchanged(t *testing.T) {
	for _, data := range []string{"", "{", "{}", "{\"a\":\"\xfc\"}", "{\x00}\x00", "\x00\x00\xfe\xff\x00\x00\x00{", "a\x1a"} {
		wantText(t, data, data)
		wantText(t, "\ufeff"+data, data)
	}
}
