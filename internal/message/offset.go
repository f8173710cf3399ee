package message

import (
	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// The headers of streams (chapter 22).
const (
	headerStreamOffset = "x-stream-offset"
	headerFilterValue  = "x-stream-filter-value"
)

// The headers that are added for consumers that replay or browse a queue.
const (
	headerRecord   = "x-record"
	headerReplayed = "x-replayed"
)

// WithOffset returns a copy of a stored content header with the message's stream offset. It builds the copy in buffer, and returns that for
// reuse. A header that cannot be decoded is returned unchanged (WIRE-14).
func WithOffset(buffer, stored []byte, offset uint64) (header, grown []byte) {
	field := amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerStreamOffset, int64(offset))
	return withFields(buffer, stored, field, headerStreamOffset) // replaces an offset from another broker's stream
}

// WithRecord is like WithOffset for a replay or a browse. It adds the message's position in the log, and whether the message predates the consumer.
func WithRecord(buffer, stored []byte, position uint64, replayed bool) (header, grown []byte) {
	fields := amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerRecord, int64(position))
	if replayed {
		fields = amqp.AppendFlagField(fields, headerReplayed, true)
	}
	return withFields(buffer, stored, fields, headerRecord, headerReplayed)
}

// fieldsSize fits the fields that WithOffset or WithRecord adds, so that they stay on the stack.
const fieldsSize = 32

// withFields returns a copy of a content header with the given fields added and the named ones removed.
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

// BundleMayPass reports whether a message of a bundle may have a wanted [FilterValue], or none if unfiltered is set. It decodes no message.
// A value that was sent beside a message is in the bundle's description. Without one, a value inside the message counts.
func BundleMayPass(record segment.Record, wanted []string, unfiltered bool) bool {
	b, err := bundle.Of(record)
	return err != nil || b.HasAny(wanted, unfiltered) || b.UnfilteredMayContain([]byte(headerFilterValue))
}
