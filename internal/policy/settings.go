package policy

import (
	"math"
	"time"
)

// Type is the type of a queue; the zero value is Classic.
type Type uint8

// The types of queues.
const (
	Classic Type = iota
	Quorum
	Stream
)

// String returns the value of x-queue-type.
func (t Type) String() string {
	switch t {
	case Quorum:
		return "quorum"
	case Stream:
		return "stream"
	}
	return "classic"
}

// module returns the type's name in RabbitMQ's error texts.
func (t Type) module() string { return "rabbit_" + t.String() + "_queue" }

// ParseType parses a value of x-queue-type or default_queue_type. Like RabbitMQ, it also accepts module names, and treats the placeholder
// that some versions write for a missing type as classic.
func ParseType(name string) (Type, bool) {
	for _, t := range []Type{Classic, Quorum, Stream} {
		if name == t.String() || name == t.module() {
			return t, true
		}
	}
	return Classic, name == "" || name == "undefined"
}

// Overflow selects how a full queue handles a new message (chapter LEN). The zero value is DropHead.
type Overflow uint8

// The kinds of overflow.
const (
	DropHead Overflow = iota
	RejectPublish
	RejectPublishDLX
	DropLowestPriority
)

// String returns the value of x-overflow.
func (o Overflow) String() string {
	switch o {
	case RejectPublish:
		return "reject-publish"
	case RejectPublishDLX:
		return "reject-publish-dlx"
	case DropLowestPriority:
		return "drop-lowest-priority"
	}
	return "drop-head"
}

// DeadLetterStrategy is the delivery guarantee for dead letters. The zero value is AtMostOnce.
type DeadLetterStrategy uint8

// The strategies.
const (
	AtMostOnce DeadLetterStrategy = iota
	AtLeastOnce
)

// String returns the value of x-dead-letter-strategy.
func (s DeadLetterStrategy) String() string {
	if s == AtLeastOnce {
		return "at-least-once"
	}
	return "at-most-once"
}

// DelayedRetry says which returned messages wait before they are ready again.
type DelayedRetry uint8

// The kinds of returns that are delayed.
const (
	RetryDisabled DelayedRetry = iota
	RetryAll
	RetryFailed
	RetryReturned
)

// String returns the value of x-delayed-retry-type.
func (r DelayedRetry) String() string {
	switch r {
	case RetryAll:
		return "all"
	case RetryFailed:
		return "failed"
	case RetryReturned:
		return "returned"
	}
	return "disabled"
}

// Optional is a setting that may be unset. Value is the default if OK is false.
type Optional[T any] struct {
	Value T
	OK    bool
}

func some[T any](value T) Optional[T] { return Optional[T]{Value: value, OK: true} }

const (
	// NoLimit disables a limit.
	NoLimit = -1
	// DefaultDeliveryLimit is how often a quorum queue redelivers a message by default, before it dead-letters or parks it.
	DefaultDeliveryLimit = 20
	// maxNamePrefix is the maximum length of x-name-prefix in bytes (QUEUE-03).
	maxNamePrefix = 64
	// maxShortstr is the maximum length of an AMQP name or key in bytes.
	maxShortstr = 255
	// maxExpiry is the longest time to live, in milliseconds: ten years.
	maxExpiry = 315360000000
	// maxMilliseconds is how many milliseconds a Duration can hold.
	maxMilliseconds = math.MaxInt64 / int64(time.Millisecond)
)

// Settings are a queue's settings, either from its arguments alone (ParseQueue) or merged with policies (Set.EffectiveQueue). They can be
// compared with ==. Start from Defaults, because the zero value has limits of 0.
type Settings struct {
	Type Type

	MessageTTL Optional[time.Duration]
	// Expires is how long the queue lives unused (TTL-06).
	Expires Optional[time.Duration]

	// HistoryTime is how long the log keeps the queue's messages, counted from their arrival. Only a policy sets it.
	HistoryTime Optional[time.Duration]

	// MaxLength and MaxLengthBytes limit the number of ready messages and the bytes of their bodies. Either may be NoLimit.
	MaxLength, MaxLengthBytes int64
	Overflow                  Optional[Overflow]

	DeadLetterExchange   Optional[string] // the empty name is the default exchange
	DeadLetterRoutingKey Optional[string]
	// DeadLetterOnDelete: the queue's messages are dead-lettered when it is deleted.
	DeadLetterOnDelete bool
	// FilePieces is the value of [ArgFilePieces], or 0.
	FilePieces int64
	// DeadLetterStrategy applies to quorum queues.
	DeadLetterStrategy Optional[DeadLetterStrategy]

	// MaxPriority is the highest priority of a classic queue, 0 if it has no priorities.
	MaxPriority uint8
	// MinPriority is the priority that lower ones count as.
	MinPriority          uint8
	SingleActiveConsumer bool
	// DeliverAfterSync: a message is delivered only when the log is synced up to it. It is a Millrace extension.
	DeliverAfterSync bool
	// DeliveryLimit is how many deliveries may fail (QQ-03), or NoLimit. OK is true if it was set explicitly.
	DeliveryLimit Optional[int64]
	// JMSDestination reports that a policy can give the queue a delivery limit even if it is classic.
	JMSDestination bool
	// ConsumerTimeout is how long a consumer may take to acknowledge; 0 means no limit.
	ConsumerTimeout Optional[time.Duration]

	// DelayedRetry and its bounds are for messages that are requeued.
	DelayedRetry                     Optional[DelayedRetry]
	DelayedRetryMin, DelayedRetryMax Optional[time.Duration]

	// RetryDelays is for messages that are rejected. [ParseDelays] accepts it.
	RetryDelays Optional[string]

	MessageGroups Optional[bool]
	// GroupHeader names the header that has a message's group, if that is not the usual one.
	GroupHeader Optional[string]
	// LastValueKey names a header. It has no effect with MessageGroups.
	LastValueKey Optional[string]

	// MaxAge, MaxSegmentBytes and FilterBytes apply to streams.
	MaxAge          Optional[time.Duration]
	MaxSegmentBytes Optional[int64]
	FilterBytes     Optional[int64]
	// LocalBytes is how much of a stream stays on the disks. Only a policy sets it.
	LocalBytes Optional[int64]

	Deduplication Deduplication

	// NamePrefix replaces amq.gen- in a generated name (QUEUE-03).
	NamePrefix Optional[string]
}

// Defaults returns the settings of a queue without arguments or policies.
func Defaults(t Type) Settings {
	s := Settings{Type: t, MaxLength: NoLimit, MaxLengthBytes: NoLimit}
	s.DeliveryLimit.Value = NoLimit
	if t == Quorum {
		s.DeliveryLimit.Value = DefaultDeliveryLimit
	}
	return s
}

// ExchangeSettings are the settings of an exchange.
type ExchangeSettings struct {
	// AlternateExchange is the name of the exchange that receives unroutable messages. It need not exist.
	AlternateExchange Optional[string]
	// DelayedMessage makes the exchange hold back messages with a header x-delay, whatever its type.
	DelayedMessage bool
}

// milliseconds returns n milliseconds, or the longest Duration if that is shorter.
func milliseconds(n int64) time.Duration {
	return time.Duration(min(n, maxMilliseconds)) * time.Millisecond
}
