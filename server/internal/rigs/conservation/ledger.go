package conservation

import (
	"math"
	"slices"
	"strings"
	"sync"
)

// Fate says how a message has ended.
type Fate string

// These fates need no request.
const (
	Consumed   Fate = "consumed"
	Unroutable Fate = "unroutable"             // it is in the log, and can be rescued
	Transient  Fate = "transient"              // its queue would not keep it over a restart
	Discarded  Fate = "discarded by a restore" // the broker stored it after the backup
)

// These fates are removals, which a user must have asked for.
const (
	Rejection    Fate = "rejected" // by a consumer, or by a delivery limit
	Expiry       Fate = "expired"
	Overflow     Fate = "dropped"
	Replacement  Fate = "replaced"
	Duplicate    Fate = "deduplicated"
	AutoAck      Fate = "sent without an ack"
	Purge        Fate = "purged"
	Cancellation Fate = "cancelled"
	Seek         Fate = "skipped by a seek"
	Undo         Fate = "taken back by an undo"
	Deletion     Fate = "deleted" // with its queue
	Rollback     Fate = "rolled back"
	Erasure      Fate = "erased"
)

// Ledger holds what the clients of a run did, and a copy of the broker's logs.
type Ledger struct {
	nameOf func(body []byte) string

	mu          sync.Mutex
	confirmed   map[string]confirmation
	consumed    map[string]int
	streamed    map[streamRead]bool
	requests    map[Fate][]request
	forbidden   map[queueName][]Fate
	republished map[string]int
	erased      map[string]bool
	logs        map[logName][]record
	discarded   map[string]int // copies of each message that restores have discarded

	drained map[string]int // the part of consumed that the check itself has taken
	faults  int
	resent  map[string]int // by message
	returns map[string]int // by the prefix of queues
}

type queueName struct{ VHost, Name string }

func (q queueName) String() string { return "queue " + q.Name + " of " + q.VHost }

type streamRead struct {
	stream  queueName
	message string
}

type confirmation struct {
	order       int // how many messages were confirmed before
	keys        []string
	optional    bool
	afterBackup bool // a restore has since returned to an earlier backup
}

// request allows a removal.
type request struct {
	queueName
	before   int // without messages, it covers the confirmations below this order
	messages []string
}

// NewLedger returns an empty ledger. nameOf returns the unique name of the message that has a body.
func NewLedger(nameOf func(body []byte) string) *Ledger {
	return &Ledger{
		nameOf: nameOf, confirmed: map[string]confirmation{}, consumed: map[string]int{}, streamed: map[streamRead]bool{},
		requests: map[Fate][]request{}, forbidden: map[queueName][]Fate{}, republished: map[string]int{}, erased: map[string]bool{},
		logs: map[logName][]record{}, discarded: map[string]int{},
		drained: map[string]int{}, resent: map[string]int{}, returns: map[string]int{},
	}
}

// Confirm records that the broker has confirmed a message. Only such messages are checked. keys are the values, such as a message id,
// by which its publisher allows it to be dropped as a duplicate.
func (l *Ledger) Confirm(message string, keys ...string) {
	l.enter(message, confirmation{keys: keys})
}

// Watch is [Ledger.Confirm] for a message that the log need not have. If the log has it, it is checked like any other.
func (l *Ledger) Watch(message string) { l.enter(message, confirmation{optional: true}) }

func (l *Ledger) enter(message string, c confirmation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	c.order = len(l.confirmed)
	if earlier, repeated := l.confirmed[message]; repeated {
		c.order = earlier.order
	}
	l.confirmed[message] = c
}

// Republish records that an operator has published a message again, and that a queue has taken it. The log must have that copy, which
// justifies no ack of the original.
func (l *Ledger) Republish(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.republished[message]++
	l.resent[message]++
}

// Consume records that a client has taken a message, which justifies one ack in the log.
func (l *Ledger) Consume(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.consumed[message]++
}

// Erase records that an operator erases a message, with all its copies. The ledger must have read their records before.
func (l *Ledger) Erase(message string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.erased[message] = true
}

// Ask records a command that may remove the named messages, or else any that has been confirmed so far. A queue name that ends with "*"
// is a prefix.
func (l *Ledger) Ask(vhost, queue string, removal Fate, messages ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests[removal] = append(l.requests[removal], request{queueName{vhost, queue}, len(l.confirmed), messages})
}

// Allow is like [Ledger.Ask] for a choice that also covers later messages, such as a session that ends with its connection.
func (l *Ledger) Allow(vhost, queue string, removal Fate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests[removal] = append(l.requests[removal], request{queueName: queueName{vhost, queue}, before: math.MaxInt})
}

// Forbid records that no message may end so in a queue, because its owner relies on parking or on a dead-letter queue.
func (l *Ledger) Forbid(vhost, queue string, removals ...Fate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := queueName{vhost, queue}
	l.forbidden[q] = append(l.forbidden[q], removals...)
}

func (l *Ledger) askedLocked(q queueName, removal Fate, message string) bool {
	return slices.ContainsFunc(l.requests[removal], func(r request) bool {
		prefix, isPrefix := strings.CutSuffix(r.Name, "*")
		return r.VHost == q.VHost && (r.Name == q.Name || isPrefix && strings.HasPrefix(q.Name, prefix)) &&
			(r.messages == nil && l.confirmed[message].order < r.before || slices.Contains(r.messages, message))
	})
}
