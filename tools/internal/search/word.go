package search

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// word is one word of a term, or its phrase.
type word struct {
	spellings [][]byte // the ways in which a message may contain it, with ASCII letters in lower case
	binary    []byte   // the value that the word spells in hex, as of a binary UUID; nil if it spells none
	letters   bool     // a spelling has ASCII letters, so the text must be lower-cased
	scalar    bool     // it may be part of a number or bool, which headers do not store as text

	probes      []probe // for the spellings
	binaryProbe probe
	slashes     bool // a routing key may spell it with dots

	// The word starts or ends with a number, which must not continue in the text.
	startsWhole, endsWhole bool
}

const (
	digits = "0123456789"
	// minHexDigits keeps short numbers from being taken for binary ids.
	minHexDigits = 8
	// window is how many bytes of a text are lower-cased at once. It fits the CPU's first cache, and is larger than any spelling.
	window = 16 << 10
)

func newWord(text string, partial bool) word {
	w := word{scalar: strings.Trim(text, digits+".-") == "" || strings.EqualFold(text, "true") || strings.EqualFold(text, "false")}
	lower := strings.ToLower(text)
	first, size := utf8.DecodeRuneInString(lower)
	for _, cased := range []string{text, lower, strings.ToUpper(text), string(unicode.ToUpper(first)) + lower[size:]} {
		// JSON encoders may escape letters outside ASCII, and some escape slashes.
		escaped := escapeNonASCII(cased)
		for _, spelling := range []string{cased, escaped, strings.ReplaceAll(escaped, "/", `\/`), latin1(cased)} {
			w.add(spelling)
		}
	}
	w.probes, w.slashes = probesFor(w.spellings), strings.Contains(text, "/")
	if raw, err := hex.DecodeString(strings.ReplaceAll(text, "-", "")); err == nil && 2*len(raw) >= minHexDigits {
		w.binary, w.binaryProbe = raw, newProbe(raw)
	}
	if !partial {
		// Digits next to a letter may be part of a hash or UUID, of which people type only the beginning.
		after, _ := utf8.DecodeRuneInString(strings.TrimLeft(text, digits))
		before, _ := utf8.DecodeLastRuneInString(strings.TrimRight(text, digits))
		w.startsWhole = isDigit(text[0]) && !unicode.IsLetter(after)
		w.endsWhole = isDigit(text[len(text)-1]) && !unicode.IsLetter(before)
	}
	return w
}

func (w *word) add(text string) {
	spelling := lowerASCII(make([]byte, len(text)), []byte(text))
	if !slices.ContainsFunc(w.spellings, func(s []byte) bool { return bytes.Equal(s, spelling) }) {
		w.spellings = append(w.spellings, spelling)
		w.letters = w.letters || slices.ContainsFunc(spelling, func(c byte) bool { return 'a' <= c && c <= 'z' })
	}
}

func escapeNonASCII(text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < utf8.RuneSelf {
			out = append(out, byte(unit))
		} else {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	return string(out)
}

// latin1 returns text in ISO 8859-1, or unchanged if that lacks one of its characters.
func latin1(text string) string {
	var out []byte
	for _, c := range text {
		if c > unicode.MaxLatin1 {
			return text
		}
		out = append(out, byte(c))
	}
	return string(out)
}

// mayBeIn reports false only if text has no spelling of the word.
func (w *word) mayBeIn(text []byte) bool {
	for i := range w.probes {
		if w.probes[i].mayBeIn(text) {
			return true
		}
	}
	return false
}

// find returns the position of the word in text; end is 0 if it is not there. With anywhere it may be part of a longer number.
func (w *word) find(text []byte, anywhere bool, scratch *[2 * window]byte) (start, end int) {
	for base := 0; base < len(text); base += window {
		for i, spelling := range w.spellings {
			part := text[base:min(base+window+len(spelling)-1, len(text))]
			if w.letters && (i == 0 || len(text)-base > window) { // a short text is the same part for all spellings
				lowerASCII(scratch[:], part)
			}
			if w.letters {
				part = scratch[:len(part)]
			}
			for from := 0; ; from++ {
				at := bytes.Index(part[from:], spelling)
				if at < 0 {
					break
				}
				from += at
				if start, end = base+from, base+from+len(spelling); anywhere || !w.splitsNumber(text, start, end) {
					return start, end
				}
			}
		}
	}
	return 0, 0
}

// splitsNumber reports whether text[start:end] is only part of a number. Leading zeros are padding.
func (w *word) splitsNumber(text []byte, start, end int) bool {
	const nearby = 32
	before := bytes.TrimRight(text[max(0, start-nearby):start], "0")
	splits := w.endsWhole && end < len(text) && isDigit(text[end]) || w.startsWhole && len(before) > 0 && isDigit(before[len(before)-1])
	// In a binary format such as Protobuf, a length or tag next to the number may happen to be a digit.
	return splits && !slices.ContainsFunc(text[max(0, start-nearby):min(end+nearby, len(text))], isControl)
}

func isDigit(c byte) bool   { return '0' <= c && c <= '9' }
func isControl(c byte) bool { return c < ' ' && c != '\t' && c != '\n' && c != '\r' }

// lowerASCII copies text to dst with A to Z in lower case, eight bytes at a time.
func lowerASCII(dst, text []byte) []byte {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	dst = dst[:len(text)]
	i := 0
	for ; i+8 <= len(text); i += 8 {
		x := binary.LittleEndian.Uint64(text[i:])
		low := x &^ high
		// The sums carry into a byte's high bit from 'A' on, and after 'Z'.
		upper := (low + (0x80-'A')*ones) &^ (low + (0x7f-'Z')*ones) &^ x & high
		binary.LittleEndian.PutUint64(dst[i:], x|upper>>2)
	}
	for ; i < len(text); i++ {
		if dst[i] = text[i]; 'A' <= text[i] && text[i] <= 'Z' {
			dst[i] += 'a' - 'A'
		}
	}
	return dst
}
