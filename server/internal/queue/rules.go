package queue

import "slices"

// Rules are what a queue does with its messages by itself. They come from its arguments and from
// policies, and may change while the queue lives. The zero value is not useful: begin with NoRules.
type Rules struct {
	// TTL is how long a message may wait, in milliseconds; negative is for ever (TTL-01).
	TTL int64
	// Expires is how long the queue may be unused, in milliseconds; 0 is for ever (TTL-06).
	Expires int64
	// MaxLength and MaxBytes limit the ready messages and their bodies' bytes; negative is no limit (LEN-01).
	MaxLength, MaxBytes int64
	// Rejects: a full queue takes no message more, instead of giving up its oldest (LEN-03).
	Rejects bool
	// DropsLowest: what a queue gives up beyond its limits is of the lowest priority, not the highest.
	DropsLowest bool
	// LettersRejected: what a full queue does not take is a dead letter of it (LEN-04).
	LettersRejected bool
	// DeadLetters: messages that die are wanted elsewhere, at an exchange, with their own routing keys unless
	// DeadLetterKeySet. Without it they are just dropped (DLX-02).
	DeadLetters                       bool
	DeadLetterExchange, DeadLetterKey string
	DeadLetterKeySet                  bool
	// LettersSurely: a dead letter that nobody takes stays until somebody does (DLX-11).
	LettersAtLeastOnce bool
	// LettersOnDelete: the messages are dead-lettered before the queue is deleted. See [Evacuation].
	LettersOnDelete bool
	// DeliveryLimit is how often a delivery may fail; negative is without end (QQ-03).
	DeliveryLimit int64
	// MaxPriority is the highest priority that messages can have, 0 if they have none (PRIO-01).
	MaxPriority uint8
	// MinPriority is the priority that lower ones count as.
	MinPriority uint8
	// CountsReturns: each return of a message is counted (QQ-02).
	CountsReturns bool
	// EveryReturnFails: whoever gives a message back has failed, not only who says so (QQ-04).
	EveryReturnFails bool
	// SingleActive: one consumer at a time gets all messages (SAC-01).
	SingleActive bool
	// AfterSync: a message is handed out only when the log is synced up to it.
	AfterSync bool
	// SyncHoldsExpiry: a message does not expire while a consumer that could take it waits for its sync. A TTL of 0 then works as it does
	// without AfterSync (TTL-04).
	SyncHoldsExpiry bool
	// AckTimeout is how long a delivery may be unsettled, in milliseconds; 0 is for ever (CONS-12).
	AckTimeout int64
	// RetryFailed and RetryReturned: messages that come back after a failure, or else, wait before they are
	// ready again: RetryMin times how often they came back, at most RetryMax if that is not 0; in milliseconds
	// (QQ-07). RetryMin is at most ten years.
	RetryFailed, RetryReturned bool
	RetryMin, RetryMax         int64
	// RetryDelays are the waits of a message that is rejected again and again. After the last it dies, or without DeadLetters is parked.
	RetryDelays Delays
	// KeyHeader names the header by which messages form groups if Groups is set, and otherwise replace each other. It may be empty.
	KeyHeader string
	Groups    bool
	// MaxAge is how long a stream keeps its messages, in milliseconds, 0 for ever, and SegmentBytes how many bytes of them go together.
	MaxAge, SegmentBytes int64
	Deduplication        Deduplication
	// Holds says what an exchange's own queue keeps messages for; nobody consumes from such a queue.
	Holds HoldingPurpose
}

// HoldingPurpose is what a queue is for.
type HoldingPurpose uint8

// The purposes of a queue.
const (
	ForConsumers   HoldingPurpose = iota
	ForLater                      // messages are held until their delay is over, and go on then
	ForHistory                    // the last messages are remembered
	ForClientState                // what front ends have the virtual host keep for their clients
	ForKeys                       // the keys by which duplicates are recognized
	ForBranches                   // the records of prepared transactions
)

// HasMessages reports whether queues of this purpose hold messages, rather than the broker's own records.
func (k HoldingPurpose) HasMessages() bool { return k < ForClientState }

// NoRules is a queue that keeps every message until somebody takes it.
var NoRules = Rules{TTL: -1, MaxLength: -1, MaxBytes: -1, DeliveryLimit: -1}

// share returns rules for a queue to keep. Where there are very many queues, most have the rules of the one before.
func (a *Agenda) share(r Rules) *Rules {
	if a.rules == nil || *a.rules != r {
		a.rules = new(r)
	}
	return a.rules
}

func (r *Rules) limited() bool { return !r.Rejects && (r.MaxLength >= 0 || r.MaxBytes >= 0) }

var purposeNames = [...]string{"consumers", "delayed", "history", "client-state", "deduplication", "prepared transactions"}

// String returns the purpose as the log names it; ParsePurpose reads it.
func (k HoldingPurpose) String() string { return purposeNames[k] }

// ParsePurpose reads the purpose of an exchange's own queue; false for any other text.
func ParsePurpose(text string) (HoldingPurpose, bool) {
	i := slices.Index(purposeNames[:], text)
	return HoldingPurpose(max(i, 0)), i > 0
}

// Cause is why a message died (DLX-01).
type Cause uint8

// The causes of death.
const (
	CauseRejected Cause = iota
	CauseExpired
	CauseMaxLength
	CauseDeliveryLimit
	CauseDue     // no death at all: the delay of a message is over
	CauseDeleted // its queue is being deleted; the log never marks a message with this cause
)

// String returns the cause as x-death names it.
func (c Cause) String() string {
	return [...]string{"rejected", "expired", "maxlen", "delivery_limit", "due", "deleted"}[c]
}
