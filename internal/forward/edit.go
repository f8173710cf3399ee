package forward

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// SetKeys sets the exchange and the routing key, each of at most 255 bytes. They may be parts of the present keys.
func (m *Message) SetKeys(exchange, key []byte) {
	keys := append(append(m.spare[:0], byte(len(exchange))), exchange...)
	m.spare = append(append(keys, byte(len(key))), key...)
	m.Keys = append(m.Keys[:0], m.spare...)
}

// TreatAsCopy is for a message that a link takes from an exchange. That is the copy of a publish, so the destination deduplicates it like
// one. A message that came to the exchange from a queue keeps its scope.
func (m *Message) TreatAsCopy() {
	if !m.Moved {
		m.Scope = amqp.Token{}
	}
}

// Lookup returns an entry of the headers table. The value is valid until the message is changed.
func (m *Message) Lookup(name string) (value amqp.Value, found bool) {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		return amqp.Value{}, false
	}
	table, _ := header.Headers()
	value, found, _ = table.Lookup(name)
	return value, found
}

// EditHeaders removes the named entries from the headers table, and then adds fields, as made by [amqp.AppendField]. To replace an
// entry, name it too. All other bytes stay as they are.
func (m *Message) EditHeaders(fields amqp.RawTable, without ...string) error {
	edited, ok := amqp.AppendWithFields(m.spare[:0], m.Header, fields, without...)
	if !ok {
		return errors.New("a message has a malformed headers table")
	}
	if len(fields) > 0 || len(edited) < len(m.Header) { // otherwise a message without a table would get an empty one
		m.Header, m.spare = edited, m.Header
	}
	return nil
}

// PrependTable puts a table at the front of the array in a header, as x-shovelled and x-received-from need. A header that is absent or
// no array is replaced.
func (m *Message) PrependTable(name string, entry amqp.RawTable) error {
	var room [512]byte
	field := append(amqp.AppendShortstr(room[:0], name), 'A', 0, 0, 0, 0)
	start := len(field)
	field = append(binary.BigEndian.AppendUint32(append(field, 'F'), uint32(len(entry))), entry...)
	if old, found := m.Lookup(name); found {
		if _, isArray := old.Array(); isArray {
			field = append(field, old.Data...)
		}
	}
	binary.BigEndian.PutUint32(field[start-4:], uint32(len(field)-start))
	return m.EditHeaders(field, name)
}

// SetProperty sets one property to a value that is already encoded.
func (m *Message) SetProperty(p amqp.Property, value []byte) error {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		return fmt.Errorf("a message's properties: %w", err)
	}
	m.Header, m.spare = header.AppendWithEncoded(m.spare[:0], p, value), m.Header
	return nil
}

// RemoveProperty removes one property, such as [amqp.PropertyUserID].
func (m *Message) RemoveProperty(p amqp.Property) error {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		return fmt.Errorf("a message's properties: %w", err)
	}
	if header.Has(p) {
		m.Header, m.spare = header.AppendWithout(m.spare[:0], p), m.Header
	}
	return nil
}
