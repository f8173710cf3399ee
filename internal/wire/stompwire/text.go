package stompwire

import (
	"bytes"
	"slices"
	"unicode/utf8"
)

// A WebSocket message must say at its start whether it is text, and its socket may be on a node that only relays bytes. So that no large
// frame has to be gathered there, the order of its headers carries the answer: text begins with content-length. Clients ignore that order.

// LargeFrame is the size above which a frame needs [MarkText].
const LargeFrame = 256 << 10

// MarkText marks a large frame that is valid UTF-8. head has the command, at least two headers that end with content-length, and the empty line.
func MarkText(head, body []byte) {
	if len(head)+len(body) < LargeFrame || !utf8.Valid(head) || !utf8.Valid(body) {
		return
	}
	headers := head[bytes.IndexByte(head, '\n')+1 : len(head)-1]
	last := bytes.LastIndexByte(headers[:len(headers)-1], '\n') + 1
	copy(headers, slices.Concat(headers[last:], headers[:last]))
}

// IsMarkedText reports whether [MarkText] has marked the frame that input begins with. Its headers must be complete.
func IsMarkedText(input []byte) bool {
	_, headers, _ := cutLine(input)
	return bytes.HasPrefix(headers, []byte("content-length:"))
}
