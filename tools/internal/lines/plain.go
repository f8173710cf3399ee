package lines

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Plain reads a persistent message from each line that is not blank.
type Plain struct {
	lines   *bufio.Scanner
	endsCR  bool // the first line has ended with CR alone, so all do
	line    int
	message Message
	header  []byte
}

// headBytes is how much of the input decides whether lines end with CR alone.
const headBytes = 64 << 10

// NewPlain returns a reader of plain lines.
func NewPlain(in io.Reader) *Plain {
	p := &Plain{lines: bufio.NewScanner(textfile.NewReader(in))}
	p.lines.Buffer(make([]byte, min(headBytes, maxLine)), maxLine)
	p.lines.Split(p.split)
	return p
}

// split takes CR for the end of a line only if the beginning of the text has no LF.
func (p *Plain) split(data []byte, atEnd bool) (int, []byte, error) {
	if p.line == 0 {
		if !atEnd && len(data) < headBytes && bytes.IndexByte(data, '\n') < 0 {
			return 0, nil, nil
		}
		p.endsCR = bytes.IndexByte(data, '\n') < 0 && bytes.IndexByte(bytes.TrimRight(data, "\r"), '\r') >= 0
	}
	if p.endsCR {
		if i := bytes.IndexAny(data, "\r\n"); i >= 0 {
			return i + 1, data[:i], nil
		}
	}
	if atEnd && bytes.HasSuffix(data, []byte("\ufffd")) && bytes.IndexByte(data, '\n') < 0 {
		return 0, nil, errors.New("the input ends in the middle of a character")
	}
	return bufio.ScanLines(data, atEnd)
}

// Next implements [Reader].
func (p *Plain) Next() (*Message, error) {
	for p.lines.Scan() {
		p.line++
		body := bytes.TrimPrefix(bytes.TrimRight(p.lines.Bytes(), "\r"), []byte("\ufeff")) // each of several joined files may have a mark
		if bytes.IndexByte(body, 0) >= 0 || bytes.HasSuffix(body, []byte("\x1a")) {
			return nil, At(p.line, errors.New("it has a NUL or Ctrl-Z character; save the input as UTF-8 text"))
		}
		if len(bytes.TrimLeft(body, " \t")) > 0 {
			p.header = amqp.AppendHeader(p.header[:0], uint64(len(body)), &persistent)
			p.message = Message{Line: p.line}
			p.message.Header, p.message.Body = p.header, body
			return &p.message, nil
		}
	}
	switch err := p.lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, At(p.line+1, errTooLong())
	case err != nil:
		return nil, At(p.line+1, err)
	}
	return nil, io.EOF
}
