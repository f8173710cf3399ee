package state

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// recordDecoder decodes topology records in a replay. A field with the same bytes as last time reuses the decoded value, so 100,000 similar
// bindings share one table of arguments. The zero value is ready for use.
type recordDecoder struct {
	table amqp.Table
	last  map[string]*decodedField
}

type decodedField struct {
	key   string
	raw   amqp.Value
	value any
}

// decode is like [DecodeRecord]. The table is valid until the next call, and its values must not be modified.
func (d *recordDecoder) decode(payload []byte) (t amqp.Table, op string, err error) {
	clear(d.table)
	if d.table == nil {
		d.table, d.last = amqp.Table{}, map[string]*decodedField{}
	}
	s := amqp.RawTable(payload).Scan()
	for s.Next() {
		last, raw := d.last[string(s.Key())], s.Value()
		if last == nil {
			last = &decodedField{key: string(s.Key())}
			d.last[last.key] = last
		}
		if raw.Type != last.raw.Type || !bytes.Equal(raw.Data, last.raw.Data) {
			value, err := raw.Decode()
			if err != nil {
				return DecodeRecord(payload) // for its error message
			}
			last.value, last.raw = value, amqp.Value{Type: raw.Type, Data: append(last.raw.Data[:0], raw.Data...)}
		}
		d.table[last.key] = last.value
	}
	if op, ok := d.table["op"].(string); ok && s.Err() == nil {
		return d.table, op, nil
	}
	return DecodeRecord(payload)
}
