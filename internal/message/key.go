package message

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// HeaderGroupID is the header that names a message's group.
const HeaderGroupID = "x-group-id"

// KeyValue returns the value of a header of a stored message, for comparing it with others. An integer of any width equals its decimal
// text, which is appended to scratch. ok is false if the header is missing or empty, or the message cannot be decoded.
func KeyValue(scratch []byte, record segment.Record, name string) (value []byte, ok bool) {
	p, err := record.Publish()
	if err != nil {
		return nil, false
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return nil, false
	}
	return KeyValueIn(scratch, &header, name)
}

// KeyValueIn is KeyValue for a parsed header.
func KeyValueIn(scratch []byte, header *amqp.Header, name string) (value []byte, ok bool) {
	table, _ := header.Headers()
	found, _, _ := table.Lookup(name)
	if n, isInteger := found.Int(); isInteger {
		return strconv.AppendInt(scratch, n, 10), true
	}
	return found.Data, len(found.Data) > 0
}
