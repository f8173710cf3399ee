package selector

import (
	"bytes"
	"unicode/utf8"
)

// pattern is a compiled LIKE pattern. Each element is a byte to match or a wildcard.
type pattern []int16

const (
	anyRun       = -1 // %
	anyCharacter = -2 // _
)

const badEscape = `ESCAPE takes one character, such as '\'`

// compilePattern reports errors at the given offset. An empty escape means none.
func (s *scanner) compilePattern(text, escape string, offset int) (p pattern) {
	if utf8.RuneCountInString(escape) > 1 {
		s.fail(offset, "%s", badEscape)
	}
	escaped := false
	for text != "" {
		_, size := utf8.DecodeRuneInString(text)
		c := text[:size]
		text = text[size:]
		switch {
		case !escaped && c == escape:
			escaped = true
		case !escaped && c == "%":
			p = append(p, anyRun)
		case !escaped && c == "_":
			p = append(p, anyCharacter)
		default:
			escaped = false
			for i := range size {
				p = append(p, int16(c[i]))
			}
		}
	}
	if escaped {
		s.fail(offset, "the pattern ends with its escape character; write it twice to match it")
	}
	return p
}

// match reports whether text matches, and how many steps it took to find out. It gives up after more than limit steps.
//
// After a mismatch only the last % is extended, so the cost is at most the product of the two lengths.
func (p pattern) match(text []byte, limit int) (ok bool, work int) {
	const stepCost = 4
	i, at := 0, 0
	retry, retryAt := -1, 0 // the positions after the last %
	for ; work <= limit; work += stepCost {
		switch {
		case i < len(p) && p[i] == anyRun:
			if i++; i == len(p) {
				return true, work
			}
			retry, retryAt = i, at
		case at == len(text):
			return i == len(p), work
		case i < len(p) && p[i] == anyCharacter:
			_, size := utf8.DecodeRune(text[at:])
			i, at = i+1, at+size
		case i < len(p) && p[i] == int16(text[at]):
			i, at = i+1, at+1
		case retry < 0:
			return false, work
		default:
			_, size := utf8.DecodeRune(text[retryAt:])
			retryAt += size
			if first := p[retry]; first >= 0 {
				n := bytes.IndexByte(text[retryAt:], byte(first))
				if n < 0 {
					return false, work + (len(text)-retryAt)/bytesPerStep
				}
				retryAt, work = retryAt+n, work+n/bytesPerStep
			}
			i, at = retry, retryAt
		}
	}
	return false, work
}
