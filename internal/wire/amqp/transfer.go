package amqp

// The transfer extension lets Millrace's tools move messages between brokers without changing them. AMQP itself cannot publish to one
// queue under another routing key, nor take a message without counting a delivery. docs/spec/transfer.md describes the extension.
const (
	// TransferProperty is true in the server's properties if it has the extension, and in the client's if it uses tickets.
	TransferProperty = "millrace_transfer"
	// TransferArgument is an argument of basic.consume, and of a passive queue.declare.
	TransferArgument = "x-transfer"
	// TransferToArgument is an argument of basic.consume. It names the destination of an operator's move, for the audit trail.
	TransferToArgument = "x-transfer-to"
	// TransferSourceArgument is an argument of a passive queue.declare.
	TransferSourceArgument = "x-transfer-source"
	// TransferUnackedArgument is an argument of a passive queue.declare. It asks whether the queue has unacked messages.
	TransferUnackedArgument = "x-transfer-unacked"
	// TransferKnownArgument is an argument of a passive queue.declare. It lists queues, and asks whether any others have messages.
	TransferKnownArgument = "x-transfer-known"
	// SpareProperty is true in the properties of a client whose publishes must not make a queue drop its oldest messages.
	SpareProperty = "millrace_spare"
	// TransferEndArgument is an argument of a passive queue.declare.
	TransferEndArgument = "x-transfer-end"
)

// Ticket is the reserved first field of basic.publish. Brokers ignore it, unless both sides have [TransferProperty].
type Ticket uint16

// The tickets of moved messages, whose CC and BCC headers are not followed.
const (
	TicketToQueue    Ticket = 1 // the exchange field names a queue
	TicketToExchange Ticket = 2
)

// TicketFederated is [TicketToExchange] for a message that is new to the broker, so its CC and BCC headers are followed, and
// queues and exchanges deduplicate it.
const TicketFederated Ticket = 3

// TicketShovelled is [TicketToExchange] for a message that queues and exchanges deduplicate. The broker must have [OnceProperty].
const TicketShovelled Ticket = 4
