package segment

// LSN is a record number: dense and increasing within one log shard, never reused once synced.
// Zero means none; the first record of a log is 1.
type LSN uint64

// QueueID names a queue in records. Ids are never reused; zero means none.
type QueueID uint64

// Range is the records From to To, both included.
type Range struct{ From, To LSN }

// Kind says what a record's payload is.
type Kind uint8

// The kinds of records. Older versions must refuse a log with a new kind that changes state (see docs/spec/format.md).
const (
	KindPublish          Kind = 1
	KindSettle           Kind = 2
	KindHorizon          Kind = 3
	KindTopology         Kind = 4
	KindTopologySnapshot Kind = 5
	KindRouteSet         Kind = 6
	KindConsumer         Kind = 7
	KindStart            Kind = 8
	KindRestore          Kind = 9
	KindMembers          Kind = 10
	KindPublishers       Kind = 11
	KindErasure          Kind = 12
	KindErased           Kind = 13
)

// String returns the kind's name as the tools print it.
func (k Kind) String() string {
	switch k {
	case KindPublish:
		return "publish"
	case KindSettle:
		return "settle"
	case KindHorizon:
		return "horizon"
	case KindTopology:
		return "topology"
	case KindTopologySnapshot:
		return "catalogue"
	case KindRouteSet:
		return "route-set"
	case KindConsumer:
		return "consumer"
	case KindStart:
		return "start"
	case KindRestore:
		return "restore"
	case KindMembers:
		return "members"
	case KindPublishers:
		return "publishers"
	case KindErasure:
		return "erasure"
	case KindErased:
		return "erased"
	}
	return "unknown"
}

// Flags are a record's bits.
type Flags uint8

const (
	// FlagTransient marks a record that needs no sync and is dropped at recovery.
	FlagTransient Flags = 1
	// FlagDeadLettered marks a message that the broker published again after it had died in a queue: its
	// x-death header is the broker's own.
	FlagDeadLettered Flags = 2
	// FlagBlindCopies marks a message whose headers name further routing keys that consumers must not see.
	FlagBlindCopies Flags = 4
	// FlagConsumer marks a settle that names the consumer that had the entries.
	FlagConsumer Flags = 8
	// FlagMoved marks a publish made by a move or a replay. Its CC and BCC headers were not followed, and with the default exchange its
	// routing key need not name its queue. In a settle the same bit is FlagConsumer.
	FlagMoved Flags = 8
	// FlagSuccessor marks a settle that names the publish that its entry went on as.
	FlagSuccessor Flags = 16
	// FlagAMQP1 marks a publish that came by AMQP 1.0: the broker wrote its x-amqp-1.0 headers. In a settle the same bit is FlagSuccessor.
	FlagAMQP1 Flags = 16
	// FlagNative marks a message with a header that holds what it says in its own protocol. Clients of AMQP 0-9-1 must not see it.
	FlagNative Flags = 32
	// FlagUnroutable marks a message that no binding matched.
	FlagUnroutable Flags = 64
	// FlagMark marks a settle that has a value for [Settle.Mark].
	FlagMark Flags = 128
	// FlagForwarded marks a publish that an exchange had held or remembered. It has the keys of its original, but its routing began at
	// the exchange of its [Link]. In a settle the same bit is FlagMark.
	FlagForwarded Flags = 128
)

// SettleReason says what happened to entries of a queue: most often they left it.
type SettleReason uint8

// The reasons of a settle record.
const (
	SettleAck      SettleReason = 1
	SettleNoAck    SettleReason = 2
	SettleReject   SettleReason = 3
	SettleExpire   SettleReason = 4
	SettlePurge    SettleReason = 5
	SettleDrop     SettleReason = 6
	SettleTransfer SettleReason = 7
	// SettleReturn: the entries came back from a consumer and are still in the queue.
	SettleReturn SettleReason = 8
	// SettleDead: the entries are never delivered again, but stay in the queue until they are dead-lettered.
	SettleDead SettleReason = 9
	// SettleWait: the entries stay in the queue, and are not delivered for as long as [Settle.Wait] says.
	SettleWait SettleReason = 10
	// SettleReplace: a newer message with the same last-value key has replaced the entries.
	SettleReplace SettleReason = 11
	// SettleCancel: an operator has dropped entries that were waiting, or ready ones if the settle has a mark.
	SettleCancel SettleReason = 12
	// SettleSeek: an operator has moved the queue past the entries, or has undone a seek that brought them back.
	SettleSeek SettleReason = 13
	// SettleErase: an operator has erased the entries' messages. Nothing brings them back.
	SettleErase SettleReason = 14
)

// Removes reports whether the entries have left their queue.
func (r SettleReason) Removes() bool { return r != SettleReturn && r != SettleDead && r != SettleWait }

// String returns the reason's name as the tools print it.
func (r SettleReason) String() string {
	switch r {
	case SettleAck:
		return "ack"
	case SettleNoAck:
		return "no-ack"
	case SettleReject:
		return "reject"
	case SettleExpire:
		return "expire"
	case SettlePurge:
		return "purge"
	case SettleDrop:
		return "drop"
	case SettleTransfer:
		return "transfer"
	case SettleReturn:
		return "return"
	case SettleDead:
		return "dead"
	case SettleWait:
		return "wait"
	case SettleReplace:
		return "replace"
	case SettleCancel:
		return "cancel"
	case SettleSeek:
		return "seek"
	case SettleErase:
		return "erase"
	}
	return "unknown"
}
