package state

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// recordDecoder decodes topology records in a replay. Neighbours mostly have the same fields and differ in few, so it decodes only the
// fields whose bytes have changed. The zero value is ready for use.
type recordDecoder struct {
	table  amqp.Table
	fields []*decodedField // those of table, in the order of their record
	last   map[string]*decodedField
	// tables, if not nil, holds recent tables by their bytes. So 100,000 bindings share a few tables of arguments, in whatever order.
	tables map[string]any
}

type decodedField struct {
	key   string
	raw   amqp.Value
	value any
}

// decode is like [DecodeRecord]. The table is valid until the next call, and neither it nor its values may be modified.
func (d *recordDecoder) decode(payload []byte) (t amqp.Table, op string, err error) {
	if d.update(payload) {
		if op, ok := d.table["op"].(string); ok {
			return d.table, op, nil
		}
	}
	*d = recordDecoder{tables: d.tables}
	return DecodeRecord(payload) // for its error message
}

// update makes d.table that of a record, and reports whether the record is well formed.
func (d *recordDecoder) update(payload []byte) bool {
	if d.table == nil {
		d.table, d.last = amqp.Table{}, map[string]*decodedField{}
	}
	n, sameKeys := 0, true
	s := amqp.RawTable(payload).Scan()
	for ; s.Next(); n++ {
		if n == len(d.fields) || d.fields[n].key != string(s.Key()) {
			d.fields, sameKeys = append(d.fields[:n], d.field(s.Key())), false
		}
		f, raw := d.fields[n], s.Value()
		if raw.Type == f.raw.Type && bytes.Equal(raw.Data, f.raw.Data) {
			continue
		}
		value, err := d.value(raw)
		if err != nil {
			return false
		}
		f.value, f.raw = value, amqp.Value{Type: raw.Type, Data: append(f.raw.Data[:0], raw.Data...)}
		d.table[f.key] = value
	}
	if !sameKeys || n < len(d.fields) {
		d.fields = d.fields[:n]
		clear(d.table)
		for _, f := range d.fields {
			d.table[f.key] = f.value
		}
	}
	return s.Err() == nil
}

// field returns the field with a key, as it was last decoded.
func (d *recordDecoder) field(key []byte) *decodedField {
	f := d.last[string(key)]
	if f == nil {
		f = &decodedField{key: string(key)}
		d.last[f.key] = f
	}
	return f
}

// value decodes the value of a field.
func (d *recordDecoder) value(raw amqp.Value) (any, error) {
	const maxTables = 64
	if _, isTable := raw.Table(); !isTable || d.tables == nil {
		return raw.Decode()
	}
	if shared, ok := d.tables[string(raw.Data)]; ok {
		return shared, nil
	}
	value, err := raw.Decode()
	if err != nil {
		return nil, err
	}
	if len(d.tables) == maxTables {
		clear(d.tables)
	}
	d.tables[string(raw.Data)] = value
	return value, nil
}
