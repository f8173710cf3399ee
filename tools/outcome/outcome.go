package outcome

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// Result says how a message's time in a queue has ended, or that it has not.
type Result uint8

// The results.
const (
	Unknown  Result = iota // the log cannot tell
	Queued                 // it is ready, scheduled, waiting for a retry or unacked
	Stored                 // it is in a stream, whose consumers remove nothing
	Parked                 // it failed its last attempt, and waits for an operator
	Acked                  // also by a consumer that does not acknowledge
	Rejected               // by a consumer, or at the delivery limit
	Expired
	Moved // by an operator, or by an exchange whose delay is over
	Purged
	Dropped // the cause says why
	Deleted // with its queue
	Lost    // it was transient, and the broker restarted
)

var resultNames = [...]string{
	"unknown", "queued", "stored", "parked", "acked", "rejected", "expired", "moved", "purged", "dropped", "deleted", "lost",
}

func (r Result) String() string { return resultNames[r] }

// Party is a publisher's or a consumer's connection. It is immutable.
type Party struct {
	User, Connection, Address string
	Tag                       string // of a consumer; empty for basic.get
	Login                     uint64 // of a publisher: see [segment.Publisher]
}

// Ending is a result, with what the log says about it.
type Ending struct {
	Result Result
	// Cause is how the message left the queue. It is [segment.RemovedOther] if it has not, or the log does not say.
	Cause segment.RemovalCause
	// ByConsumer is set if a consumer had the message. Consumer is nil all the same if the log does not name it, or the user may not see it.
	ByConsumer bool
	Consumer   *Party
	At         history.Moment // zero if the message is still waiting, or the result is unknown
	Successor  segment.LSN    // its dead letter or its moved copy, or 0
}

// Untold reports whether the result or its consumer is unknown.
func (e *Ending) Untold() bool { return e.Result == Unknown || e.ByConsumer && e.Consumer == nil }

// Outcome is what became of one message in one queue.
type Outcome struct {
	QueueID   segment.QueueID
	Queue     *history.Queue // nil if the log has forgotten it
	Published time.Time
	Publisher *Party // of a copy, that of its original; nil if unknown
	Ending
	// Earlier has the endings that a restore or a release has taken back, oldest first.
	Earlier  []Ending
	Returns  int // how often it came back from a consumer for another attempt
	Restores int // how often an undo, a seek, a backfill or a rescue has put it into the queue
}

// Duration returns the time from the publish to the ending. ok is false if there is none.
func (o *Outcome) Duration() (d time.Duration, ok bool) {
	if o.At.LSN == 0 {
		return 0, false
	}
	return max(o.At.Time.Sub(o.Published), 0), true
}

// AckedBy reports whether a consumer with one of these users, connection names or tags has ever acked the message.
func (o *Outcome) AckedBy(names []string) bool { return o.endedBy(names, Acked, Acked) }

// RejectedBy is like [Outcome.AckedBy], for a consumer whose failure has removed or parked the message.
func (o *Outcome) RejectedBy(names []string) bool { return o.endedBy(names, Rejected, Parked) }

func (o *Outcome) endedBy(names []string, a, b Result) bool {
	is := func(e Ending) bool {
		c := e.Consumer
		return (e.Result == a || e.Result == b) && c != nil && slices.ContainsFunc(names, func(name string) bool {
			return name == c.User || name == c.Connection || name == c.Tag
		})
	}
	return is(o.Ending) || slices.ContainsFunc(o.Earlier, is)
}

// EverUntold reports whether any of the endings is [Ending.Untold].
func (o *Outcome) EverUntold() bool {
	return o.Untold() || slices.ContainsFunc(o.Earlier, func(e Ending) bool { return e.Untold() })
}
