package lines

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"

	"github.com/millrace-mq/millrace/internal/sys/textfile"
)

// plainAdvice is for input that may have been meant as bodies.
const plainAdvice = "'log import --lines' publishes each line as it is"

// ErrNotJSON says that something else stands where an object should begin.
var ErrNotJSON = errors.New("expected a JSON object; " + plainAdvice)

// JSON reads a message from each JSON object. An object may take several lines, and objects may be in arrays.
type JSON struct {
	// Skipped counts the objects that are not messages, such as acks.
	Skipped uint64
	// Listed is how many messages the queue had, if the input has the first line of 'log queue'.
	Listed uint64
	// Unknown names the first unknown field and its line. It is nil if there is none.
	Unknown error

	in      countingReader
	parser  parser
	message Message
	queues  []string
	header  []byte
	packer  packer
}

// NewJSON returns a reader of JSON lines.
func NewJSON(in io.Reader) *JSON {
	r := &JSON{in: countingReader{from: textfile.NewReader(in)}}
	r.parser.Decoder = jsontext.NewDecoder(&r.in)
	return r
}

// Next implements [Reader].
func (r *JSON) Next() (*Message, error) {
	for {
		object, err := r.object()
		if err != nil {
			return nil, err
		}
		if isOtherRecord(&object) {
			if string(object.member("kind").text) == "queue" {
				listed, _ := object.member("messages").integer()
				r.Listed += uint64(listed)
			}
			r.Skipped++
			continue
		}
		if err := r.convert(&object); err != nil {
			return nil, At(r.message.Line, err)
		}
		return &r.message, nil
	}
}

// object reads the next object, and begins its message.
func (r *JSON) object() (node, error) {
	for p := &r.parser; ; {
		p.reset()
		r.in.left = maxLine
		kind := p.PeekKind()
		r.message = Message{Line: r.lineAt(bytes.TrimLeft(p.UnreadBuffer(), " \t\r\n,"))}
		if kind == '{' {
			object, err := p.compound(r.field)
			return object, r.explain(err)
		}
		_, err := p.ReadToken()
		bad, malformed := errors.AsType[*jsontext.SyntacticError](err)
		switch {
		case err == io.EOF:
			return node{}, err
		case err != nil && (!malformed || p.StackDepth() > 0):
			return node{}, r.explain(err)
		case err != nil:
			return node{}, At(r.message.Line, fmt.Errorf("%w: %w", bad.Err, ErrNotJSON))
		case kind != '[' && kind != ']':
			return node{}, At(r.message.Line, ErrNotJSON)
		}
	}
}

// field reads the value of a line's field. Bodies stay text, however many values they have.
func (r *JSON) field(name []byte) (node, error) {
	switch string(name) {
	case "properties", "queues", "originals", "vhost", "exchange", "routing_key", "queue":
		return r.parser.value()
	case "json":
		raw, err := r.parser.ReadValue()
		return node{kind: raw.Kind(), text: raw.Clone()}, err
	}
	return r.parser.leaf()
}

// lineAt returns the line on which the given end of the parser's buffer begins.
func (r *JSON) lineAt(unread []byte) int { return 1 + r.in.lines - bytes.Count(unread, []byte("\n")) }

// explain adds the lines to an error of the parser.
func (r *JSON) explain(err error) error {
	bad, malformed := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the input ends in the middle of the JSON")
	case r.in.err != nil:
		err = r.in.err
	case malformed:
		where, unread := "", r.parser.UnreadBuffer()
		before := min(max(bad.ByteOffset-r.parser.InputOffset(), 0), int64(len(unread)))
		if line := r.lineAt(unread[before:]); line > r.message.Line {
			where = fmt.Sprint(" on line ", line)
		}
		if bad.JSONPointer != "" {
			where += fmt.Sprintf(" at %.80q", bad.JSONPointer)
		}
		err = fmt.Errorf("malformed JSON%s: %w", where, bad.Err)
	}
	return At(r.message.Line, err)
}

func (r *JSON) noteUnknown(name []byte) {
	if r.Unknown == nil {
		r.Unknown = fmt.Errorf("line %d: unknown field %.80q; correct it or remove it", r.message.Line, name)
	}
}

// isOtherRecord reports whether an object is output of ours that is not a message. A message that a transaction holds has not been published.
func isOtherRecord(object *node) bool {
	switch string(object.member("kind").text) {
	case "", "null", "publish", "message":
		return false
	case "queue", "depth", "progress", "end":
		return true
	case "transaction":
		return object.member("lsn").isSet()
	}
	return object.member("lsn").isSet() && !object.member("size").isSet()
}

// countingReader counts lines, and bounds the input for one message.
type countingReader struct {
	from  io.Reader
	lines int
	left  int
	err   error // other than io.EOF
}

// Read implements io.Reader. It reads little ahead, because the unread lines are counted for each message.
func (c *countingReader) Read(p []byte) (int, error) {
	if c.left <= 0 {
		c.err = errTooLong()
		return 0, c.err
	}
	n, err := c.from.Read(p[:min(len(p), 8<<10)])
	c.left, c.lines = c.left-n, c.lines+bytes.Count(p[:n], []byte("\n"))
	if err != io.EOF {
		c.err = err
	}
	return n, err
}
