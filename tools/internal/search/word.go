package search

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/bodies"
)

// word is one word of a term, or its phrase.
type word struct {
	text    []byte // folded
	binary  []byte // the value that the word spells in hex, as of a binary UUID; nil if it spells none
	letters bool   // it has ASCII letters, so a text must be lower-cased
	wide    bool   // it has other letters with cases
	scalar  bool   // it may be part of a number or bool, which headers do not store as text

	// anchor finds the longest part of the word that every text with the word has in its bytes, unless that part is escaped. It has no
	// pattern if there is no such part.
	anchor      probe
	binaryProbe probe
	slashes     bool // a routing key may spell it with dots
	spaces      bool // it is a phrase

	joiners string // unless it is empty, the word must be whole: see [bodies.IsWhole]

	// The word starts or ends with a number, which must not continue in the text.
	startsWhole, endsWhole bool
}

const (
	digits = "0123456789"
	// minHexDigits keeps short numbers from being taken for binary ids.
	minHexDigits = 8
	// window is how many bytes of a text are folded at once. It fits the CPU's first cache, and is larger than any word.
	window = 16 << 10
)

func newWord(text string, partial bool) word {
	isCased := func(c rune) bool {
		return c >= utf8.RuneSelf && (unicode.SimpleFold(c) != c || unicode.ToLower(c) != c || unicode.ToUpper(c) != c)
	}
	w := word{
		scalar: strings.Trim(text, digits+".-") == "" || strings.EqualFold(text, "true") || strings.EqualFold(text, "false"),
		wide:   strings.ContainsFunc(text, isCased), slashes: strings.Contains(text, "/"), spaces: strings.ContainsFunc(text, unicode.IsSpace),
	}
	w.text = foldWide(lowerASCII(make([]byte, len(text)), []byte(text)))
	w.letters = slices.ContainsFunc(w.text, func(c byte) bool { return 'a' <= c && c <= 'z' })
	for run := range strings.FieldsFuncSeq(text, func(c rune) bool { return isCased(c) || !bodies.IsLiteral(c) }) {
		if len(run) > len(w.anchor.pattern) {
			w.anchor = newProbe([]byte(run))
		}
	}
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

// mayBeIn reports false only if no reading of text has the word.
func (w *word) mayBeIn(text []byte) bool {
	if len(w.anchor.pattern) > 0 {
		return w.anchor.mayBeIn(text) || bodies.MayEscape(text, w.anchor.pattern)
	}
	return !w.wide || !bodies.IsASCII(text) || bodies.MayEscape(text, w.text)
}

// find returns the position of the word in text; end is 0 if it is not there. With anywhere it may be part of a longer one.
func (w *word) find(text []byte, anywhere bool, scratch *[]byte) (start, end int) {
	for base := 0; base < len(text); base += window {
		part := text[base:min(base+window+len(w.text)-1, len(text))]
		if w.letters || w.wide {
			*scratch = slices.Grow((*scratch)[:0], len(part))
			part = lowerASCII(*scratch, part)
		}
		if w.wide {
			foldWide(part)
		}
		for from := 0; ; from++ {
			at := bytes.Index(part[from:], w.text)
			if at < 0 {
				break
			}
			from += at
			if start, end = base+from, base+from+len(w.text); !splitsEscape(text, start) && (anywhere || w.isWhole(text, start, end)) {
				return start, end
			}
		}
	}
	return 0, 0
}

func (w *word) isWhole(text []byte, start, end int) bool {
	if w.joiners != "" {
		return bodies.IsWhole(text, start, end, w.joiners)
	}
	return !w.splitsNumber(text, start, end)
}

// splitsEscape reports whether a position is among the digits of an escape such as \u4711. Another reading has its character.
func splitsEscape(text []byte, at int) bool {
	for start := max(0, at-bodies.EscapeSize+1); start < at-1; start++ {
		if bodies.BeginsWithEscape(text[start:]) {
			return true
		}
	}
	return false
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

// fold returns the character that stands for all cases of c which have its length in UTF-8.
func fold(c rune) rune {
	if lower := unicode.ToLower(unicode.ToUpper(c)); utf8.RuneLen(lower) == utf8.RuneLen(c) {
		return lower
	}
	return c
}

// foldWide folds the characters outside ASCII in place, and returns text.
func foldWide(text []byte) []byte {
	var from, to [64]rune // the last results: a text has few letters, and fold is slow
	for i := 0; i < len(text); {
		if text[i] < utf8.RuneSelf {
			i++
			continue
		}
		c, size := utf8.DecodeRune(text[i:])
		if slot := c & 63; size > 1 {
			if from[slot] != c {
				from[slot], to[slot] = c, fold(c)
			}
			utf8.EncodeRune(text[i:], to[slot])
		}
		i += size
	}
	return text
}
