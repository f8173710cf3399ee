package mqtt

import "unicode/utf8"

// isText reports whether a string is UTF-8 without U+0000. Surrogates and overlong forms are no UTF-8.
func isText(b []byte) bool {
	ascii := byte(0)
	for _, c := range b {
		if c == 0 {
			return false
		}
		ascii |= c
	}
	return ascii < utf8.RuneSelf || utf8.Valid(b)
}

// isName reports whether a text has neither control characters nor code points that are no characters. The standard lets a receiver
// refuse them, and in topics and client identifiers they have no use.
func isName(b []byte) bool {
	for i := 0; i < len(b); {
		c := b[i]
		if c < utf8.RuneSelf {
			if c < 0x20 || c == 0x7f {
				return false
			}
			i++
			continue
		}
		r, n := utf8.DecodeRune(b[i:])
		if r < 0xa0 || 0xfdd0 <= r && r <= 0xfdef || r&0xfffe == 0xfffe {
			return false
		}
		i += n
	}
	return true
}

// ValidName reports whether a topic, a filter or a client identifier has only characters that a packet may bring. An empty one has.
func ValidName[T ~string | ~[]byte](name T) bool { return isText([]byte(name)) && isName([]byte(name)) }

// ValidText reports whether a text may be sent as a string.
func ValidText(text []byte) bool { return isText(text) }
