package schema

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Kind returns "xa" or "message", as operators see it.
func (id BranchID) Kind() string {
	if id.IsXA() {
		return "xa"
	}
	return "message"
}

// Text returns the ID as operators see and type it: that of a transactional message without its user, or xid:FORMAT:GLOBAL:BRANCH. The
// result is printable UTF-8. Other bytes, backslashes, and colons within the parts of an xid are written as \xNN.
func (id BranchID) Text() string {
	if id.IsXA() {
		format, global, branch := id.XID()
		return fmt.Sprintf("xid:%d:%s:%s", format, escape(global, `\:`), escape(branch, `\:`))
	}
	_, name := id.Message()
	return escape(name, `\`)
}

func escape(text, reserved string) string {
	needsEscape := func(c rune) bool {
		return c == utf8.RuneError || !unicode.IsPrint(c) || strings.ContainsRune(reserved, c)
	}
	if !strings.ContainsFunc(text, needsEscape) {
		return text
	}
	var out []byte
	for text != "" {
		c, size := utf8.DecodeRuneInString(text)
		if needsEscape(c) {
			for _, b := range []byte(text[:size]) {
				out = fmt.Appendf(out, `\x%02x`, b)
			}
		} else {
			out = append(out, text[:size]...)
		}
		text = text[size:]
	}
	return string(out)
}
