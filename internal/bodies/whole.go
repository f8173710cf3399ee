package bodies

import (
	"bytes"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rivo/uniseg"
	"golang.org/x/text/encoding/charmap"
)

// The characters that make one word of the letters or digits on their two sides, besides those of Unicode's rules.
const (
	// Joiners are those of keys, host names, addresses and numbers: c-981, example.org, 47.11.
	Joiners = "-‐–.@"
	// KeyJoiners are those of a routing key, whose dots separate words.
	KeyJoiners = "-‐–@"
	// addressJoiners apply to a text with an @.
	addressJoiners = "-‐–.@+"
)

const (
	// nearby is how many bytes around a match show whether it is in binary data.
	nearby = 32
	// reach is how many bytes around a match are read at most. A body may have a match in every few bytes.
	reach = 256
)

// IndexWhole returns the first position at which text has phrase as whole words, or -1.
func IndexWhole(text, phrase []byte, joiners string) int {
	for start := 0; len(phrase) > 0; start++ {
		at := bytes.Index(text[start:], phrase)
		if at < 0 {
			break
		}
		if start += at; IsWhole(text, start, start+len(phrase), joiners) {
			return start
		}
	}
	return -1
}

// IsWhole reports whether text[start:end] continues no word or number on either side. Every command that removes messages by a text
// decides by it.
//
// The word boundaries are Unicode's (UAX #29). Those are made for prose, so joiners also hold keys and addresses together, and the
// separators of data end a word: see breaksByUnicode and separatesFields.
//
// IsWhole reports false beside an escape, which may stand for a letter: another reading of the text has that character.
func IsWhole(text []byte, start, end int, joiners string) bool {
	match, around := text[start:end], text[max(0, start-nearby):min(end+nearby, len(text))]
	binary := slices.ContainsFunc(around, func(c byte) bool { return c < ' ' && !unicode.IsSpace(rune(c)) })
	if start > 0 && int(text[start-1]) == len(match) && (binary || !isUTF8(text, start-reach, end+reach)) {
		return true // a value with its length, as in Protobuf; the length and the next tag may look like letters
	}
	if isAlphanumeric(byteAt(text, start-1)) && isAlphanumeric(match[0]) || isAlphanumeric(text[end-1]) && isAlphanumeric(byteAt(text, end)) {
		return false // most near matches end here, at little cost
	}
	if bytes.IndexByte(match, '@') > 0 {
		joiners = addressJoiners
	}
	if splitsAnEscape(text, start) || beginsWithEscape(text[end:], joiners) {
		return false
	}
	left, inner, right := visible(text, start-2*nearby, start, binary), visible(text, start, end, binary), visible(text, end, end+2*nearby, binary)
	switch {
	case len(inner) == 0:
		return false
	case isQuoted(left, right):
		return true
	case len(bytes.Trim(match, "0123456789.,")) == 0 && beginsNumber(left, joiners), joiners == addressJoiners && beginsAddress(left):
		return false
	}
	first, last := inner[0], fromEnd(inner, 0)
	if strings.ContainsRune(joiners, first) && inOneWord(fromEnd(left, 0), '_') || strings.ContainsRune(joiners, last) && inOneWord('_', fromStart(right, 0)) {
		return false // a key may end with a hyphen, and @example.org is only a part of an address
	}
	return (isBoundary(left, slices.Concat(inner, right), joiners) || separatesFields(text, start-1, start, end)) &&
		(isBoundary(slices.Concat(left, inner), right, joiners) || separatesFields(text, end, start, end) || isPossessive(right))
}

// beginsNumber reports whether the text before some digits changes their value: a minus sign, a leading decimal point, or an exponent's start.
func beginsNumber(left []rune, joiners string) bool {
	switch last, before := fromEnd(left, 0), fromEnd(left, 1); last {
	case '-', '−':
		return before != '-'
	case '.':
		return before != '.' && strings.Contains(joiners, ".")
	case '+':
		return unicode.ToLower(before) == 'e' && unicode.IsDigit(fromEnd(left, 2))
	}
	return false
}

// beginsAddress reports whether a word and its joiners come directly before an address. Two dots cannot be part of one.
func beginsAddress(left []rune) bool {
	word := strings.TrimRight(string(left), "-.+")
	joiners := string(left)[len(word):]
	return len(joiners) > 1 && !strings.Contains(joiners, "..") && isWordPart(fromEnd([]rune(word), 0))
}

// section returns text[from:to], cut to the text. It may split a character at either end.
func section(text []byte, from, to int) []byte { return text[max(from, 0):min(to, len(text))] }

// isUTF8 reports whether a section of a text is valid UTF-8, apart from the characters that its ends have split.
func isUTF8(text []byte, from, to int) bool {
	for i := 1; i < utf8.UTFMax; i++ {
		if !utf8.RuneStart(byteAt(text, from)) {
			from--
		}
		if !utf8.RuneStart(byteAt(text, to)) {
			to++
		}
	}
	return utf8.Valid(section(text, from, to))
}

// visible decodes text[from:to] without its invisible characters, which belong to the word before them. Outside binary data, a byte that
// is not UTF-8 may be a character of Windows-1252.
func visible(text []byte, from, to int, binary bool) []rune {
	const zeroWidthJoiner = '\u200d'
	from, to = max(from, 0), min(to, len(text))
	all := make([]rune, 0, to-from)
	for from < to {
		c, size := utf8.DecodeRune(text[from:])
		if c == utf8.RuneError && size == 1 && !binary {
			c = charmap.Windows1252.DecodeByte(text[from])
		}
		if from += size; c == zeroWidthJoiner && beginsWithSymbol(text[from:]) || !isInvisible(c) { // that joiner makes one emoji of two
			all = append(all, c)
		}
	}
	return all
}

func beginsWithSymbol(text []byte) bool {
	c, size := utf8.DecodeRune(text)
	return size > 1 && unicode.Is(unicode.So, c)
}

// isInvisible reports whether a character only formats a word, as a soft hyphen or a joiner does.
func isInvisible(c rune) bool {
	const zeroWidthSpace = '\u200b'
	return c >= utf8.RuneSelf && c != zeroWidthSpace && unicode.In(c, unicode.Cf, unicode.Variation_Selector)
}

// isBoundary reports whether no word continues from one text to the next.
func isBoundary(before, after []rune, joiners string) bool {
	a, b := fromEnd(before, 0), fromStart(after, 0)
	switch {
	case isWordPart(a) && isWordPart(b):
		return scriptOf(a) != scriptOf(b) && !unicode.IsMark(b) && !unicode.Is(unicode.Inherited, a)
	case strings.ContainsRune(joiners+"'’", a) && inOneWord(fromEnd(before, 1), b), strings.ContainsRune(joiners, b) && inOneWord(a, fromStart(after, 1)):
		return false // two joiners in a row are a dash or an ellipsis
	}
	return a == ' ' || b == ' ' || breaksByUnicode(before, after, joiners)
}

// breaksByUnicode applies UAX #29. Unlike in prose, a colon or a semicolon always separates words, as in user:ann and 7;4711.
func breaksByUnicode(before, after []rune, joiners string) bool {
	const context = 8 // characters; the rules look at two, and skip marks
	tailored := func(part []rune) string {
		return strings.Map(func(c rune) rune {
			if c == ':' || c == ';' || c == '.' && !strings.Contains(joiners, ".") {
				return '/'
			}
			return c
		}, string(part))
	}
	second := tailored(after[:min(len(after), context)])
	rest, state := tailored(before[max(0, len(before)-context):])+second, -1
	for len(rest) > len(second) {
		_, rest, state = uniseg.FirstWordInString(rest, state)
	}
	return len(rest) == len(second)
}

// isQuoted reports whether apostrophes around a match are quotes, perhaps with a prefix such as Python's in b'ann'.
func isQuoted(left, right []rune) bool {
	if fromEnd(left, 0) != '\'' || fromStart(right, 0) != '\'' || isWordPart(fromStart(right, 1)) {
		return false
	}
	prefix := fromEnd(left, 1)
	return !isWordPart(prefix) || strings.ContainsRune("bfruN", prefix) && !isWordPart(fromEnd(left, 2))
}

// isPossessive reports whether a text begins with the ending of Ann's.
func isPossessive(after []rune) bool {
	return strings.ContainsRune("'’", fromStart(after, 0)) && unicode.ToLower(fromStart(after, 1)) == 's' && !isWordPart(fromStart(after, 2))
}

// fromStart returns the character at an index, or 0 if there is none.
func fromStart(text []rune, i int) rune {
	if i < 0 || i >= len(text) {
		return 0
	}
	return text[i]
}

func fromEnd(text []rune, i int) rune { return fromStart(text, len(text)-1-i) }

// byteAt returns the byte at an index, or 0 if there is none.
func byteAt(text []byte, i int) byte {
	if i < 0 || i >= len(text) {
		return 0
	}
	return text[i]
}

func isDigit(c byte) bool        { return '0' <= c && c <= '9' }
func isAlphanumeric(c byte) bool { return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'z' }

func inOneWord(a, b rune) bool { return isWordPart(a) && isWordPart(b) && scriptOf(a) == scriptOf(b) }

func isWordPart(c rune) bool {
	return c == '_' || unicode.IsLetter(c) || unicode.IsDigit(c) || unicode.IsMark(c)
}

// unspaced are the scripts that do not put a space after each word. Only a change of script shows where a word ends, so 田中 is a word in
// 田中さん, but not in 田中島.
var unspaced = []*unicode.RangeTable{
	unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar, unicode.Tibetan,
}

// scriptOf returns one of unspaced, or nil.
func scriptOf(c rune) *unicode.RangeTable {
	if c == 'ー' { // Unicode assigns it to no script
		return unicode.Katakana
	}
	for _, script := range unspaced {
		if c >= utf8.RuneSelf && unicode.Is(script, c) {
			return script
		}
	}
	return nil
}

// beginsWithEscape reports whether an escape follows a match, at once or after characters that may be inside a word.
func beginsWithEscape(after []byte, joiners string) bool {
	after = bytes.TrimLeftFunc(after[:min(len(after), nearby)], func(c rune) bool {
		return strings.ContainsRune(joiners, c) || strings.ContainsRune(",'·", c) || isInvisible(c)
	})
	_, quoted := percentEscape(after)
	return quoted || BeginsWithEscape(after) || referenceAt(after) != ""
}

// splitsAnEscape reports whether a position follows the first character of an escape such as %40 or, in JSON, \n. The end of a character
// reference counts too, because its semicolon would pass for punctuation.
func splitsAnEscape(text []byte, at int) bool {
	from := max(0, at-nearby)
	if amp := bytes.LastIndexByte(text[from:at], '&'); amp >= 0 && from+amp+len(referenceAt(text[from+amp:])) >= max(at, from+amp+2) {
		return true
	}
	if c, quoted := percentEscape(text[max(at-1, 0):]); at > 0 && quoted {
		return ' ' <= c && c < utf8.RuneSelf
	}
	backslashes := at - len(bytes.TrimRight(text[:at], `\`))
	return backslashes%2 == 1 && strings.IndexByte("bfnrtu", text[at]) >= 0 && strings.IndexByte(`{["`, text[0]) >= 0
}
