package bodies

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// maxEscapes is how many layers of escapes are removed. JSON within a JSON string has two.
const maxEscapes = 3

// AnyReading reports whether test holds for a text as it is written, or as its sender meant it: without JSON's escapes, and as Windows-1252
// if it is not UTF-8. test must not keep its argument.
func (d *Decoder) AnyReading(text []byte, test func([]byte) bool) bool {
	if d.Normalizes {
		test = d.normalizing(test)
	}
	if test(text) {
		return true
	}
	if len(text) > d.textLimit() {
		return false
	}
	if !utf8.Valid(text) {
		if d.unescaped[1] = appendLatin(d.unescaped[1][:0], text); test(d.unescaped[1]) {
			return true
		}
	}
	for layer := 0; layer < maxEscapes && bytes.IndexByte(text, '\\') >= 0; layer++ {
		plain := appendUnescaped(d.unescaped[layer&1][:0], text)
		if d.unescaped[layer&1] = plain; len(plain) == len(text) {
			break
		}
		if text = plain; test(text) {
			return true
		}
	}
	return false
}

// Holds is AnyReading for a body. It also tests the bytes of a binary format, because their JSON form has some text in base64. It sets
// b.Unread if it could not try every reading.
func (d *Decoder) Holds(b *Body, test func([]byte) bool) bool {
	if d.AnyReading(b.Data, test) || b.FromBinary && test(b.Unpacked) {
		return true
	}
	if b.Unread == "" && len(b.Data) > d.textLimit() && bytes.IndexByte(b.Data, '\\') >= 0 {
		b.Unread = fmt.Sprintf("escapes not removed: it has more than %d bytes", d.textLimit())
	}
	return false
}

func appendLatin(dst, text []byte) []byte {
	for _, c := range text {
		if c < utf8.RuneSelf {
			dst = append(dst, c)
		} else {
			dst = utf8.AppendRune(dst, charmap.Windows1252.DecodeByte(c))
		}
	}
	return dst
}

// appendUnescaped removes one layer of JSON's escapes. It keeps a backslash that begins none, since text need not be JSON.
func appendUnescaped(dst, text []byte) []byte {
	const letters, meanings = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 || at == len(text)-1 {
			return append(dst, text...)
		}
		dst, text = append(dst, text[:at]...), text[at:]
		if i := strings.IndexByte(letters, text[1]); i >= 0 {
			dst, text = append(dst, meanings[i]), text[2:]
			continue
		}
		c, size := codeUnit(text), EscapeSize
		if utf16.IsSurrogate(c) {
			if c, size = utf16.DecodeRune(c, codeUnit(text[EscapeSize:])), 2*EscapeSize; c == unicode.ReplacementChar {
				c = -1
			}
		}
		if c < 0 {
			c, size = '\\', 1
		}
		dst, text = utf8.AppendRune(dst, c), text[size:]
	}
}

// EscapeSize is the length of an escape such as \u00fc.
const EscapeSize = 6

// BeginsWithEscape reports whether text begins with an escape such as \u00fc.
func BeginsWithEscape(text []byte) bool { return codeUnit(text) >= 0 }

// codeUnit returns the number in the escape that text begins with, or -1.
func codeUnit(text []byte) (unit rune) {
	if len(text) < EscapeSize || text[0] != '\\' || text[1] != 'u' {
		return -1
	}
	for _, c := range text[2:EscapeSize] {
		switch lower := c | 0x20; {
		case '0' <= c && c <= '9':
			unit = unit<<4 | rune(c-'0')
		case 'a' <= lower && lower <= 'f':
			unit = unit<<4 | rune(lower-'a'+10)
		default:
			return -1
		}
	}
	return unit
}

// IsLiteral reports whether a character of a reading is in the written text too, unless an escape such as \u00fc stands for it.
func IsLiteral(c rune) bool {
	const aboveWindows1252 = 0x2200
	return ' ' <= c && c < utf8.RuneSelf && !strings.ContainsRune(`"\/`, c) || c >= aboveWindows1252 && c != utf8.RuneError
}

// MayEscape reports false only if no layer of text has an escape such as \u00fc for a character of word.
func MayEscape(text, word []byte) bool {
	for {
		at := bytes.Index(text, []byte(`\u`))
		if at < 0 {
			return false
		}
		text = text[at:]
		switch c := codeUnit(text); {
		case c < 0:
		case c >= utf8.RuneSelf:
			if utf8.RuneCount(word) < len(word) {
				return true
			}
		case c == '\\' || unicode.IsLetter(c) || unicode.IsDigit(c) || bytes.IndexByte(word, byte(c)) >= 0: // the first three may spell another escape
			return true
		}
		text = text[2:]
	}
}

// IsPlain reports true only if decoding leaves a body as it is, apart from Windows-1252, and finds no fault. It is much quicker than Decode,
// and takes the content header unparsed.
func (d *Decoder) IsPlain(header, body []byte) bool {
	const flagsAt, listAt = 12, 14
	if len(header) < listAt || d.Formats != nil || len(body) > d.textLimit() {
		return false
	}
	if !beginsAnObject(body) && (compressionOf(body) != "" || formatOf(body) != "" || charsetOf(body) != nil ||
		bytes.Contains(header, []byte(celeryHeader)) || hasPrefix(body, "\x00") && bytes.Contains(header, []byte(sections.EncodedBody))) {
		return false
	}
	flags, end := amqp.Property(binary.BigEndian.Uint16(header[flagsAt:])), listAt
	next := func(p amqp.Property) (value []byte) {
		if start := end + 1; flags&p != 0 && end < len(header) {
			end = min(start+int(header[end]), len(header))
			value = header[start:end]
		}
		return value
	}
	contentType := next(amqp.PropertyContentType)
	return d.labels.of(contentType, next(amqp.PropertyContentEncoding)).changesNothing()
}
