package state

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// KeyOf returns a stored message's key for a queue with the given key header.
func KeyOf(record segment.Record, header string) queue.Key {
	var digits [20]byte
	return keyOf(message.KeyValue(digits[:0], record, header))
}

// KeyIn is KeyOf for a message that has no record yet.
func KeyIn(h *amqp.Header, header string) queue.Key {
	var digits [20]byte
	return keyOf(message.KeyValueIn(digits[:0], h, header))
}

func keyOf(value []byte, ok bool) queue.Key {
	if ok {
		return queue.MakeKey(value)
	}
	return queue.NoKey
}
