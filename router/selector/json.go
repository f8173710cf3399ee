package selector

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"math/bits"
	"slices"
	"strconv"
)

// step is one part of a path into a JSON value: a key of an object or, if the key is empty, an index of an array.
type step struct {
	key   string
	index int
}

// unescapeCost is the extra steps for a string with escapes, besides those for its length.
const unescapeCost = 256

// lookupJSON returns the value at path, or NULL if there is none, and the steps that the search took. It reads only as far as the
// value, so the first of two equal keys counts, and it checks the values that it skips only for balanced quotes and brackets.
//
// JSON libraries either read the whole text or do not report how far they read, which the work limit needs.
func lookupJSON(body []byte, path []step) (v Value, work int) {
	r := jsonReader{data: body[:min(len(body), MaxWork)]}
	if bytes.HasPrefix(body, []byte("\xef\xbb\xbf")) { // a byte order mark
		r.pos = 3
	}
	for _, s := range path {
		if s.key != "" && !r.findKey(s.key) || s.key == "" && !r.findIndex(s.index) {
			return Value{}, r.pos + r.extra
		}
	}
	v = r.value()
	return v, r.pos + r.extra
}

type jsonReader struct {
	data  []byte
	pos   int
	extra int // steps besides one for each byte
	tried int // how far skipFlat has looked; it looks at no byte twice
}

// peek skips white space and returns the next byte, or 0 at the end.
func (r *jsonReader) peek() byte {
	for ; r.pos < len(r.data); r.pos++ {
		if c := r.data[r.pos]; !isJSONSpace(c) {
			return c
		}
	}
	return 0
}

func isJSONSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

func (r *jsonReader) consume(c byte) bool {
	ok := r.peek() == c
	if ok {
		r.pos++
	}
	return ok
}

// findKey moves from the start of an object to the value of key.
func (r *jsonReader) findKey(key string) bool {
	for more := r.consume('{'); more && r.peek() == '"'; more = r.skipValue() && r.consume(',') {
		name, ok := r.string()
		if !ok || !r.consume(':') {
			return false
		}
		if string(name) == key {
			return true
		}
	}
	return false
}

// findIndex moves from the start of an array to an element.
func (r *jsonReader) findIndex(index int) bool {
	ok := r.consume('[')
	for ; ok && index > 0; index-- {
		ok = r.skipValue() && r.consume(',')
	}
	return ok
}

// skipValue counts brackets instead of recursing, so deep nesting costs no more than other bytes.
func (r *jsonReader) skipValue() bool {
	switch r.peek() {
	case '"':
		ok, _ := r.skipString()
		return ok
	case '{', '[':
	default:
		return len(r.word()) > 0
	}
	for depth := 0; r.pos < len(r.data); {
		switch r.data[r.pos] {
		case '"':
			r.skipString()
			continue
		case '{', '[':
			if r.pos < r.tried || !r.skipFlat() {
				depth++
			}
		case '}', ']':
			depth--
		}
		if r.pos++; depth == 0 {
			return true
		}
	}
	return false
}

// skipFlat moves from an opening bracket to its closing one, if no escape and no bracket of that kind lies between them. That holds for
// a usual list of objects. Six passes of package bytes are much faster than one loop over the bytes, unless the value is short.
func (r *jsonReader) skipFlat() bool {
	const shortest = 48
	own, other := "[]", []byte("{}")
	if r.data[r.pos] == '{' {
		own, other = "{}", []byte("[]")
	}
	inner := r.data[r.pos+1:]
	end := bytes.IndexByte(inner, own[1])
	if end < 0 {
		r.tried = len(r.data)
		return false
	}
	inner, r.tried = inner[:end], r.pos+1+end
	if end < shortest || bytes.IndexByte(inner, own[0]) >= 0 || bytes.IndexByte(inner, '\\') >= 0 ||
		bytes.Count(inner, []byte{'"'})%2 != 0 || bytes.Count(inner, other[:1]) != bytes.Count(inner, other[1:]) {
		return false
	}
	r.pos = r.tried
	return true
}

// skipString reports whether the string ends, and whether it has escapes.
func (r *jsonReader) skipString() (ok, escapes bool) {
	data := r.data
	for i := r.pos + 1; i < len(data); i++ {
		for ; i+8 < len(data); i += 8 {
			if n := plainBytes(binary.LittleEndian.Uint64(data[i:])); n < 8 {
				i += n
				break
			}
		}
		switch data[i] {
		case '\\':
			i, escapes = i+1, true
		case '"':
			r.pos = i + 1
			return true, escapes
		}
	}
	r.pos = len(data)
	return false, escapes
}

// plainBytes returns how many of a word's bytes precede its first quote or backslash.
func plainBytes(word uint64) int {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	quotes, backslashes := word^'"'*ones, word^'\\'*ones // each such byte is now zero
	return bits.TrailingZeros64(((quotes-ones)&^quotes|(backslashes-ones)&^backslashes)&high) / 8
}

// string reads a string. The result borrows from the body unless the string has escapes.
func (r *jsonReader) string() ([]byte, bool) {
	from := r.pos
	ok, escapes := r.skipString()
	if !ok {
		return nil, false
	}
	quoted := r.data[from:r.pos]
	if !escapes {
		return quoted[1 : len(quoted)-1], true
	}
	if r.extra += unescapeCost + 4*len(quoted); r.pos+r.extra > MaxWork {
		return nil, false
	}
	var text string
	err := json.Unmarshal(quoted, &text)
	return []byte(text), err == nil
}

// word reads a number, true, false or null. It returns nil if the text ends there, since the word may be cut off.
func (r *jsonReader) word() []byte {
	for from := r.pos; r.pos < len(r.data); r.pos++ {
		if c := r.data[r.pos]; c == ',' || c == '}' || c == ']' || isJSONSpace(c) {
			return r.data[from:r.pos]
		}
	}
	return nil
}

func (r *jsonReader) value() Value {
	switch r.peek() {
	case '{', '[':
		return Opaque()
	case '"':
		if text, ok := r.string(); ok {
			return String(text)
		}
		return Value{}
	}
	const longestNumber = 1024
	word := r.word()
	if v := shortNumber(word); !v.IsNull() {
		return v
	}
	switch {
	case string(word) == "true" || string(word) == "false":
		return Bool(word[0] == 't')
	case len(word) > longestNumber || slices.ContainsFunc(word, func(c byte) bool { return !inInteger(c) && c != '.' && c != 'e' && c != 'E' }):
		return Value{}
	case !slices.ContainsFunc(word, func(c byte) bool { return !inInteger(c) }):
		if n, err := strconv.ParseInt(string(word), 10, 64); err == nil {
			return Int(n)
		}
	}
	if f, err := strconv.ParseFloat(string(word), 64); err == nil {
		return Float(f)
	}
	return Value{}
}

// shortNumber parses up to 15 digits with at most one point between them, and returns NULL for any other word. Such digits and their
// power of ten are exact as floats, so the quotient is rounded as [strconv.ParseFloat] rounds.
func shortNumber(word []byte) Value {
	if len(word) == 0 || len(word) > 15 {
		return Value{}
	}
	n, decimals := int64(0), 0
	for i, c := range word {
		switch {
		case '0' <= c && c <= '9':
			n = 10*n + int64(c-'0')
		case c == '.' && decimals == 0 && i > 0 && i < len(word)-1:
			decimals = len(word) - 1 - i
		default:
			return Value{}
		}
	}
	if decimals == 0 {
		return Int(n)
	}
	return Float(float64(n) / math.Pow10(decimals))
}

func inInteger(c byte) bool { return '0' <= c && c <= '9' || c == '+' || c == '-' }
