package textfile

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
	"unicode/utf8"
)

// encoding is a way to write characters as units of two or four bytes.
type encoding struct {
	mark  string // the byte-order mark
	order binary.ByteOrder
	unit  int // bytes
}

// encodings are those that are recognised. That of four bytes is first: its mark begins with that of two.
var encodings = []encoding{
	{"\xff\xfe\x00\x00", binary.LittleEndian, 4},
	{"\x00\x00\xfe\xff", binary.BigEndian, 4},
	{"\xff\xfe", binary.LittleEndian, 2},
	{"\xfe\xff", binary.BigEndian, 2},
}

const (
	utf8Mark = "\xef\xbb\xbf"
)

// Decode returns the text of a file in UTF-8, without byte-order marks and what follows the text. A text that is UTF-8
// already is not copied.
func Decode(data []byte) []byte {
	e, start := detect(data)
	text := data[start:]
	if e != nil {
		text = e.decode(text)
	}
	return trimEnd(trimMarks(text))
}

// detect returns the encoding of a text, or nil for UTF-8, and the length of a mark of UTF-16 or UTF-32.
func detect(data []byte) (_ *encoding, mark int) {
	for i, e := range encodings {
		switch rest, marked := bytes.CutPrefix(data, []byte(e.mark)); {
		case marked && bytes.IndexByte(rest, 0) < 0 && utf8.Valid(rest): // a tool has put a wrong mark before UTF-8
			return nil, len(e.mark)
		case marked:
			return &encodings[i], len(e.mark)
		case e.unmarked(data):
			return &encodings[i], 0
		}
	}
	return nil, 0
}

// unmarked reports whether a text without a mark is in the encoding: if it begins with two characters of ASCII, as JSON
// does and PEM, zeros tell.
func (e encoding) unmarked(data []byte) bool {
	if len(data) < 2*e.unit {
		return false
	}
	for _, unit := range [][]byte{data[:e.unit], data[e.unit : 2*e.unit]} {
		if c := e.character(unit); c <= 0 || c >= utf8.RuneSelf {
			return false
		}
	}
	return true
}

func (e encoding) character(unit []byte) rune {
	if e.unit == 4 {
		return rune(e.order.Uint32(unit))
	}
	return rune(e.order.Uint16(unit))
}

// decode returns UTF-8. Half a unit at the end is no character.
func (e encoding) decode(data []byte) []byte {
	text := make([]byte, 0, len(data)/e.unit+len(data)/8)
	for len(data) >= e.unit {
		c := e.character(data)
		data = data[e.unit:]
		if e.unit == 2 && utf16.IsSurrogate(c) && len(data) >= e.unit {
			if pair := utf16.DecodeRune(c, e.character(data)); pair != utf8.RuneError {
				c, data = pair, data[e.unit:]
			}
		}
		text = utf8.AppendRune(text, c)
	}
	return text
}
