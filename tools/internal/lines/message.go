package lines

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// maxLine bounds the input for one message, in bytes. It is a variable for tests.
var maxLine = 256 << 20

func errTooLong() error {
	return fmt.Errorf("it is longer than %d MiB; use 'millrace log export' for such a message", maxLine>>20)
}

// persistent are the properties of a message whose line has none.
var persistent = amqp.Properties{DeliveryMode: amqp.Persistent}

// Message is a message, and what else its line says. It is valid until the reader's next call.
type Message struct {
	archive.Message
	Line  int    // on which it begins, from 1
	Group uint64 // whose log has the record
	// Originals are the records of which it is a copy, the nearest first.
	Originals []segment.LSN
	// Held says that it comes from the contents of a queue, which is the only one in Queues.
	Held         bool
	HasKey       bool // the line has a routing key, even an empty one
	Rerouted     bool // its exchange or routing key has been edited
	VHostDeleted bool
}

// Reader reads messages.
type Reader interface {
	// Next returns io.EOF after the last message. No call may follow an error.
	Next() (*Message, error)
}

// At adds the number of a line to an error.
func At(line int, err error) error { return fmt.Errorf("line %d: %w", line, err) }
