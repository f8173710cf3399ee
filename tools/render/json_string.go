package render

import (
	"slices"
	"unicode/utf8"
)

// appendString is appendBytes for a string.
func appendString(dst []byte, text string) []byte { return appendBytes(dst, []byte(text)) }

// appendBytes appends UTF-8 as a JSON string, and other data as an object with its base64.
func appendBytes(dst, data []byte) []byte {
	if text, ok := appendQuoted(dst, data, true); ok {
		return text
	}
	return append(appendBase64(append(dst, `{"base64":`...), data), '}')
}

// appendText appends a JSON string. Bytes that are not UTF-8 become replacement characters.
func appendText(dst, text []byte) []byte {
	dst, _ = appendQuoted(dst, text, false)
	return dst
}

// appendQuoted is appendText. With validate it fails unless text is UTF-8, which costs nothing for printable ASCII.
func appendQuoted(dst, text []byte, validate bool) ([]byte, bool) {
	const chunk = 1024 // bounds the space that is reserved for escapes
	dst = append(dst, '"')
	for len(text) > 0 {
		var read int
		switch {
		case escapedWidths[text[0]] > 0:
			dst, read = appendPrintable(dst, text[:min(len(text), chunk)])
		case validate && !utf8.Valid(text):
			return nil, false
		default:
			dst, read = appendCharacter(dst, text)
			validate = false
		}
		text = text[read:]
	}
	return append(dst, '"'), true
}

// escapedWidths has the length of each printable ASCII character in a JSON string, and 0 for other bytes.
var escapedWidths = func() (widths [256]uint8) {
	for c := ' '; c <= '~'; c++ {
		widths[c] = 1
	}
	widths['"'], widths['\\'] = 2, 2
	return widths
}()

// appendPrintable appends the printable ASCII at the start of text, and returns its length. A fifth of a JSON body is quotes, and the CPU
// cannot predict them. So the loop always writes a backslash, which an ordinary character overwrites.
func appendPrintable(dst, text []byte) ([]byte, int) {
	n := len(dst)
	dst = slices.Grow(dst, 2*len(text))[:n+2*len(text)]
	written, read := escapeWords(dst[n:], text)
	n += written
	for i, c := range text[read:] {
		width := int(escapedWidths[c])
		if width == 0 {
			return dst[:n], read + i
		}
		dst[n] = '\\'
		n += width
		dst[n-1] = c
	}
	return dst[:n], len(text)
}

// appendCharacter appends the first character of text, which is not printable ASCII, and returns its length.
func appendCharacter(dst, text []byte) ([]byte, int) {
	const digits = "0123456789abcdef"
	switch char, size := utf8.DecodeRune(text); {
	case char == '\n':
		return append(dst, '\\', 'n'), size
	case char == '\r':
		return append(dst, '\\', 'r'), size
	case char == '\t':
		return append(dst, '\\', 't'), size
	case size == 1 || isC1(char) || char == '\u2028' || char == '\u2029':
		return append(dst, '\\', 'u', digits[char>>12&15], digits[char>>8&15], digits[char>>4&15], digits[char&15]), size
	default:
		return append(dst, text[:size]...), size
	}
}

// isC1 reports whether a character is a control that some terminals obey.
func isC1(char rune) bool { return char >= 0x80 && char < 0xa0 }
