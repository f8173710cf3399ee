package lines

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/message/lossless"
)

const (
	// maxDepth and maxNodes bound the values of a line outside its body.
	maxDepth = 128
	maxNodes = 1 << 20
	// maxName is the length of AMQP's short strings.
	maxName = math.MaxUint8
)

// node is a JSON value that keeps the order of its members and the digits of its numbers. The zero value is an absent one.
type node struct {
	kind  jsontext.Kind
	name  []byte // in its object
	text  []byte // of a string or a number
	items []node // of an object or an array
}

// parser builds nodes in memory that it reuses after a reset.
type parser struct {
	*jsontext.Decoder
	text   []byte
	open   []node // the items of unfinished objects and arrays
	closed []node
}

func parseAll(data []byte) (node, error) {
	p := parser{Decoder: jsontext.NewDecoder(bytes.NewBuffer(data))}
	return p.value()
}

func (p *parser) reset() { p.text, p.open, p.closed = p.text[:0], p.open[:0], p.closed[:0] }

// leaf reads a value without its items. The text of anything but a string is its JSON.
func (p *parser) leaf() (node, error) {
	raw, err := p.ReadValue()
	if err != nil {
		return node{}, err
	}
	start, kind := len(p.text), raw.Kind()
	switch {
	case kind != '"':
		p.text = append(p.text, raw...)
	case bytes.IndexByte(raw, '\\') < 0:
		p.text = append(p.text, raw[1:len(raw)-1]...)
	default:
		p.text, err = jsontext.AppendUnquote(p.text, raw)
	}
	return node{kind: kind, text: p.text[start:len(p.text):len(p.text)]}, err
}

func (p *parser) value() (node, error) {
	kind := p.PeekKind()
	if kind != '{' && kind != '[' {
		return p.leaf()
	}
	return p.compound(func([]byte) (node, error) { return p.value() })
}

// compound reads an object or an array. item reads each value in it.
func (p *parser) compound(item func(name []byte) (node, error)) (node, error) {
	first, err := p.ReadToken()
	if err != nil {
		return node{}, err
	}
	n, start := node{kind: first.Kind()}, len(p.open)
	for next := p.PeekKind(); next != '}' && next != ']'; next = p.PeekKind() {
		if p.StackDepth() > maxDepth || len(p.open)+len(p.closed) > maxNodes {
			return n, fmt.Errorf("it has more than %d levels or %d values", maxDepth, maxNodes)
		}
		var name node
		if n.kind == '{' {
			if name, err = p.leaf(); err != nil {
				return n, err
			}
		}
		value, err := item(name.text)
		if err != nil {
			return n, err
		}
		value.name = name.text
		p.open = append(p.open, value)
	}
	end := len(p.closed)
	p.closed, p.open = append(p.closed, p.open[start:]...), p.open[:start]
	n.items = p.closed[end:len(p.closed):len(p.closed)]
	_, err = p.ReadToken()
	return n, err
}

// isSet takes null for absent, because tools with fixed columns print it for missing fields.
func (n *node) isSet() bool { return n.kind != 0 && n.kind != 'n' }

// absent is never changed.
var absent node

func (n *node) member(name string) *node {
	for i := range n.items {
		if string(n.items[i].name) == name {
			return &n.items[i]
		}
	}
	return &absent
}

// mustBe returns the error for a value of the wrong kind.
func (n *node) mustBe(wanted string) error {
	switch n.kind {
	case '{':
		return fmt.Errorf("expected %s, not an object", wanted)
	case '[':
		return fmt.Errorf("expected %s, not an array", wanted)
	case '"':
		return fmt.Errorf("expected %s, not %.40q", wanted, n.text)
	}
	return fmt.Errorf("expected %s, not %.40s", wanted, n.text)
}

// isBinary reports whether the value has the form {"base64": "…"}.
func (n *node) isBinary() bool { return len(n.items) == 1 && n.member("base64").kind == '"' }

// bytes returns a string, or the bytes in either of the forms for text that is not UTF-8.
func (n *node) bytes() ([]byte, error) {
	if n.isBinary() {
		return n.items[0].base64()
	}
	if n.kind != '"' {
		return nil, n.mustBe("a string")
	}
	if encoded, ok := bytes.CutPrefix(n.text, []byte(lossless.NotText)); ok {
		if data, err := base64.StdEncoding.AppendDecode(nil, encoded); err == nil {
			return data, nil
		}
	}
	return n.text, nil
}

func (n *node) base64() ([]byte, error) {
	if n.kind != '"' {
		return nil, n.mustBe("a string in base64")
	}
	return base64.StdEncoding.AppendDecode(nil, n.text)
}

func (n *node) shortBytes() ([]byte, error) {
	text, err := n.bytes()
	if len(text) > maxName {
		return nil, fmt.Errorf("it has %d bytes; the maximum is %d", len(text), maxName)
	}
	return text, err
}

func (n *node) shortText() (string, error) {
	text, err := n.shortBytes()
	return string(text), err
}

// integer also accepts 2.0 and 1e3.
func (n *node) integer() (int64, bool) {
	if n.kind != '0' {
		return 0, false
	}
	if i, err := strconv.ParseInt(string(n.text), 10, 64); err == nil {
		return i, true
	}
	f, err := strconv.ParseFloat(string(n.text), 64)
	return int64(f), err == nil && f == math.Trunc(f) && math.Abs(f) < math.MaxInt64
}

func (n *node) count(most int64) (uint64, error) {
	i, ok := n.integer()
	if !ok || i < 0 || i > most {
		return 0, n.mustBe(fmt.Sprint("a whole number from 0 to ", most))
	}
	return uint64(i), nil
}

func (n *node) flag() (bool, error) {
	if n.kind != 't' && n.kind != 'f' {
		return false, n.mustBe("true or false")
	}
	return n.kind == 't', nil
}

// time also accepts the forms in which other tools print our times again. One without a zone is in UTC, as ours are.
func (n *node) time() (time.Time, error) {
	const local = "2006-01-02T15:04:05"
	text := strings.Replace(string(n.text), " ", "T", 1)
	for _, layout := range [...]string{time.RFC3339, local + "Z0700", local + "Z07", local} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, n.mustBe("a time such as 2026-01-02T15:04:05Z")
}

// seconds reads a timestamp of AMQP. before is its value when the line was printed, if that is known.
func (n *node) seconds(before uint64) (uint64, error) {
	if n.kind == '0' && sameNumber(string(n.text), strconv.FormatUint(before, 10)) {
		return before, nil
	}
	if seconds, err := strconv.ParseUint(string(n.text), 10, 64); err == nil {
		return seconds, nil
	}
	if n.kind == '0' {
		return n.count(math.MaxInt64)
	}
	t, err := n.time()
	if err == nil && t.Unix() < 0 {
		err = errors.New("it is before 1970")
	}
	return uint64(t.Unix()), err
}

// sameNumber reports whether text is the number before, or what a tool with 64-bit floats makes of it.
func sameNumber(text, before string) bool {
	if text == before {
		return true
	}
	f, _ := strconv.ParseFloat(before, 64)
	if _, err := strconv.ParseInt(text, 10, 64); err == nil { // other digits are an edit, even if they give the same float
		return text == strconv.FormatFloat(f, 'f', -1, 64) || f == math.Trunc(f) && text == strconv.FormatFloat(f, 'f', 0, 64)
	}
	g, err := strconv.ParseFloat(text, 64)
	return err == nil && f == g
}

// same reports whether a value is unedited. Rounding and the order of members do not count.
func (n *node) same(before *node) bool {
	switch {
	case n.kind != before.kind || len(n.items) != len(before.items):
		return false
	case n.kind == '0':
		return sameNumber(string(n.text), string(before.text))
	}
	for i := range n.items {
		item, other := &n.items[i], &before.items[i]
		if !bytes.Equal(item.name, other.name) {
			other = before.member(string(item.name))
		}
		if !item.same(other) {
			return false
		}
	}
	return bytes.Equal(n.text, before.text)
}
