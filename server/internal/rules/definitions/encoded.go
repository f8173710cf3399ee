package definitions

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// encodedField names the extra field that preserves values which JSON cannot express: timestamps, decimals, byte arrays, voids, NaN, and
// text that is not UTF-8. It holds an AMQP table in base64, with the exact values of the object's other fields.
const encodedField = "amqp_encoded"

// Export prepares the fields of one object for encoding/json, in place, so that [Parse] reads the same values back. It converts strings
// and [amqp.Table] values. RabbitMQ reads the nearest JSON values and ignores the extra field.
func Export(fields map[string]any) map[string]any {
	exact := amqp.Table{}
	for name, v := range fields {
		switch v.(type) {
		case string, amqp.Table:
			lossy := false
			if fields[name] = toJSON(v, &lossy); lossy {
				exact[name] = v
			}
		}
	}
	if len(exact) > 0 {
		fields[encodedField] = base64.StdEncoding.EncodeToString(exact.Raw())
	}
	return fields
}

// toJSON returns the JSON value nearest to a field value, and sets lossy if reading it back would give another value. The width of a
// number does not count, because the broker ignores it.
func toJSON(v any, lossy *bool) any {
	if n, ok := amqp.Int(v); ok {
		return json.Number(strconv.FormatInt(n, 10))
	}
	switch v := v.(type) {
	case bool:
		return v
	case string:
		valid := strings.ToValidUTF8(v, "\uFFFD")
		*lossy = *lossy || valid != v
		return valid
	case float32:
		return toJSON(float64(v), lossy)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			*lossy = true
			return fmt.Sprint(v)
		}
		text := strconv.FormatFloat(v, 'g', -1, 64)
		if !strings.ContainsAny(text, ".e") {
			text += ".0" // otherwise it would be read as an integer
		}
		return json.Number(text)
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = toJSON(v[i], lossy)
		}
		return list
	case map[string]any:
		return toJSON(amqp.Table(v), lossy)
	case amqp.Table:
		fields := make(map[string]any, len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) { // sorted, because two invalid keys may become one
			fields[toJSON(name, lossy).(string)] = toJSON(v[name], lossy)
		}
		return fields
	}
	*lossy = true
	switch v := v.(type) {
	case []byte:
		return toJSON(string(v), lossy)
	case amqp.Decimal:
		return toJSON(v.Float64(), lossy)
	case amqp.Timestamp:
		return toJSON(int64(v), lossy)
	}
	return "undefined" // a void, as RabbitMQ exports it
}

// decodeExact replaces fields by their exact values. A field that was edited after the export keeps its edited value.
func (r *record) decodeExact() {
	m, ok := r.field(encodedField)
	if !ok || !m.is(text) {
		return
	}
	raw, err := base64.StdEncoding.DecodeString(m.value.text)
	var exact amqp.Table
	if err == nil {
		exact, err = amqp.RawTable(raw).Decode()
	}
	if err != nil {
		m.fault("not a base64-encoded AMQP table; remove this field")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(exact)) {
		f, ok := r.fields[name]
		if !ok || !f.value.matches(toJSON(exact[name], new(bool))) {
			m.note("ignored for %q, which was edited after the export", name)
			continue
		}
		switch v := exact[name].(type) {
		case string:
			f.value.text = v
		case amqp.Table:
			f.value.exact = v
		}
	}
}

// matches reports whether v equals a result of toJSON. Numbers are compared as floats, because tools such as jq rewrite them.
func (v *value) matches(other any) bool {
	switch other := other.(type) {
	case bool:
		return v.kind == boolean && v.text == strconv.FormatBool(other)
	case string:
		return v.kind == text && v.text == other
	case json.Number:
		mine, _ := json.Number(v.text).Float64()
		theirs, _ := other.Float64()
		return v.kind == number && mine == theirs
	case []any:
		return v.kind == list && slices.EqualFunc(v.list, other, func(a value, b any) bool { return a.matches(b) })
	case map[string]any:
		return v.kind == object && len(v.fields) == len(other) &&
			!slices.ContainsFunc(v.fields, func(f field) bool { return !f.matches(other[f.name]) })
	}
	return false
}
