package sections

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// MaxShown is the size of the largest value that is decoded for display. Decoded values take many times their size.
const MaxShown = 1 << 20

// ShownAs is the name of the header under which tools show the result of [Show].
const ShownAs = "x-amqp-1.0"

// Show returns what the sections of a stored message say beyond its other headers and properties. The keys are message_annotations,
// properties, application_properties and footer; empty ones are omitted. Times and UUIDs are text.
func Show(h *amqp.Header) amqp.Table {
	table, _ := h.Headers()
	s := In(table)
	s.Check()
	headers, _ := table.Decode()
	shown := amqp.Table{}
	add := func(name string, entries, known amqp.Table) {
		maps.DeleteFunc(entries, func(key string, value any) bool {
			other, found := known[key]
			return found && reflect.DeepEqual(value, other)
		})
		if len(entries) > 0 {
			shown[name] = entries
		}
	}
	add("message_annotations", showMap(s.Annotations), headers)
	add("application_properties", showMap(s.Application), headers)
	add("footer", showMap(s.Footer), nil)

	fields, _ := show(s.Properties.Content()).([]any)
	properties, known := amqp.Table{}, amqp.Table{}
	for i, field := range fields[:min(len(fields), len(wire.PropertyNames))] {
		if user, ok := field.([]byte); ok && i == wire.UserID {
			field = string(user)
		}
		name := strings.ReplaceAll(wire.PropertyNames[i], "-", "_")
		if field != nil {
			properties[name] = field
		}
		if p := counterparts[i]; p != 0 && h.Has(p) {
			known[name] = string(h.Shortstr(p))
		}
	}
	add("properties", properties, known)
	return shown
}

// counterparts holds the properties of AMQP 0-9-1 that have the name of a field of the properties section.
var counterparts = [len(wire.PropertyNames)]amqp.Property{
	wire.MessageID: amqp.PropertyMessageID, wire.UserID: amqp.PropertyUserID, wire.ReplyTo: amqp.PropertyReplyTo,
	wire.CorrelationID: amqp.PropertyCorrelationID, wire.ContentType: amqp.PropertyContentType, wire.ContentEncoding: amqp.PropertyContentEncoding,
}

// Replace replaces the stored form in the decoded headers of h by the result of [Show].
func Replace(headers amqp.Table, h *amqp.Header) {
	maps.DeleteFunc(headers, func(name string, _ any) bool { return strings.HasPrefix(name, Prefix) })
	if shown := Show(h); len(shown) > 0 {
		headers[ShownAs] = shown
	}
}

func showMap(section wire.Value) amqp.Table {
	table, _ := show(section.Content()).(amqp.Table)
	return table
}

// Body is the body of a message that has a value section or sequence sections.
type Body struct {
	Section string // amqp-value or amqp-sequence
	// Data is the content of a string, symbol or binary value, borrowed from the message. For any other body it is JSON.
	Data []byte
	JSON bool
}

// BodyOf decodes a message's body. It reports false if the body is not made of such sections, or is too large to be turned into JSON.
func BodyOf(h *amqp.Header, body []byte) (Body, bool) {
	if string(h.Shortstr(amqp.PropertyType)) != EncodedBody {
		return Body{}, false
	}
	var s wire.Sections
	table, _ := h.Headers()
	if In(table).HasFraming || s.Parse(body) != nil || len(s.Body) != len(body) || s.BodyCode < wire.CodeSequence {
		return Body{}, false
	}
	b := Body{Section: s.BodyCode.String()}
	if s.BodyCode == wire.CodeValue {
		v := wire.Value(body).Content()
		if k := v.Kind(); k == wire.KindString || k == wire.KindSymbol || k == wire.KindBinary {
			b.Data = v.Data()
			return b, true
		}
	}
	if len(body) > MaxShown {
		return Body{}, false
	}
	list, start := wire.BeginCompound(nil) // so that one limit applies to all sections
	decoded, err := wire.Value(wire.EndList(append(list, body...), start, s.BodyCount)).Decode()
	if err != nil {
		return Body{}, false
	}
	var content any
	if all := readable(decoded).([]any); s.BodyCode == wire.CodeValue {
		content = all[0]
	} else {
		items := []any{}
		for _, sequence := range all {
			items = append(items, sequence.([]any)...)
		}
		content = items
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(content)
	b.Data, b.JSON = []byte(strings.TrimSuffix(text.String(), "\n")), true
	return b, err == nil
}

func show(v wire.Value) any {
	if len(v) > MaxShown {
		return nil
	}
	decoded, _ := v.Decode()
	return readable(decoded)
}

// readable converts a decoded value to one that both a field table and JSON can hold.
func readable(value any) any {
	switch v := value.(type) {
	case wire.Symbol:
		return string(v)
	case wire.Char:
		return string(rune(v))
	case wire.UUID:
		return string(AppendUUID(nil, v[:]))
	case wire.Decimal:
		return "decimal 0x" + hex.EncodeToString(v)
	case wire.Timestamp:
		return time.UnixMilli(int64(v)).UTC().Format("2006-01-02T15:04:05.000Z07:00")
	case uint64:
		if v > math.MaxInt64 {
			return strconv.FormatUint(v, 10)
		}
		return int64(v)
	case float32:
		return finite(float64(v), v)
	case float64:
		return finite(v, v)
	case wire.Described:
		return readable(v.Value)
	case wire.Array:
		return readable(wire.List(v))
	case wire.List:
		items := make([]any, len(v))
		for i := range v {
			items[i] = readable(v[i])
		}
		return items
	case wire.Map:
		table := make(amqp.Table, len(v))
		for _, e := range v {
			key := readable(e.Key)
			if data, ok := key.([]byte); ok {
				key = base64.StdEncoding.EncodeToString(data)
			}
			table[fmt.Sprint(key)] = readable(e.Value)
		}
		return table
	}
	return value
}

// finite returns v, or the name of a number that JSON cannot hold.
func finite(f float64, v any) any {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	return v
}

// AppendUUID appends the usual text of a UUID's 16 bytes.
func AppendUUID(dst, id []byte) []byte {
	dst = append(hex.AppendEncode(dst, id[:4]), '-')
	for i := 4; i < 10; i += 2 {
		dst = append(hex.AppendEncode(dst, id[i:i+2]), '-')
	}
	return hex.AppendEncode(dst, id[10:])
}
