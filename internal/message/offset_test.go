package message_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

var storedHeader = amqp.AppendHeader(nil, 100, &amqp.Properties{DeliveryMode: amqp.Persistent})

func TestHeadersOfCopiesAllocateNothing(t *testing.T) {
	var buffer []byte
	if n := testing.AllocsPerRun(10, func() {
		_, buffer = message.WithRecord(buffer, storedHeader, 7, true)
		_, buffer = message.WithOffset(buffer, storedHeader, 7)
	}); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkWithRecord(b *testing.B) {
	var buffer []byte
	for b.Loop() {
		_, buffer = message.WithRecord(buffer, storedHeader, 7, true)
	}
}
