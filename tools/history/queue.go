package history

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Moment is a place of the log and when it was written.
type Moment struct {
	LSN  segment.LSN // 0: never, or not known
	Time time.Time   // when the log took the record in
}

// Queue is a queue that is or was there. One that was deleted and declared again is another, with another ID. It
// belongs to the Topology that gave it; only Deleted changes.
type Queue struct {
	ID    segment.QueueID // the number of the record that declared it
	VHost uint32
	Host  string // the virtual host's name
	Name  string // of an exchange's own queue: that of the exchange

	Durable, Exclusive, AutoDelete, ServerNamed bool
	Arguments                                   amqp.Table
	// Quorum says that it is a quorum queue, which keeps transient messages through a restart.
	Quorum bool
	// Stream says that it is a stream, which keeps them too.
	Stream bool
	// Keeps is what an exchange's own queue is for: "delayed", "history", "client-state", "deduplication" or "prepared
	// transactions"; empty for all others.
	Keeps string

	// Declared is when, if the log still has that record; else its Time is zero and its LSN is the ID.
	Declared Moment
	// Deleted is when; its LSN is 0 while the queue exists.
	Deleted Moment
	// DeletedBy is the user who deleted it; empty if the broker did, or the log does not say.
	DeletedBy string
	// ExpiryPolicy names a policy with the key expires that applied to the queue when the broker deleted it.
	ExpiryPolicy string
	// Bound are the bindings that led to the queue when it was deleted.
	Bound []router.Binding
}

// Exists reports whether the queue is there.
func (q *Queue) Exists() bool { return q.Deleted.LSN == 0 }

// HoldsClientState reports whether the queue is the hidden one for MQTT sessions, wills and retained messages.
func (q *Queue) HoldsClientState() bool { return q.Keeps == keepsState }

// HoldsDelayed reports whether the queue is the one in which a delayed exchange holds its messages.
func (q *Queue) HoldsDelayed() bool { return q.Keeps == keepsDelayed }

// String returns what people call the queue.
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

// survives reports whether the queue has a transient message after a restart.
func (q *Queue) survives() bool {
	return q.Quorum || q.Stream || q.Keeps == keepsDelayed || q.Keeps == keepsState
}

// The purposes of exchanges' own queues that keep transient messages too: until they are due, or as state of a client.
const (
	keepsDelayed = "delayed"
	keepsState   = "client-state"
)

// Consumer is one that took messages from a queue, a basic.get among them.
type Consumer struct {
	Started    Moment
	Queue      segment.QueueID
	Tag        string // empty for basic.get, a move and most MQTT subscribers
	User       string
	Connection string // its name
	Channel    uint16
	NoAck      bool
	Exclusive  bool
	Fields     amqp.Table // all that the record says
}
