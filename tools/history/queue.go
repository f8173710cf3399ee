package history

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
)

// Moment is a position in the log and its time.
type Moment struct {
	LSN  segment.LSN // 0: never, or not known
	Time time.Time   // when the record was appended
}

// Queue is an existing or deleted queue. A queue that is deleted and declared again gets a new Queue and ID. The Topology owns it, and
// changes it only to record its deletion, its restores and its cold part.
type Queue struct {
	ID    segment.QueueID // the number of the record that declared it
	VHost uint32
	Host  string // the virtual host's name
	Name  string // for a holding queue, the name of its exchange

	Durable, Exclusive, AutoDelete, ServerNamed bool
	Arguments                                   amqp.Table
	// Quorum is set for a quorum queue, which keeps transient messages across a restart.
	Quorum bool
	// Stream is set for a stream, which keeps them too.
	Stream bool
	// Cold describes the messages of a stream that are in the target of the continuous backup, or is nil.
	Cold *cold.Part
	// Keeps is the purpose of a holding queue: "delayed", "history", "client-state", "deduplication" or "prepared transactions"; empty for
	// all others.
	Keeps string

	// Declared is when the queue was declared. If that record is gone, its Time is zero and its LSN is the ID.
	Declared Moment
	// Deleted is when the queue was deleted. Its LSN is 0 while the queue exists.
	Deleted Moment
	// DeletedBy is the user who deleted it; empty if the broker did, or the log does not say.
	DeletedBy string
	// ExpiryPolicy names a policy with the key expires that applied to the queue when the broker deleted it.
	ExpiryPolicy string
	// Bound are the bindings that led to the queue when it was deleted.
	Bound []router.Binding

	// Restored says that an undo, a backfill, a rescue or a seek has added messages to the queue.
	Restored bool
	// Predecessors are the deleted queues that an undo has made this one continue.
	Predecessors []segment.QueueID

	restore *Restore // the last one
}

// Exists reports whether the queue has not been deleted.
func (q *Queue) Exists() bool { return q.Deleted.LSN == 0 }

// HoldsClientState reports whether the queue is the hidden one for MQTT sessions, wills and retained messages.
func (q *Queue) HoldsClientState() bool { return q.Keeps == keepsState }

// HoldsDelayed reports whether the queue is the one in which a delayed exchange holds its messages.
func (q *Queue) HoldsDelayed() bool { return q.Keeps == keepsDelayed }

// String returns the queue's display name.
func (q *Queue) String() string {
	if q.HoldsClientState() {
		return "client state"
	}
	if q.HoldsKeys() {
		return "deduplication keys"
	}
	if q.HoldsBranches() {
		return q.Keeps
	}
	if q.Keeps != "" {
		return fmt.Sprintf("%s messages of exchange %s", q.Keeps, q.Name)
	}
	return q.Name
}

// survives reports whether the queue always keeps transient messages across a restart.
func (q *Queue) survives() bool {
	return q.Quorum || q.Stream || q.Keeps == keepsDelayed || q.Keeps == keepsState
}

// The purposes of the holding queues that keep transient messages across a restart.
const (
	keepsDelayed = "delayed"
	keepsState   = "client-state"
)

// Consumer is a subscription to a queue, or a channel that uses basic.get.
type Consumer struct {
	Started    Moment
	Queue      segment.QueueID
	Tag        string // empty for basic.get, a move and most MQTT subscribers
	User       string
	Connection string // the connection's name
	Channel    uint16
	NoAck      bool
	Exclusive  bool
	Fields     amqp.Table // all fields of the record
}

// noteRestore applies the record of a restore. lsn is 0 in a snapshot, which has no details.
func (q *Queue) noteRestore(f *schema.Fields, lsn segment.LSN, when time.Time) {
	if q.Restored = true; lsn != 0 {
		q.restore = &Restore{LSN: lsn, Cause: schema.Optional[string](f, "cause"), By: schema.Optional[string](f, "by"), time: when}
	}
	for _, value := range schema.Optional[[]any](f, "continues") {
		if id, ok := amqp.Int(value); ok && !slices.Contains(q.Predecessors, segment.QueueID(id)) {
			q.Predecessors = append(q.Predecessors, segment.QueueID(id))
		}
	}
}
