package message

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// The headers that streams know (chapter 22).
const (
	headerStreamOffset = "x-stream-offset"
	headerFilterValue  = "x-stream-filter-value"
)

// The headers of copies that consumers get who leave a queue as it is.
const (
	headerRecord   = "x-record"
	headerReplayed = "x-replayed"
)

// WithOffset makes a copy of a stored content header that tells the message's offset in its stream. It is made in buffer, which is
// returned for the next. A header that cannot be read goes out as it came (WIRE-14).
func WithOffset(buffer, stored []byte, offset uint64) (header, grown []byte) {
	field := amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerStreamOffset, int64(offset))
	return withFields(buffer, stored, field, headerStreamOffset) // instead of one that another broker's stream gave it
}

// WithRecord is WithOffset for a copy: it tells the number of the message's record, and whether it was there before the consumer.
func WithRecord(buffer, stored []byte, record segment.LSN, replayed bool) (header, grown []byte) {
	fields := amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerRecord, int64(record))
	if replayed {
		fields = amqp.AppendFlagField(fields, headerReplayed, true)
	}
	return withFields(buffer, stored, fields, headerRecord, headerReplayed)
}

// fieldsSize is room for the fields of either, which then stay on the stack.
const fieldsSize = 32

// withFields makes a copy of a content header with more fields in its table, and without some.
func withFields(buffer, stored []byte, fields amqp.RawTable, without ...string) (header, grown []byte) {
	if grown, ok := amqp.AppendWithFields(buffer[:0], stored, fields, without...); ok {
		return grown, grown
	}
	return stored, buffer
}

// FilterValue returns the value by which consumers of streams choose messages; ok is false if the message has none (STR-07).
func FilterValue(h *amqp.Header) (value string, ok bool) {
	raw, _ := h.Headers()
	found, _, err := raw.Lookup(headerFilterValue)
	if err != nil {
		return "", false
	}
	text, ok := found.Longstr()
	return string(text), ok
}
