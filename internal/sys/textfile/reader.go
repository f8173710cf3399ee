package textfile

import (
	"bufio"
	"bytes"
	"io"
)

// chunkBytes is how much a reader converts at once.
const chunkBytes = 256 << 10

// NewReader is [Decode] for a text of any size. A UTF-16 or UTF-32 text that ends within a character gives io.ErrUnexpectedEOF.
func NewReader(in io.Reader) io.Reader { return &reader{in: bufio.NewReaderSize(in, chunkBytes)} }

type reader struct {
	in       *bufio.Reader
	begun    bool
	encoding *encoding // nil for UTF-8
	text     []byte    // not read yet; it may borrow from in
	err      error     // follows text
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	for len(r.text) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.fill()
	}
	n := copy(p, r.text)
	r.text = r.text[n:]
	return n, nil
}

func (r *reader) fill() {
	data, err := r.in.Peek(chunkBytes)
	start, end := 0, len(data)
	if !r.begun {
		r.encoding, start = detect(data)
	}
	if err == nil {
		end -= chunkBytes / 64 // so that the last chunk has all that follows the text
	}
	r.text, r.err = data[start:end], err
	if e := r.encoding; e != nil {
		if err == nil && e.character(data[end-e.unit:])&^0x3ff == 0xd800 { // the first half of a surrogate pair
			end -= e.unit
		}
		if err == io.EOF && len(trimEnd(data[end-end%e.unit:])) > 0 {
			r.err = io.ErrUnexpectedEOF
		}
		r.text = e.decode(data[start:end])
	}
	if !r.begun {
		r.text, r.begun = trimMarks(r.text), true
	}
	if err != nil {
		r.text = trimEnd(r.text)
	}
	_, _ = r.in.Discard(end) // these bytes are buffered
}

// trimMarks removes all byte-order marks before a text: an editor may put its own before another's.
func trimMarks(text []byte) []byte { return bytes.TrimLeft(text, utf8Mark) }

// trimEnd removes padding, and the Ctrl-Z with which MS-DOS and its `copy` end a text.
func trimEnd(text []byte) []byte { return bytes.TrimRight(text, "\x00\x1a") }
