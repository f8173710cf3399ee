package state

import (
	"bytes"

	"github.com/millrace-mq/millrace/server/amqp"
)

// recordDecoder decodes the topology records of a recovery. Most fields are as in the record before, and are then not decoded again but
// shared: the arguments of 100,000 like bindings are one table. The zero value is ready.
type recordDecoder struct {
	table amqp.Table
	last  map[string]*decodedField
}

type decodedField struct {
	key   string
	raw   amqp.Value
	value any
}

// decode is [DecodeRecord]. The table holds until the next call; its values must not be changed.
func (d *recordDecoder) decode(payload []byte) (t amqp.Table, op string, err error) {
	if clear(d.table); d.table == nil {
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
				return DecodeRecord(payload) // which names the fault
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
