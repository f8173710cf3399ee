package textfile_test

import (
	"encoding/binary"
	"testing"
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

func inUTF32(order binary.AppendByteOrder, text string) string {
	var data []byte
	for _, c := range text {
		data = order.AppendUint32(data, uint32(c))
	}
	return string(data)
}

func TestTextIsReadHoweverItWasSaved(t *testing.T) {
	const text = "{\"name\": \"münchen ☂ 🐇\"}\r\n"
	for name, data := range map[string]string{
		"plain":                   text,
		"with a mark":             "\ufeff" + text,
		"with two marks":          "\ufeff\ufeff" + text,
		"ended by copy":           text + "\x1a",
		"UTF-16":                  inUTF16(binary.LittleEndian, "\ufeff"+text),
		"UTF-16, big-endian":      inUTF16(binary.BigEndian, "\ufeff"+text),
		"UTF-16 without a mark":   inUTF16(binary.LittleEndian, text),
		"UTF-16BE without a mark": inUTF16(binary.BigEndian, text),
		"UTF-8 with a wrong mark": "\xfe\xff" + text,
		"UTF-16 and an odd byte":  inUTF16(binary.LittleEndian, "\ufeff"+text) + "\x1a",
		"UTF-32":                  inUTF32(binary.LittleEndian, "\ufeff"+text),
		"UTF-32BE":                inUTF32(binary.BigEndian, "\ufeff"+text),
		"UTF-32 without a mark":   inUTF32(binary.LittleEndian, text),
	} {
		if got := string(textfile.Decode([]byte(data))); got != text {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestWhatIsNotMarkedIsNotGuessed(t *testing.T) {
	for _, data := range []string{"", "{", "{}", "{\"a\":\"\xfc\"}", "\x00", "\x00\x00\x00\x00{"} {
		if got := string(textfile.Decode([]byte(data))); got != data && data != "\x00" {
			t.Errorf("%q became %q", data, got)
		}
	}
}
