package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// body is the object that a request sends. Its methods read fields, and remember the first that is wrong.
type body struct {
	fields object
	fault  error
}

// withBody reads the body for a handler that has no permission to check first.
func withBody(serve func(*request, *body) (any, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		b, err := r.body()
		if err != nil {
			return nil, err
		}
		return serve(r, b)
	}
}

// body reads the object; an empty body is an empty one.
func (r *request) body() (*body, error) {
	data, err := r.raw()
	if err != nil {
		return nil, err
	}
	b := &body{fields: object{}}
	if len(bytes.TrimSpace(data)) == 0 {
		return b, nil
	}
	if !utf8.Valid(data) {
		return nil, badRequest("the body is not valid UTF-8")
	}
	if err := r.admitJSON(data); err != nil {
		return nil, err
	}
	var fields map[string]field
	err = json.Unmarshal(data, &fields)
	switch _, refused := errors.AsType[*failure](err); {
	case refused:
		return nil, err
	case hasTrailingData(data, err):
		return nil, badRequest("not_json: unexpected data after the object")
	case err != nil:
		return nil, badRequest("not_json: " + err.Error())
	case fields == nil:
		return nil, badRequest("not_json: the body must be an object, not null")
	}
	for name, f := range fields {
		b.fields[name] = f.value
	}
	return b, nil
}

// hasTrailingData reports whether an error of json.Unmarshal is about a byte that follows a complete value.
func hasTrailingData(data []byte, err error) bool {
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	return ok && syntax.Offset > 0 && json.Valid(data[:syntax.Offset-1])
}

// field is a top-level value of a body. Only a [json.Decoder] keeps numbers exact, but it copies its input several times, so a string,
// which may be a large payload, is decoded without one.
type field struct{ value any }

// UnmarshalJSON implements [json.Unmarshaler].
func (f *field) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		return json.Unmarshal(data, &f.value)
	}
	if len(data) > ordinaryBody {
		return tooLarge("only string fields may be larger than %s", units.Size(ordinaryBody))
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	return decoder.Decode(&f.value)
}

// fail records an error unless there is an earlier one. err may be nil.
func (b *body) fail(err error) { b.fault = cmp.Or(b.fault, err) }

func (b *body) wrong(name, want string) {
	if b.fault == nil { // shown is costly, and a list may have thousands of wrong items
		b.fail(badRequest(fmt.Sprintf("%s must be %s, not %s", name, want, shown(b.fields[name]))))
	}
}

// shown is a value as an error text has it.
func shown(v any) string {
	if text, ok := v.(string); ok {
		v = text[:min(len(text), 128)] // encoding could make a payload six times as large
	}
	text, err := json.Marshal(v)
	if err != nil {
		return "unknown"
	}
	if most := 64; len(text) > most {
		text = append(bytes.ToValidUTF8(text[:most], nil), "…"...)
	}
	return string(text)
}

func (b *body) has(name string) bool { v, ok := b.fields[name]; return ok && v != nil }

// need records the missing fields, in RabbitMQ's format.
func (b *body) need(names ...string) {
	var missing []string
	for _, name := range names {
		if !b.has(name) {
			missing = append(missing, "{key_missing,"+name+"}")
		}
	}
	if missing != nil {
		b.fail(badRequest("[" + strings.Join(missing, ",") + "]"))
	}
}

func (b *body) text(name string) string {
	if !b.has(name) {
		return ""
	}
	text, ok := b.fields[name].(string)
	if !ok {
		b.wrong(name, "a string")
	}
	return text
}

// flag reads true or false, also from a string.
func (b *body) flag(name string, missing bool) bool {
	if !b.has(name) {
		return missing
	}
	switch b.fields[name] {
	case true, "true":
		return true
	case false, "false":
		return false
	}
	b.wrong(name, "true or false")
	return missing
}

// number reads an integer, also from a string.
func (b *body) number(name string, missing int64) int64 {
	if !b.has(name) {
		return missing
	}
	text := ""
	switch v := b.fields[name].(type) {
	case json.Number:
		text = v.String()
	case string:
		text = v
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		b.wrong(name, "an integer")
	}
	return n
}

// table reads arguments. Their numbers become what RabbitMQ makes of them.
func (b *body) table(name string) amqp.Table {
	fields := b.nested(name).fields
	if fields == nil {
		return nil
	}
	table, err := tableOf(name, fields, 0)
	if err != nil {
		b.fail(badRequest(err.Error()))
	}
	return table
}

// nested returns an object in the body as a body of its own. It has no fields if the object is missing.
func (b *body) nested(name string) *body {
	fields, ok := b.fields[name].(object)
	if list, isList := b.fields[name].([]any); !ok && b.has(name) && (!isList || len(list) > 0) { // RabbitMQ writes an empty one as []
		b.wrong(name, "an object")
	}
	return &body{fields: fields}
}

// tags reads a list of tags, or a text with commas between them.
func (b *body) tags(name string) (tags []string) {
	switch v := b.fields[name].(type) {
	case nil:
	case string:
		return access.ParseTags(v)
	case []any:
		for _, one := range v {
			tag, ok := one.(string)
			if !ok {
				b.wrong(name, "a list of strings")
			}
			tags = append(tags, tag)
		}
	default:
		b.wrong(name, "a list of strings")
	}
	return tags
}

// list reads a list of strings or numbers, as text.
func (b *body) list(name string) (all []string) {
	items, ok := b.fields[name].([]any)
	if !ok && b.has(name) {
		b.wrong(name, "a list")
	}
	for _, item := range items {
		switch v := item.(type) {
		case string:
			all = append(all, v)
		case json.Number:
			all = append(all, v.String())
		default:
			b.wrong(name, "a list of strings or numbers")
		}
	}
	return all
}

// maxDepth is how deep arguments may be nested.
const maxDepth = 64

func tableOf(path string, fields object, depth int) (amqp.Table, error) {
	table := make(amqp.Table, len(fields))
	for name, v := range fields {
		if len(name) > 255 {
			return nil, fmt.Errorf("%s has a key longer than 255 bytes", path)
		}
		value, err := valueOf(path+"."+name, v, depth+1)
		if err != nil {
			return nil, err
		}
		table[name] = value
	}
	return table, nil
}

func valueOf(path string, v any, depth int) (any, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("values are nested more than %d deep", maxDepth)
	}
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n, nil
		}
		if !strings.ContainsAny(v.String(), ".eE") {
			return nil, fmt.Errorf("%s is too large for 64 bits", path)
		}
		f, err := v.Float64()
		if err != nil || math.IsInf(f, 0) {
			return nil, fmt.Errorf("%s is too large for a double", path)
		}
		return f, nil
	case []any:
		list := make([]any, len(v))
		for i, one := range v {
			var err error
			if list[i], err = valueOf(fmt.Sprintf("%s[%d]", path, i), one, depth+1); err != nil {
				return nil, err
			}
		}
		return list, nil
	case object:
		return tableOf(path, v, depth)
	}
	return v, nil // a string, true or false, or null
}

// plain is a value of a field table as JSON has it.
func plain(v any) any {
	switch v := v.(type) {
	case amqp.Table:
		return plainTable(v)
	case object:
		return plainTable(v)
	case amqp.RawTable:
		table, err := v.Decode()
		if err != nil {
			return object{}
		}
		return plainTable(table)
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = plain(v[i])
		}
		return list
	case []byte:
		return strings.ToValidUTF8(string(v), "�")
	case string:
		return strings.ToValidUTF8(v, "�")
	case amqp.Decimal:
		return v.Float64()
	case float32:
		return plain(float64(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprint(v)
		}
	}
	return v
}

func plainTable[T ~map[string]any](t T) object {
	o := make(object, len(t))
	for name, v := range t {
		o[strings.ToValidUTF8(name, "�")] = plain(v)
	}
	return o
}
