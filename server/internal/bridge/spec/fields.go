package spec

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/spelling"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Limits of one value. Its size is limited where it is stored.
const (
	MaxURIs     = 32 // alternatives for one end
	MaxPrefetch = math.MaxUint16
	maxName     = 255
	maxDepth    = 16 // of arguments
)

// fields reads the keys of a JSON object and remembers the first fault. A fault never quotes a value, which may be a misplaced URI.
type fields struct {
	values map[string]any
	known  []string // the keys that were asked for
	err    error
}

// decode reads JSON and keeps its numbers exact.
func decode(value string) (v any, err error) {
	if !utf8.ValidString(value) || !json.Valid([]byte(value)) {
		return nil, errors.New("the value is not JSON")
	}
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.UseNumber()
	return v, decoder.Decode(&v)
}

func parseFields(value string) (*fields, error) {
	v, err := decode(value)
	if err != nil {
		return nil, err
	}
	values, ok := v.(map[string]any)
	if !ok {
		return nil, errors.New("the value must be an object")
	}
	return &fields{values: values}, nil
}

func (f *fields) fault(format string, args ...any) {
	if f.err == nil {
		f.err = fmt.Errorf(format, args...)
	}
}

// finish returns the first fault. An unknown key comes first, because a misspelt key also looks like a missing one.
func (f *fields) finish() error {
	for _, key := range slices.Sorted(maps.Keys(f.values)) {
		if slices.Contains(f.known, key) {
			continue
		}
		if len(key) > 64 || strings.ContainsAny(key, ":@") {
			return errors.New("a key is unknown; it is not shown, because it may be a URI")
		}
		for _, known := range f.known {
			if spelling.Distance(key, known) <= 2 {
				return fmt.Errorf("unknown key %q; did you mean %q?", key, known)
			}
		}
		return fmt.Errorf("unknown key %q", key)
	}
	return f.err
}

// find returns the value of the first of keys that is present, or nil. Later keys are older names.
func (f *fields) find(keys ...string) (key string, v any) {
	f.known = append(f.known, keys...)
	for _, key := range keys {
		if v := f.values[key]; v != nil {
			return key, v
		}
	}
	return keys[0], nil
}

func (f *fields) has(key string) bool { return f.values[key] != nil }

// refuse rejects keys that belong to another protocol.
func (f *fields) refuse(reason string, keys ...string) {
	if key, v := f.find(keys...); v != nil {
		f.fault("%s %s", key, reason)
	}
}

func (f *fields) text(key, missing string) string {
	_, v := f.find(key)
	if v == nil {
		return missing
	}
	text, ok := v.(string)
	if !ok {
		f.fault("%s must be a string", key)
	}
	return text
}

// name reads a string that fits into a short string of AMQP 0-9-1.
func (f *fields) name(key, missing string) string {
	name := f.text(key, missing)
	if len(name) > maxName {
		f.fault("%s is longer than %d bytes", key, maxName)
	}
	return name
}

func choice[T ~string](f *fields, key string, missing T, choices ...T) T {
	chosen := T(f.text(key, string(missing)))
	if chosen != missing && !slices.Contains(choices, chosen) {
		f.fault("%s must be one of %v", key, choices)
	}
	return chosen
}

func (f *fields) flag(missing bool, keys ...string) bool {
	key, v := f.find(keys...)
	if v == nil {
		return missing
	}
	flag, ok := v.(bool)
	if !ok {
		f.fault("%s must be true or false", key)
	}
	return flag
}

func (f *fields) number(missing, least, most int64, keys ...string) int64 {
	key, v := f.find(keys...)
	if v == nil {
		return missing
	}
	text, _ := v.(json.Number)
	n, err := text.Int64()
	if x, failed := text.Float64(); err != nil && failed == nil && x == math.Trunc(x) && math.Abs(x) < 1<<53 {
		n, err = int64(x), nil // some tools write 5 as 5.0
	}
	if err != nil || n < least || n > most {
		f.fault("%s must be a whole number from %d to %d", key, least, most)
	}
	return n
}

// prefetch reads a prefetch count. RabbitMQ takes 0 for no limit; a bridge always has one.
func (f *fields) prefetch(missing int, keys ...string) int {
	n := f.number(int64(missing), 0, math.MaxInt32, keys...)
	if n == 0 {
		return MaxPrefetch
	}
	return int(min(n, MaxPrefetch))
}

func (f *fields) reconnectDelay(missing time.Duration) time.Duration {
	return time.Duration(f.number(int64(missing/time.Second), 0, math.MaxInt32, "reconnect-delay")) * time.Second
}

// uris reads one URI or a list of them.
func (f *fields) uris(key, defaultVHost string) (all []URI) {
	_, v := f.find(key)
	list, isList := v.([]any)
	switch {
	case v == nil:
		f.fault("%s is required", key)
		return nil
	case !isList:
		list = []any{v}
	case len(list) == 0 || len(list) > MaxURIs:
		f.fault("%s must list 1 to %d URIs", key, MaxURIs)
		return nil
	}
	for i, item := range list {
		text, ok := item.(string)
		if !ok {
			f.fault("%s must be a string or a list of strings", key)
			return nil
		}
		u, err := ParseURI(text, defaultVHost, schemeIn(f.values))
		if err != nil {
			if isList {
				key = fmt.Sprintf("%s[%d]", key, i)
			}
			f.fault("%s is not a valid URI: %w", key, err)
			return nil
		}
		all = append(all, u)
	}
	return all
}

// object reads a nested object. RabbitMQ exports an empty one as [].
func (f *fields) object(keys ...string) (key string, values map[string]any) {
	key, v := f.find(keys...)
	values, ok := v.(map[string]any)
	if list, isList := v.([]any); v != nil && !ok && (!isList || len(list) > 0) {
		f.fault("%s must be an object", key)
	}
	return key, values
}

// table reads arguments. It returns nil if there are none.
func (f *fields) table(key string) amqp.Table {
	_, values := f.object(key)
	if len(values) == 0 {
		return nil
	}
	table, _ := f.tableValue(key, values, 0).(amqp.Table)
	return table
}

func (f *fields) tableValue(key string, v any, depth int) any {
	if depth > maxDepth {
		f.fault("%s is nested more than %d deep", key, maxDepth)
		return nil
	}
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		x, err := v.Float64()
		if err != nil {
			f.fault("%s has a number that is too large", key)
		}
		return x
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = f.tableValue(key, v[i], depth+1)
		}
		return list
	case map[string]any:
		table := make(amqp.Table, len(v))
		for name, item := range v {
			if len(name) > maxName {
				f.fault("%s has a key longer than %d bytes", key, maxName)
			}
			table[name] = f.tableValue(key, item, depth+1)
		}
		return table
	}
	return v
}

// properties reads an object of message properties: strings, and numbers up to the given maximum. It returns nil if there are none.
func (f *fields) properties(texts []string, numbers map[string]int64, keys ...string) amqp.Table {
	key, values := f.object(keys...)
	if len(values) == 0 {
		return nil
	}
	inner, table := &fields{values: values}, amqp.Table{}
	for _, name := range texts {
		if text := inner.name(name, ""); inner.has(name) {
			table[name] = text
		}
	}
	for _, name := range slices.Sorted(maps.Keys(numbers)) {
		if n := inner.number(0, 0, numbers[name], name); inner.has(name) {
			table[name] = n
		}
	}
	if err := inner.finish(); err != nil {
		f.fault("%s: %w", key, err)
	}
	return table
}
