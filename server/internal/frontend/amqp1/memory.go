package amqp1

import (
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/policy"
)

// Estimates of what a connection takes from its virtual host's max-client-memory.
const (
	connBytes        = 36 << 10 // two goroutines, and buffers up to the size from which they are counted by themselves
	sessionBytes     = 4 << 10
	linkBytes        = 1 << 10
	transactionBytes = 1 << 10
	observerBytes    = 160 << 10 // what a browser has found ahead
	filterBytes      = 32 << 10  // the same for a consumer with a filter
	// decodedFactor is how many times its encoded size a decoded open or attach may take.
	decodedFactor = 8
	// countStep is the step in which buffers are counted.
	countStep = 8 << 10
)

// consumerMemory estimates what a consumer takes besides its link.
func consumerMemory(source *node.Source, arguments amqp.Table) (bytes int) {
	s := policy.ConsumerSelector(arguments)
	switch {
	case source.Browse:
		bytes = observerBytes
	case s != nil || source.Stream:
		bytes = filterBytes
	}
	return bytes + int(s.Size())
}

// recount counts the reader's buffers after it has handled its input. While the virtual host is short of memory, the reader keeps only
// the buffers that hold something.
func (c *conn) recount() {
	if c.readerMemory() == c.counted {
		return
	}
	if !c.Client.HasSpareMemory() && c.deferred == nil {
		c.in.Shrink()
		c.Client.FreeBatch()
	}
	c.Client.Recount(&c.counted, c.readerMemory())
}

func (c *conn) readerMemory() int { return (c.in.Size() + c.Client.BatchMemory()) &^ (countStep - 1) }
