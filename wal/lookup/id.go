package lookup

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Field says which id of a message is meant.
type Field uint8

// The ids by which messages are found.
const (
	MessageID Field = iota
	CorrelationID
	TraceID
)

// String returns the name of the field's flag.
func (f Field) String() string { return [...]string{"message-id", "correlation-id", "trace-id"}[f] }

// ID is an id that a user looks for.
type ID struct {
	field Field
	forms []string // the first is as the user knows it
}

// ParseID reads an id. A UUID may lack the prefix urn:uuid:, a binary id is given in hex, and a trace id may be a whole traceparent.
func ParseID(field Field, text string) (ID, error) {
	if field == TraceID {
		id := traceID([]byte(text))
		if id == nil {
			id = traceID([]byte("00-" + strings.TrimSpace(text) + "-"))
		}
		if id == nil {
			return ID{}, fmt.Errorf("%.100q is not a trace id; give its 32 hex digits, or a whole traceparent", text)
		}
		return ID{field, []string{string(id)}}, nil
	}
	if text == "" {
		return ID{}, fmt.Errorf("the %s is empty", field)
	}
	id, urn := ID{field, []string{text}}, sections.UUIDPrefix+strings.ToLower(text)
	if _, ok := sections.AppendParsedUUID(nil, []byte(urn)); ok {
		id.forms = append(id.forms, urn)
	}
	return id, nil
}

// String returns the id for an error message.
func (id ID) String() string { return fmt.Sprintf("%s %q", id.field, id.forms[0]) }

// Keys returns the keys of the messages that have the id.
func (id ID) Keys() (keys []Key) {
	for _, form := range id.forms {
		keys = append(keys, idKey(id.field, []byte(form)))
	}
	return keys
}

func idKey(field Field, form []byte) Key { return makeKey(classID, form, uint64(field)) }

// In reports whether a message has the id.
func (id ID) In(h *amqp.Header) (found bool) {
	eachForm(h, id.field, func(form []byte) {
		found = found || id.Is(form)
	})
	return found
}

// Is reports whether a text is a form of the id.
func (id ID) Is(text []byte) bool {
	return slices.ContainsFunc(id.forms, func(form string) bool { return form == string(text) })
}

// TracedID returns the id of the message that a trace reports on, or nil if the keys are not those of a trace.
func TracedID(keys amqp.Keys, h *amqp.Header) []byte {
	if string(keys.Exchange()) != router.TraceExchange {
		return nil
	}
	headers, _ := h.Headers()
	value, _, _ := headers.Lookup("properties")
	properties, _ := value.Table()
	id, _, _ := properties.Lookup("message_id")
	return bytesOf(id)
}

// eachForm yields the texts by which an id of a message is found. Filters and scans both use it, so they cannot disagree.
func eachForm(h *amqp.Header, field Field, yield func([]byte)) {
	property, header := amqp.PropertyMessageID, "x-message-id"
	switch field {
	case TraceID:
		eachTraceID(h, yield)
		return
	case CorrelationID:
		property, header = amqp.PropertyCorrelationID, "x-correlation-id"
	}
	id, isBinary := h.Shortstr(property), false
	if len(id) == 0 { // AMQP 1.0 and MQTT keep binary and long ids in a header
		table, _ := h.Headers()
		value, _, _ := table.Lookup(header)
		id, isBinary = bytesOf(value), value.Type == 'x'
	}
	if len(id) == 0 {
		return
	}
	yield(id)
	if !isBinary && isText(id) {
		return
	}
	yield(hex.AppendEncode(nil, id))
	if len(id) == 16 {
		yield(sections.AppendUUID([]byte(sections.UUIDPrefix), id))
	}
}

func isText(id []byte) bool {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	rest := id
	for ; len(rest) >= 8; rest = rest[8:] {
		if word := binary.LittleEndian.Uint64(rest); ((word-' '*ones)|(word+ones)|word)&high != 0 { // a byte is below ' ' or above '~'
			break
		}
	}
	for _, c := range rest {
		if c < ' ' || c > '~' {
			return utf8.Valid(id) && !bytes.ContainsFunc(id, unicode.IsControl)
		}
	}
	return true
}

func bytesOf(v amqp.Value) []byte {
	if v.Type == 'S' || v.Type == 'x' {
		return v.Data
	}
	return nil
}

// eachTraceID looks at the headers, which include application and user properties, and at the annotations of AMQP 1.0.
func eachTraceID(h *amqp.Header, yield func([]byte)) {
	const name = "traceparent"
	table, _ := h.Headers()
	for s := table.Scan(); s.Next(); {
		var parent []byte
		switch key := bytes.TrimPrefix(s.Key(), []byte("x-opt-")); {
		case len(key) == len(name) && bytes.EqualFold(key, []byte(name)):
			parent = bytesOf(s.Value())
		case string(key) == sections.HeaderAnnotations && bytes.Contains(s.Value().Data, []byte(name)):
			stored := sections.Stored{Annotations: s.Value().Data}
			stored.Check()
			if stored.Annotations != nil {
				parent, _ = stored.Annotations.Content().Lookup(name).Text()
			}
		}
		if id := traceID(parent); id != nil {
			yield(id)
		}
	}
}

// traceID returns the second field of a traceparent in lower case, or nil (W3C Trace Context, 3.2).
func traceID(parent []byte) []byte {
	const from, to = 3, 35
	parent = bytes.TrimSpace(parent)
	if len(parent) <= to || parent[from-1] != '-' || parent[to] != '-' {
		return nil
	}
	id := parent[from:to]
	var decoded [16]byte
	if _, err := hex.Decode(decoded[:], id); err != nil {
		return nil
	}
	if bytes.ContainsAny(id, "ABCDEF") {
		return bytes.ToLower(id)
	}
	return id
}
