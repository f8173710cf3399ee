package bodies

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// These take their byte order from a mark, if there is one.
var (
	utf16LE, utf16BE = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	utf32LE, utf32BE = utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM)
)

// charsetNamed takes a name in lower case. It returns nil for UTF-8, ASCII and unknown names.
func charsetNamed(name string) encoding.Encoding {
	short := strings.NewReplacer("-", "", "_", "").Replace(name) // Python has utf_16_le and latin-1
	switch short {
	case "", "utf8", "ascii", "usascii":
		return nil
	case "utf16", "utf16le", "unicode":
		return utf16LE
	case "utf16be":
		return utf16BE
	case "utf32", "utf32le":
		return utf32LE
	case "utf32be":
		return utf32BE
	}
	for _, spelling := range []string{name, short} {
		if set, err := htmlindex.Get(spelling); err == nil && set != encoding.Replacement {
			return set
		}
	}
	set, _ := ianaindex.IANA.Encoding(name) // nil for an unknown name
	return set
}

// charsetOf recognizes UTF-16 and UTF-32 by a byte-order mark, or by the start of JSON or XML.
func charsetOf(data []byte) encoding.Encoding {
	if len(data) < 4 || data[0] != 0 && data[1] != 0 && data[0] < 0xfe {
		return nil
	}
	opens := func(c byte) bool { return c == '{' || c == '[' || c == '<' }
	switch a, b, c, d := data[0], data[1], data[2], data[3]; {
	case len(data)%2 != 0:
	case (a == 0xff && b == 0xfe || opens(a) && b == 0) && c == 0 && d == 0 && len(data)%4 == 0:
		return utf32LE
	case a == 0 && b == 0 && c == 0xfe && d == 0xff:
		return utf32BE
	case a == 0xff && b == 0xfe, opens(a) && b == 0 && d == 0:
		return utf16LE
	case a == 0xfe && b == 0xff, a == 0 && opens(b) && c == 0:
		return utf16BE
	}
	return nil
}

// toUTF8 converts text. Text that names no character set and is not UTF-8 is taken for Windows-1252, which includes Latin-1.
func (d *Decoder) toUTF8(b *Body, l *label) {
	set, note := l.charset, ""
	switch marked := charsetOf(b.Data); {
	case marked != nil && (set != nil || l.mayBeText()):
		set = marked
	case utf8.Valid(b.Data) && (set == nil || b.Section != "" || isText(b.Data)): // many programs name a character set and send UTF-8
		return
	case set != nil:
	case !l.mayBeText() || !isText(b.Data) || l.kind == "" && !looksLatin(b.Data):
		return
	default:
		set, note = charmap.Windows1252, "no UTF-8, taken for Windows-1252"
	}
	if len(b.Data) > d.textLimit() {
		b.fail(fmt.Sprintf("not converted to UTF-8: it has more than %d bytes", d.textLimit()))
	} else if text, err := set.NewDecoder().Bytes(b.Data); err == nil && !bytes.Equal(text, b.Data) {
		b.undid("charset", text)
		b.Note = cmp.Or(b.Note, note)
	}
}

func (l *label) mayBeText() bool { return l.kind == "" || l.isText }

// IsASCII reports whether no byte has its high bit set. It takes a third of the time of [utf8.Valid], because it branches less.
func IsASCII(data []byte) bool {
	const step = 64
	var all uint64
	if len(data) < step {
		for _, c := range data {
			all |= uint64(c)
		}
		return all < utf8.RuneSelf
	}
	for at, le := 0, binary.LittleEndian; at < len(data); at += step {
		p := (*[step]byte)(data[min(at, len(data)-step):]) // the last step overlaps the one before
		all |= le.Uint64(p[0:]) | le.Uint64(p[8:]) | le.Uint64(p[16:]) | le.Uint64(p[24:]) |
			le.Uint64(p[32:]) | le.Uint64(p[40:]) | le.Uint64(p[48:]) | le.Uint64(p[56:])
	}
	return all&0x8080808080808080 == 0
}

// isText reports whether data has no control characters but white space.
func isText(data []byte) bool {
	for _, c := range data {
		if c < ' ' && c != '\t' && c != '\n' && c != '\f' && c != '\r' || c == 0x7f {
			return false
		}
	}
	return true
}

// looksLatin reports whether data is Latin-1 with mostly ASCII.
func looksLatin(data []byte) bool {
	ascii := 0
	for _, c := range data {
		if c < utf8.RuneSelf {
			ascii++
		} else if c < 0xa0 {
			return false
		}
	}
	return 4*ascii >= 3*len(data)
}
