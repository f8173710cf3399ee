package state

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// KeyOf returns a stored message's key for a queue with the given key header.
func KeyOf(record segment.Record, header string) queue.Key {
	var digits [20]byte
	if value, ok := message.KeyValue(digits[:0], record, header); ok {
		return queue.MakeKey(value)
	}
	return queue.NoKey
}
