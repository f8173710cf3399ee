package queue

import "slices"

// Rules are a queue's settings, from its arguments and policies. They may change at any time. Start from NoRules, not the zero value.
type Rules struct {
	// TTL is how long a message may wait, in milliseconds; negative is for ever (TTL-01).
	TTL int64
	// Expires is how long the queue may be unused, in milliseconds; 0 is for ever (TTL-06).
	Expires int64
	// HistoryTime is how long the log keeps the messages that have arrived, in ms. The store enforces it.
	HistoryTime int64
	// MaxLength and MaxBytes limit the ready messages and their bodies' bytes; negative is no limit (LEN-01).
	MaxLength, MaxBytes int64
	// Rejects: a full queue rejects new messages instead of dropping its oldest (LEN-03).
	Rejects bool
	// DropsLowest: a full queue drops messages of the lowest priority instead of the highest.
	DropsLowest bool
	// LettersRejected: messages that a full queue rejects are dead-lettered (LEN-04).
	LettersRejected bool
	// DeadLetters: dead messages go to DeadLetterExchange instead of being dropped (DLX-02). They keep their routing keys unless
	// DeadLetterKeySet is true.
	DeadLetters                       bool
	DeadLetterExchange, DeadLetterKey string
	DeadLetterKeySet                  bool
	// LettersAtLeastOnce: a dead message stays until a queue accepts its dead letter (DLX-11).
	LettersAtLeastOnce bool
	// LettersOnDelete: the messages are dead-lettered before the queue is deleted. See [Evacuation].
	LettersOnDelete bool
	// DeliveryLimit is how often a delivery may fail; negative is no limit (QQ-03).
	DeliveryLimit int64
	// DefaultLimit reports that DeliveryLimit is the default. A message that exceeds it is parked unless a queue takes its dead letter.
	DefaultLimit bool
	// BacksOff: deliveries slow down while a message keeps coming back. See back_off.go. Only tests turn it off, to compare the order.
	BacksOff bool
	// MaxPriority is the highest priority that messages can have, 0 if they have none (PRIO-01).
	MaxPriority uint8
	// MinPriority is the priority that lower ones count as.
	MinPriority uint8
	// CountsReturns: each return of a message is counted (QQ-02).
	CountsReturns bool
	// EveryReturnFails: every requeue counts as a failure, even if the client reports none (QQ-04).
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
	// RetryFailed and RetryReturned delay messages that are requeued with and without a failure (QQ-07). The delay in ms is RetryMin times the
	// number of failures, but at least RetryMin and at most RetryMax. RetryMin is at most ten years.
	RetryFailed, RetryReturned bool
	RetryMin, RetryMax         int64
	// RetryDelays are the waits of a message that is rejected again and again. After the last it dies, or without DeadLetters is parked.
	RetryDelays Delays
	// KeyHeader names the header by which messages form groups if Groups is set, and otherwise replace each other. It may be empty.
	KeyHeader string
	Groups    bool
	// MaxAge is a stream's retention time in ms, or 0 for no limit. Retention removes SegmentBytes at a time.
	MaxAge, SegmentBytes int64
	// LocalBytes is how much of a stream stays on the disks once it is uploaded. If it is negative, nothing is uploaded.
	LocalBytes    int64
	Deduplication Deduplication
	// Holds is ForConsumers, or the purpose of a holding queue, which has no consumers.
	Holds HoldingPurpose
}

// HoldingPurpose distinguishes clients' queues from the broker's holding queues.
type HoldingPurpose uint8

// The purposes of a queue.
const (
	ForConsumers   HoldingPurpose = iota
	ForLater                      // the messages of a delayed exchange
	ForHistory                    // the messages of a recent-history exchange
	ForClientState                // clients' state, such as MQTT sessions
	ForKeys                       // the keys by which duplicates are recognized
	ForBranches                   // the records of prepared transactions
)

// HasMessages reports whether queues of this purpose hold messages, rather than the broker's own records.
func (k HoldingPurpose) HasMessages() bool { return k < ForClientState }

// NoRules keeps every message until it is consumed.
var NoRules = Rules{TTL: -1, MaxLength: -1, MaxBytes: -1, LocalBytes: -1, DeliveryLimit: -1}

// shareRules returns an immutable copy of r. It reuses the previous copy if that is equal, as it mostly is when there are many queues.
func (a *Agenda) shareRules(r Rules) *Rules {
	if a.rules == nil || *a.rules != r {
		a.rules = new(r)
	}
	return a.rules
}

// LastValueHeader returns the header by which newer messages replace older ones, or "" if the queue is not a last-value queue.
func (r Rules) LastValueHeader() string {
	if r.Groups {
		return ""
	}
	return r.KeyHeader
}

// bounded reports whether the queue has a length limit, and limited whether it drops messages for it.
func (r *Rules) bounded() bool { return r.MaxLength >= 0 || r.MaxBytes >= 0 }
func (r *Rules) limited() bool { return !r.Rejects && r.bounded() }

var purposeNames = [...]string{"consumers", "delayed", "history", "client-state", "deduplication", "prepared transactions"}

// String returns the purpose as the log names it; ParsePurpose reads it.
func (k HoldingPurpose) String() string { return purposeNames[k] }

// ParsePurpose parses the purpose of a holding queue. It returns false for any other text.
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
	CauseDue     // not a death: a delayed message is due
	CauseDeleted // its queue is being deleted; the log never marks a message with this cause
)

// String returns the cause as x-death names it.
func (c Cause) String() string {
	return [...]string{"rejected", "expired", "maxlen", "delivery_limit", "due", "deleted"}[c]
}
