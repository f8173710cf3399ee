package amqp

// These additions to the transfer extension tell a broker what has already happened to a message. docs/spec/transfer.md describes them.
const (
	// BridgeProperty is true in the server's properties if it has them. In AMQP 1.0 it names a link capability and a delivery annotation.
	BridgeProperty = "millrace_bridge"
	// IdentityProperty is a string in the server's properties that differs between brokers, even if they have the same cluster name.
	IdentityProperty = "millrace_identity"
	// MovedArgument is an argument of basic.consume, beside [OriginArgument]. It asks for [Origin.Moved].
	MovedArgument = "x-transfer-moved"
	// MaxTransferHeader is the size of the largest content header that such a broker takes from a client with [TransferProperty],
	// whatever the frame size.
	MaxTransferHeader = 8 << 20
)

// The flags that may be added to a ticket.
const (
	// TicketDue says that the message has finished waiting, whatever its headers say.
	TicketDue Ticket = 1 << (8 + iota)
	// TicketScheduled has the message scheduled like a new one, so a delay counts too.
	TicketScheduled
	// TicketUnchecked turns off deduplication by id and header.
	TicketUnchecked
)

// Kind returns the ticket without its flags.
func (t Ticket) Kind() Ticket { return t &^ (TicketDue | TicketScheduled | TicketUnchecked) }

// StampScope has only a name. By id or header, the message can be a duplicate only of one that came with the same name.
const StampScope StampKind = 3
