package textfile

import (
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decoder leaves unmarked text alone. A UTF-8 decoder would replace invalid bytes, and so change a password.
func decoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// Decode returns a copy of a file's text in UTF-8, without its byte-order mark.
func Decode(data []byte) []byte {
	text, _, _ := transform.Bytes(decoder(), data) // the decoder rejects no input
	return text
}

// NewReader is [Decode] for a stream.
func NewReader(in io.Reader) io.Reader { return transform.NewReader(in, decoder()) }
