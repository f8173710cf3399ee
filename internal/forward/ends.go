package forward

import (
	"context"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Message is a message in the form of AMQP 0-9-1. The engine reuses messages and their slices: append to m.Body[:0] and so on, and never
// store a slice that something else uses.
type Message struct {
	Keys        amqp.Keys // exchange and routing key
	Header      []byte    // payload of the content header's frame
	Body        []byte
	Redelivered bool
	Consumer    []byte      // tag of the consumer that got it
	Tag         uint64      // what its source calls it in Ack
	Ticket      amqp.Ticket // for a destination with the transfer extension
	Native      []byte      // the message as another protocol encodes it, if both ends speak that
	Origin      amqp.Origin // zero unless the source is a Millrace that tells it
	Stamp       amqp.Stamp  // for a Millrace as the destination; it needs a Ticket
	Dropped     bool        // set by a hook: it is acknowledged in its turn, and never sent
	Refusal     error       // set by a source, a hook or the engine: the message goes to Options.SetAside instead of the destination
	SourceKeys  amqp.Keys   // for a hook that changes Keys, and wants the old ones in Options.SetAside

	// Due says that a queue of Millrace has delivered the message, so it has finished waiting. Streams and RabbitMQ ignore schedules.
	Due bool
	// Offset is the message's in its stream, if HasOffset is set. A source of AMQP 0-9-1 leaves it in the header x-stream-offset instead.
	Offset    int64
	HasOffset bool
	// Moved is [amqp.Origin.Moved], from a source of either protocol.
	Moved bool
	// Scope, unless it is zero, limits deduplication at the destination: see [amqp.StampScope]. A source sets it to the message's origin,
	// so that only a repeat of this very message is a duplicate.
	Scope amqp.Token
	// Stored is the message in a log of this process, if its source knows that. Once it is erased there, the engine drops it.
	Stored erasure.Stored

	alone bool   // all earlier sends had their outcomes when it was sent
	spare []byte // in which the next header is built
}

// Source is where messages come from. One goroutine calls Receive while another calls Ack.
type Source interface {
	// Receive waits for the next message and fills in m, whose slices are empty. It fails once Close is called. It returns
	// [ErrDone] if no more will come.
	Receive(m *Message) error
	// Ack acknowledges the message with this tag and all that were received before it.
	Ack(tag uint64) error
	// Close gives back what is not acknowledged, once the broker has handled all acknowledgements. It is called once, perhaps during
	// Receive or Ack. It must return when the context of [OpenSource] ends.
	Close()
}

// Destination is one connection to where messages go. One goroutine calls Send and Flush.
type Destination interface {
	// Send publishes a message, or buffers it. Sends are numbered from 1. It neither keeps nor changes m. See [Unsendable].
	Send(m *Message) error
	// Flush writes what Send has buffered.
	Flush() error
	// Close ends the connection. It is called once, perhaps during Send or Flush, which then fail. No feedback follows its return.
	Close()
}

// Feedback is how a destination answers, from any goroutine. Its methods do not block.
type Feedback interface {
	// Settle gives the outcome of the sends numbered first to last, except for those that have one already. A nil refusal means that
	// the broker has taken responsibility for them. Others are sent again, unless they are [Unacceptable].
	Settle(first, last uint64, refusal error)
	// Blocked reports why the broker takes no messages for now, or "" when it goes on.
	Blocked(reason string)
	// Fail reports that the connection is lost.
	Fail(err error)
}

// OpenSource connects and starts to consume. The connection must end with ctx.
type OpenSource func(ctx context.Context) (Source, error)

// OpenDestination connects. The connection must end with ctx.
type OpenDestination func(ctx context.Context, feedback Feedback) (Destination, error)
