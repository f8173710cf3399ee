package search

import (
	"bytes"
	"strconv"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/render"
)

// maxDepth is how deeply nested tables and arrays are searched.
const maxDepth = 64

// searchedProperties are those that identify a message or its sender.
var searchedProperties = [...]struct {
	property amqp.Property
	field    string
}{
	{amqp.PropertyMessageID, "message_id"},
	{amqp.PropertyCorrelationID, "correlation_id"},
	{amqp.PropertyReplyTo, "reply_to"},
	{amqp.PropertyType, "type"},
	{amqp.PropertyUserID, "user_id"},
	{amqp.PropertyAppID, "app_id"},
}

// otherProperties are the remaining ones that have a text.
var otherProperties = []amqp.Property{amqp.PropertyContentType, amqp.PropertyContentEncoding, amqp.PropertyExpiration, amqp.PropertyClusterID}

// anyName reports whether test holds for the name of a field in a table or array.
func anyName(v amqp.Value, depth int, test func([]byte) bool) bool {
	if table, ok := v.Table(); ok && depth <= maxDepth {
		for s := table.Scan(); s.Next(); {
			if test(s.Key()) || anyName(s.Value(), depth+1, test) {
				return true
			}
		}
	} else if array, ok := v.Array(); ok && depth <= maxDepth {
		for array.Next() {
			if anyName(array.Value(), depth+1, test) {
				return true
			}
		}
	}
	return false
}

func (t *Term) properties(header *amqp.Header) {
	for _, p := range searchedProperties {
		if header.Has(p.property) {
			t.value(t.words, p.field, nil, header.Shortstr(p.property))
		}
	}
}

func (t *Term) headers(header *amqp.Header, flags segment.Flags) {
	table, _ := header.Headers()
	for s := table.Scan(); s.Next(); {
		switch {
		case flags&segment.FlagNative != 0 && string(s.Key()) == xnative.Name:
			t.userProperties(s.Value().Data, table)
		case flags&segment.FlagAMQP1 != 0 && sections.IsHeader(s.Key()):
		case flags&segment.FlagBlindCopies != 0 && t.options.SkipBlindCopies && string(s.Key()) == "BCC":
		default:
			t.name(s.Key())
			t.path = append(t.path[:0], s.Key()...)
			t.header(s.Value(), 0)
		}
	}
	if flags&segment.FlagAMQP1 != 0 && (t.report || !t.complete()) {
		t.path = append(t.path[:0], sections.ShownAs...)
		t.header(amqp.Value{Type: 'F', Data: sections.Show(header).Raw()}, 0)
	}
}

// header searches the value at t.path.
func (t *Term) header(v amqp.Value, depth int) {
	if depth > maxDepth {
		return
	}
	parent := len(t.path)
	if table, ok := v.Table(); ok {
		for s := table.Scan(); s.Next(); {
			t.name(s.Key())
			t.path = append(append(t.path[:parent], '.'), s.Key()...)
			t.header(s.Value(), depth+1)
		}
	} else if array, ok := v.Array(); ok {
		for i := int64(0); array.Next(); i++ {
			t.path = append(strconv.AppendInt(append(t.path[:parent], '['), i, 10), ']')
			t.header(array.Value(), depth+1)
		}
	} else {
		t.value(t.words, "header", t.path, t.text(v))
	}
}

// text returns a value that is neither table nor array as people type it.
func (t *Term) text(v amqp.Value) []byte {
	if text, ok := v.Longstr(); ok {
		return text
	}
	if n, ok := v.Int(); ok {
		t.number = strconv.AppendInt(t.number[:0], n, 10)
		return t.number
	}
	decoded, _ := v.Decode() // nil if it is malformed
	switch value := decoded.(type) {
	case []byte:
		return value
	case float32:
		t.number = strconv.AppendFloat(t.number[:0], float64(value), 'f', -1, 32)
	case float64: // JavaScript clients send large ids this way
		t.number = strconv.AppendFloat(t.number[:0], value, 'f', -1, 64)
	case amqp.Timestamp:
		t.number = strconv.AppendUint(t.number[:0], uint64(value), 10)
	case bool, amqp.Decimal:
		t.number = append(t.number[:0], render.Text(value)...)
	default:
		return nil
	}
	return t.number
}

// userProperties searches the MQTT 5 user properties that did not become headers, such as the second of two with the same name.
func (t *Term) userProperties(native []byte, headers amqp.RawTable) {
	_, data, _ := xnative.Split(native)
	for p := range mqtt.Properties(xnative.MQTTProperties(data)).All() {
		if p.ID != mqtt.UserProperty {
			continue
		}
		// Only a property with a word in it is worth the lookup, which scans all headers.
		for i := range t.words {
			if !t.contains(&t.words[i], p.Value) && !t.contains(&t.words[i], p.Text) {
				continue
			}
			if header, found, _ := headers.Lookup(string(p.Text)); !found || !bytes.Equal(header.Data, p.Value) {
				t.name(p.Text)
				t.value(t.words, "header", p.Text, p.Value)
			}
			break
		}
	}
}
