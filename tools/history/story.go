package history

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Happening is the type of an Event.
type Happening string

// The types of events. Those from Acked to Skipped are settle reasons.
const (
	Published     Happening = "published"     // it entered the queue
	Restored      Happening = "restored"      // an undo, a backfill, a rescue or a seek added it to the queue
	Scheduled     Happening = "scheduled"     // it is not due yet
	Retrying      Happening = "retry"         // it waits for its next attempt
	Parked        Happening = "parked"        // it failed its last attempt, and waits for an operator
	Released      Happening = "released"      // an operator ended its wait
	HandedOut     Happening = "handed-out"    // from here on it may have been delivered
	Returned      Happening = "return"        // a consumer requeued it or disconnected
	PreparedAck   Happening = "prepared-ack"  // a prepared transaction has acknowledged it, and keeps it until its outcome
	AckRolledBack Happening = "ack-rollback"  // that transaction was rolled back
	Acked         Happening = "ack"           // a consumer has acknowledged it
	NoAcked       Happening = "no-ack"        // it was delivered to a no-ack consumer
	Rejected      Happening = "reject"        // a consumer refused it
	Expired       Happening = "expire"        // its TTL ended
	Purged        Happening = "purge"         // the queue was purged
	Dropped       Happening = "drop"          // the queue was full, or no queue accepted the dead letter
	ToCold        Happening = "to-cold"       // it left the disks, and stays in the stream's cold part
	Replaced      Happening = "replace"       // a newer message had the same last-value key
	Cancelled     Happening = "cancel"        // an operator deleted it while it waited
	Transferred   Happening = "transfer"      // it was republished as a dead letter or after its delay
	Skipped       Happening = "seek"          // a seek, or the undo of one, removed it
	QueueDeleted  Happening = "queue-deleted" // it was deleted with its queue
	Left          Happening = "left"          // it has left the queue, but the log does not say how
	Unknown       Happening = "unknown"       // the log does not say whether it has left the queue
	Restarted     Happening = "restart"       // it was transient, and the broker restarted
)

// Event is something that happened to a message in a queue.
type Event struct {
	What  Happening
	LSN   segment.LSN // the event's record
	Time  time.Time   // when that record was appended
	Queue segment.QueueID
	// Successor is the new record of a transferred message, or 0 if unknown.
	Successor segment.LSN
	// Cause is why the message left the queue; [segment.RemovedOther] if it did not, or the log does not say.
	Cause segment.RemovalCause
	// Consumer is the consumer involved, if the log names it.
	Consumer *Consumer
	// Restore is the operation that restored the message, if the log has it.
	Restore *Restore
	// Seek is the seek that restored or removed the message, if the log has it.
	Seek *Seek
	// Until and Retries are those of a [Wait].
	Until   time.Time
	Retries int
	// Transaction is the id of the transaction with PreparedAck and AckRolledBack.
	Transaction string

	listed bool // the record of the queue's deletion lists the message
}

// Story collects the events of one message. Create it with NewStory, apply every record, starting with the message's own, and call
// End. It is not safe for concurrent use.
type Story struct {
	lsn       segment.LSN
	events    []Event
	holding   []segment.QueueID
	deleted   []segment.QueueID // seem to have taken the message with them, but their last settle records may follow
	transient bool
	found     bool
	accepted  []acceptance

	// Successors directly precede the settle records of their originals, in the same order.
	republished []republished
	settling    bool // the last record was a settlement
}

// republished is a publish that may be another message's successor.
type republished struct {
	lsn   segment.LSN
	host  uint32
	queue string // the queue that the message left; empty for a delayed message
	taken bool
}

// maxRepublished is more than the broker republishes in one batch.
const maxRepublished = 1 << 15

// NewStory returns an empty story for the message in a record.
func NewStory(lsn segment.LSN) *Story { return &Story{lsn: lsn} }

// Ended reports whether nothing but a restore can change the story any more.
func (s *Story) Ended() bool { return s.found && len(s.holding)+len(s.deleted) == 0 }

// Watched returns the queues whose settle records can change the story.
func (s *Story) Watched() []segment.QueueID { return slices.Concat(s.holding, s.deleted) }

// Holding returns the queues that hold the message.
func (s *Story) Holding() []segment.QueueID { return s.holding }

// Transient reports whether the message is transient.
func (s *Story) Transient() bool { return s.transient }

// Events returns the events in log order.
func (s *Story) Events() []Event { return s.events }

// Apply applies the next record, with its time and the queues of a publish. The topology must have applied it first. An error means that
// the record is malformed.
func (s *Story) Apply(r segment.Record, when time.Time, queues []segment.QueueID, t *Topology) error {
	if r.LSN() < s.lsn {
		return nil
	}
	e := Event{LSN: r.LSN(), Time: when, Seek: t.seekOf(r)}
	if t.snapshotEnded { // the record of the deletion is gone
		for _, id := range slices.Clone(s.holding) {
			if q := t.Queue(id); !t.has(id) && (q == nil || q.Deleted.LSN <= r.LSN()) {
				s.leave(e, QueueDeleted, id)
			}
		}
	}
	switch r.Kind() {
	case segment.KindPublish:
		if r.LSN() != s.lsn && t.IsBranchRecord(r, queues) {
			return s.branch(e, r)
		}
		return s.publish(e, r, queues, t)
	case segment.KindSettle:
		settled, err := r.Settle()
		if err != nil {
			return err
		}
		if slices.Contains(s.deleted, settled.Queue) {
			s.settleLate(e, r, &settled, t)
		} else {
			s.settle(e, r, &settled, t)
		}
	case segment.KindRestore:
		restore, err := r.Restore()
		for m := range restore.Messages.All {
			if m.LSN == s.lsn {
				s.restore(e, restore.Queue, m.Due, t)
			}
		}
		return err
	case segment.KindHorizon:
		horizon, err := r.Horizon()
		if err != nil {
			return err
		}
		s.horizon(e, horizon)
	default:
		s.topology(e, r, t)
	}
	return nil
}

func (s *Story) publish(e Event, r segment.Record, queues []segment.QueueID, t *Topology) error {
	p, err := r.Publish()
	if err != nil {
		return err
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return err
	}
	if s.settling || len(s.republished) == maxRepublished {
		s.republished, s.settling = s.republished[:0], false
	}
	if from, ok := republishedFrom(r, &header); ok {
		s.republished = append(s.republished, republished{lsn: r.LSN(), host: r.VHost(), queue: from})
	}
	if r.LSN() != s.lsn {
		return nil
	}
	s.found = true
	s.transient = r.Flags()&segment.FlagTransient != 0 || header.DeliveryMode != amqp.Persistent
	s.holding = slices.Clone(queues)
	for _, id := range queues {
		if t.deletedBefore(r, id) { // a transaction's message is routed before its commit
			s.leave(e, QueueDeleted, id)
			continue
		}
		s.addEvent(e, Published, id)
		s.schedule(e, p.Due(), id, t)
	}
	return nil
}

func (s *Story) restore(e Event, id segment.QueueID, due int64, t *Topology) {
	if s.holds(id) { // only a message that has left can come back
		s.leave(Event{LSN: e.LSN, Time: e.Time}, Left, id)
	}
	s.holding = append(s.holding, id)
	e.Restore = t.restoreOf(id, e.Time)
	s.addEvent(e, Restored, id)
	e.Restore = nil
	s.schedule(e, due, id, t)
}

// republishedFrom reports whether the broker has republished a message, and for a dead letter the queue that it left.
func republishedFrom(r segment.Record, header *amqp.Header) (queue string, ok bool) {
	table, _ := header.Headers()
	if r.Flags()&segment.FlagDeadLettered == 0 {
		delay, _, err := table.Lookup("x-delay")
		n, isInt := delay.Int()
		return "", err == nil && isInt && n < 0
	}
	name, ok := message.LastDeath(header, "queue").Longstr()
	return string(name), ok
}

func (s *Story) settle(e Event, r segment.Record, settled *segment.Settle, t *Topology) {
	s.settling = true
	e.Consumer = t.Consumer(settled.Consumer)
	successor := settled.Successor
	if settled.Reason == segment.SettleTransfer && successor == 0 { // older versions did not log it
		successor = s.successor(r.VHost(), settled.Queue, t)
	}
	if settled.Reason == segment.SettleDead { // its transfer follows
		return
	}
	for at := range settled.Ranges() {
		if at.From <= s.lsn && s.lsn <= at.To {
			if !s.holds(settled.Queue) {
				s.returnLate(e, settled, t)
				return
			}
			if settled.Reason == segment.SettleWait {
				if settled.Mark != 0 { // a requeue with x-delayed-retry-type, or at the delivery limit
					s.addEvent(e, Returned, settled.Queue)
				}
				w := WaitOf(r, settled)
				e.Until, e.Retries = w.Until, w.Retries
				s.addEvent(e, w.What, settled.Queue)
				return
			}
			if !settled.Reason.Removes() {
				s.addEvent(e, Returned, settled.Queue)
				return
			}
			if settled.Cause() == segment.RemovedToCold {
				s.addEvent(e, ToCold, settled.Queue)
				return
			}
			e.Successor, e.Cause = successor, settled.Cause()
			s.leave(e, Happening(settled.Reason.String()), settled.Queue)
			return
		}
	}
}

// returnLate puts a requeue before the removal that has overtaken it. The journal logs requeues, but dead letters, moves and commits have
// records of their own. After a start, a range may span a message that has left.
func (s *Story) returnLate(e Event, settled *segment.Settle, t *Topology) {
	for i, last := range slices.Backward(s.events) {
		if last.Queue != settled.Queue {
			continue
		}
		if settled.Reason == segment.SettleReturn && last.LSN > t.Started().LSN {
			e.What, e.Queue, e.Time = Returned, settled.Queue, last.Time
			s.events = slices.Insert(s.events, i, e)
		}
		return
	}
}

// settleLate applies a settle record that follows the deletion of its queue in the log, but has happened before.
func (s *Story) settleLate(e Event, r segment.Record, settled *segment.Settle, t *Topology) {
	id := settled.Queue
	at := slices.IndexFunc(s.events, func(e Event) bool { return e.What == QueueDeleted && e.Queue == id })
	deletion := s.events[at]
	s.events, s.holding = slices.Delete(s.events, at, at+1), append(s.holding, id)
	before := len(s.events)
	s.settle(e, r, settled, t)
	if !s.holds(id) {
		s.deleted = without(s.deleted, id)
		return
	}
	if len(s.events) > before { // a return, which precedes the deletion
		at = len(s.events)
	}
	s.events, s.holding = slices.Insert(s.events, at, deletion), without(s.holding, id)
}

// successor takes the first message that was republished from a queue. Settle records are in the same order.
func (s *Story) successor(host uint32, id segment.QueueID, t *Topology) segment.LSN {
	q := t.Queue(id)
	if q == nil {
		return 0
	}
	name := q.Name
	if q.Keeps != "" {
		name = ""
	}
	for i := range s.republished {
		if c := &s.republished[i]; !c.taken && c.host == host && c.queue == name {
			c.taken = true
			return c.lsn
		}
	}
	return 0
}

func (s *Story) horizon(e Event, h segment.Horizon) {
	if !s.holds(h.Queue) {
		return
	}
	entered := s.entered(h.Queue, len(s.events))
	isHandOut := func(have Event) bool { return have.What == HandedOut && have.Queue == h.Queue && have.LSN > entered }
	if h.LSN < s.lsn { // the horizon falls to the last delivery when the last consumer leaves
		s.events = slices.DeleteFunc(s.events, isHandOut)
		return
	}
	if !slices.ContainsFunc(s.events, isHandOut) && !s.isScheduled(h.Queue, e.Time) {
		s.addEvent(e, HandedOut, h.Queue)
	}
}

func (s *Story) topology(e Event, r segment.Record, t *Topology) {
	for _, q := range t.Deleted() {
		if s.holds(q.ID) {
			deletion := e
			deletion.listed = (q.Durable || q.DeletedBy != "") && listsRemoved(r, s.lsn) // a start lists what a replay has left
			s.leave(deletion, QueueDeleted, q.ID)
			s.deleted = append(s.deleted, q.ID)
		}
	}
	if t.Started().LSN != r.LSN() {
		return
	}
	if s.deleted = nil; !s.transient {
		return
	}
	for _, id := range slices.Clone(s.holding) {
		if !t.KeepsTransient(id, s.lsn) {
			s.leave(e, Restarted, id)
		}
	}
}

func (s *Story) holds(id segment.QueueID) bool { return slices.Contains(s.holding, id) }

func (s *Story) addEvent(e Event, what Happening, id segment.QueueID) {
	e.What, e.Queue = what, id
	s.events = append(s.events, e)
}

func (s *Story) leave(e Event, what Happening, id segment.QueueID) {
	if what == QueueDeleted {
		e.Cause = segment.RemovedWithQueue
	}
	s.addEvent(e, what, id)
	s.holding = without(s.holding, id)
}

func without(queues []segment.QueueID, id segment.QueueID) []segment.QueueID {
	return slices.DeleteFunc(queues, func(have segment.QueueID) bool { return have == id })
}
