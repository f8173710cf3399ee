package amqp010

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"
)

// Map is an encoded map without its size: a count and the entries, or no bytes at all. A nil Map is an absent field.
type Map []byte

// MapOf encodes a map, in the order of its keys. [ValueOf] converts the values.
func MapOf(entries map[string]any) Map {
	m := Map{0, 0, 0, 0}
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		m = m.Add([]byte(key), ValueOf(entries[key]))
	}
	return m
}

// Add appends an entry and returns the map. Like append, it may change m's bytes, so m must not be borrowed.
func (m Map) Add(key []byte, v Value) Map {
	if len(m) == 0 {
		m = append(m, 0, 0, 0, 0)
	}
	binary.BigEndian.PutUint32(m, binary.BigEndian.Uint32(m)+1)
	return v.Append(appendSized(m, 1, key))
}

// Check returns an error if the map or anything in it is malformed. The maps of decoded methods and headers have been checked.
func (m Map) Check() error { return Value{TypeMap, m}.check(1) }

// All iterates over the keys and values, which borrow from the map.
func (m Map) All() iter.Seq2[[]byte, Value] {
	return func(yield func([]byte, Value) bool) {
		_ = Value{TypeMap, m}.walk(yield) // decoding has checked the map
	}
}

// Lookup returns the first value with the key.
func (m Map) Lookup(key string) (Value, bool) {
	for k, v := range m.All() {
		if string(k) == key {
			return v, true
		}
	}
	return Value{Type: TypeVoid}, false
}

// Decode returns the entries, converted by [Value.Decode].
func (m Map) Decode() map[string]any {
	entries := map[string]any{}
	for key, v := range m.All() {
		entries[string(key)] = v.Decode()
	}
	return entries
}
