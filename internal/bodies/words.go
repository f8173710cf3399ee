package bodies

import (
	"bytes"
	"encoding/hex"
	"html"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// AppendNormal appends a text in Unicode's form NFKC. Symbols and superscripts stay, so that 10² is not 102, and Acme™ is not AcmeTM.
// A curly apostrophe becomes a straight one, and a capital ß a small one, whose length in UTF-8 differs.
func AppendNormal(dst, text []byte) []byte {
	for len(text) > 0 {
		end := bytes.IndexFunc(text, func(c rune) bool { return c >= utf8.RuneSelf && unicode.In(c, unicode.No, unicode.So, unicode.Sk) })
		if end < 0 {
			end = len(text)
		}
		_, size := utf8.DecodeRune(text[end:]) // an invalid byte counts as a symbol
		dst, text = append(append(dst, variants.Replace(string(norm.NFKC.Bytes(text[:end])))...), text[end:end+size]...), text[end+size:]
	}
	return dst
}

var (
	variants      = strings.NewReplacer("’", "'", "ẞ", "ß")
	looseVariants = strings.NewReplacer("ß", "ss", "ı", "i")
)

// Loosen returns a normal form without its accents, and with ß and ı as capitals spell them. Different names may then be equal.
func Loosen(text []byte) []byte {
	return bytes.Map(func(c rune) rune {
		if unicode.Is(unicode.Mn, c) {
			return -1
		}
		return c
	}, norm.NFD.AppendString(nil, looseVariants.Replace(string(text))))
}

// normalizing returns a test that gives another test the normal form of each text, and then that of the text without its escapes.
func (d *Decoder) normalizing(test func([]byte) bool) func([]byte) bool {
	normal := func(text []byte) bool {
		if IsASCII(text) || len(text) > d.textLimit() {
			return test(text)
		}
		d.normal = AppendNormal(d.normal[:0], text)
		return test(d.normal) || d.Loose && test(Loosen(d.normal))
	}
	return func(text []byte) bool {
		if normal(text) {
			return true
		}
		for layer := 0; layer < len(d.unquoted) && len(text) <= d.textLimit() && bytes.ContainsAny(text, "%+&"); layer++ { // a URL may quote another
			d.unquoted[layer] = appendUnquoted(d.unquoted[layer][:0], text)
			if bytes.Equal(d.unquoted[layer], text) {
				break
			}
			if text = d.unquoted[layer]; normal(text) {
				return true
			}
		}
		return false
	}
}

// appendUnquoted removes the escapes of a URL, and HTML's character references. A plus in the value of a query is a space, except in an
// address whose sender has not escaped the @ either.
func appendUnquoted(dst, text []byte) []byte {
	inValue := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		if reference := referenceAt(text[i:]); reference != "" {
			dst, i = append(dst, html.UnescapeString(reference)...), i+len(reference)-1
			continue
		}
		switch quoted, ok := percentEscape(text[i:]); {
		case ok:
			c, i = quoted, i+2
		case c == '+' && inValue:
			c = ' '
		case c == '=':
			value := text[i+1:]
			if end := bytes.IndexAny(value, endsValue); end >= 0 {
				value = value[:end]
			}
			inValue = !bytes.Contains(value, []byte("@"))
		case strings.IndexByte(endsValue, c) >= 0:
			inValue = false
		}
		dst = append(dst, c)
	}
	return dst
}

const endsValue = "=&#\"<> \t\r\n"

// percentEscape returns the byte for which the start of a text stands, if that is an escape such as %40.
func percentEscape(text []byte) (_ byte, ok bool) {
	var decoded [1]byte
	if len(text) < 3 || text[0] != '%' {
		return 0, false
	}
	_, err := hex.Decode(decoded[:], text[1:3])
	return decoded[0], err == nil
}

// referenceAt returns the character reference of HTML, such as &eacute; or &#39;, with which a text begins, or "".
func referenceAt(text []byte) string {
	if len(text) == 0 || text[0] != '&' {
		return ""
	}
	reference := string(text[:bytes.IndexByte(text[:min(len(text), nearby)], ';')+1])
	if utf8.RuneCountInString(html.UnescapeString(reference)) != 1 {
		return ""
	}
	return reference
}

// AnyEncodedRun reports whether test holds for a part of a text that normalisation or the removal of escapes may change. The parts have
// no white space, control characters or invalid bytes, and at least a number of bytes. So binary data has few.
func AnyEncodedRun(text []byte, least int, test func([]byte) bool) bool {
	if IsASCII(text) && bytes.IndexByte(text, '%') < 0 && bytes.IndexByte(text, '&') < 0 && !bytes.Contains(text, []byte(`\u`)) {
		return false
	}
	start, encoded := 0, false
	for i, size := 0, 1; i <= len(text); i += size {
		if size = 1; i < len(text) {
			c := text[i]
			if c >= utf8.RuneSelf {
				_, size = utf8.DecodeRune(text[i:])
			}
			if size > 1 || ' ' < c && c < utf8.RuneSelf {
				encoded = encoded || size > 1 || c == '%' || c == '&' || c == '\\'
				continue
			}
		}
		if encoded && i-start >= least && test(text[start:i]) {
			return true
		}
		start, encoded = i+1, false
	}
	return false
}

// The characters that make one word of the letters or digits on their two sides.
const (
	// Joiners are those of keys, host names, addresses and numbers: c-981, example.org, 47.11.
	Joiners = "-‐–.@"
	// KeyJoiners are those of a routing key, whose dots separate words.
	KeyJoiners = "-‐–@"
	// addressJoiners apply to a text with an @.
	addressJoiners = "-‐–.@+"
)

// nearby is how many bytes around a match show whether it is in binary data.
const nearby = 32

// IsWhole reports whether text[start:end] continues no word on either side. It reports false beside an escape, which may stand for a
// letter: another reading of the text has that character.
func IsWhole(text []byte, start, end int, joiners string) bool {
	before, match, after := text[:start], text[start:end], text[end:]
	around := text[max(0, start-nearby):min(end+nearby, len(text))]
	binary := slices.ContainsFunc(around, func(c byte) bool { return c < ' ' && !unicode.IsSpace(rune(c)) })
	if start > 0 && int(text[start-1]) == len(match) && (binary || !utf8.Valid(text)) {
		return true // a value with its length, as in Protobuf; the length and the next tag may look like letters
	}
	if bytes.IndexByte(match, '@') > 0 {
		joiners = addressJoiners
	}
	if splitsAnEscape(text, start) || beginsWithEscape(after, joiners) {
		return false
	}
	first, _ := utf8.DecodeRune(match)
	last, _ := utf8.DecodeLastRune(match)
	left, right := neighbours(before[max(0, start-2*utf8.UTFMax):], binary), neighbours(after[:min(len(after), 2*utf8.UTFMax)], binary)
	slices.Reverse(left)
	if !hasPrefix(after, "'") && len(left) > 1 && strings.ContainsRune("'’", left[0]) && inOneWord(first, left[1]) {
		return false // O'Brien
	}
	if len(bytes.Trim(match, "0123456789.")) == 0 && len(left) > 0 && strings.ContainsRune("-−", left[0]) && (len(left) == 1 || left[1] != '-') {
		return false // a negative number
	}
	return !extends(first, left, joiners) && !extends(last, right, joiners)
}

// neighbours decodes the bytes beside a match. Outside binary data, a byte that is not UTF-8 may be a letter of Latin-1.
func neighbours(text []byte, binary bool) (all []rune) {
	for len(text) > 0 {
		c, size := utf8.DecodeRune(text)
		if size == 1 && text[0] >= 'À' && !binary {
			c = rune(text[0])
		}
		all, text = append(all, c), text[size:]
	}
	return all
}

// extends reports whether the characters beside a match, nearest first, continue the word of its outermost character.
func extends(edge rune, beside []rune, joiners string) bool {
	if strings.ContainsRune(joiners, edge) { // a key may end with a hyphen, and @example.org is only a part of an address
		edge = '_'
	}
	if len(beside) > 1 && strings.ContainsRune(joiners, beside[0]) { // two in a row are a dash or an ellipsis
		beside = beside[1:]
	}
	return len(beside) > 0 && inOneWord(edge, beside[0])
}

func inOneWord(a, b rune) bool { return isWordPart(a) && isWordPart(b) && scriptOf(a) == scriptOf(b) }

func isWordPart(c rune) bool {
	return c == '_' || unicode.IsLetter(c) || unicode.IsDigit(c) || unicode.IsMark(c) && !unicode.Is(unicode.Variation_Selector, c)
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

// beginsWithEscape reports whether an escape follows a match, at once or after a joiner.
func beginsWithEscape(after []byte, joiners string) bool {
	after = bytes.TrimLeft(after[:min(len(after), nearby)], joiners)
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
