package selector

import (
	"bytes"
	"encoding/json"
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
		return r.skipString()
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
			depth++
		case '}', ']':
			depth--
		}
		if r.pos++; depth == 0 {
			return true
		}
	}
	return false
}

func (r *jsonReader) skipString() bool {
	for i := r.pos + 1; i < len(r.data); i++ {
		switch r.data[i] {
		case '\\':
			i++
		case '"':
			r.pos = i + 1
			return true
		}
	}
	r.pos = len(r.data)
	return false
}

// string reads a string. The result borrows from the body unless the string has escapes.
func (r *jsonReader) string() ([]byte, bool) {
	from := r.pos
	if !r.skipString() {
		return nil, false
	}
	quoted := r.data[from:r.pos]
	if bytes.IndexByte(quoted, '\\') < 0 {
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
	switch {
	case string(word) == "true" || string(word) == "false":
		return Bool(word[0] == 't')
	case len(word) > longestNumber || len(bytes.Trim(word, "0123456789+-.eE")) > 0:
		return Value{}
	case !bytes.ContainsAny(word, ".eE"):
		if n, err := strconv.ParseInt(string(word), 10, 64); err == nil {
			return Int(n)
		}
	}
	if f, err := strconv.ParseFloat(string(word), 64); err == nil {
		return Float(f)
	}
	return Value{}
}
