package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// View is a snapshot of a queue, for operators.
type View struct {
	Declaration
	Ready, Unsettled, Consumers int
	Bytes, ReadyBytes           int64   // of bodies
	Waiting                     Waiting // their bytes count in Bytes
	Used                        int64   // time of the last use, in ms
	Activity                    Activity
	Paused                      bool
	Oldest                      segment.LSN // see [Queue.Oldest]
	DeliveryLimit               int64       // see [Rules]
	Deduplicated                uint64      // the duplicates that it has dropped since the broker started
	ExclusiveTo                 Owner       // see [Usage.ExclusiveTo]
	Parts                       *Parts      // see [Stream.Parts]; Ready and both sizes include the cold part
	// The exclusive consumer and the single active consumer, or nil. Only their immutable fields may be read.
	ExclusiveConsumer, ActiveConsumer *Consumer
}

// View returns a snapshot of the queue. The state lock is held.
func (q *Queue) View(now int64) View {
	v := View{
		Declaration: q.Declaration, Ready: q.Ready(), Unsettled: q.Unsettled(), Consumers: q.consumers.len(),
		Waiting: q.Waiting(), Used: q.usage.lastUse(), Activity: q.stats.Activity(now), Paused: q.Paused(), Deduplicated: q.stats.Deduplicated(),
		Oldest: q.Oldest(), DeliveryLimit: q.rules.DeliveryLimit,
		ExclusiveConsumer: q.usage.exclusiveConsumer(), ExclusiveTo: q.usage.ExclusiveTo(),
	}
	if q.rules.SingleActive {
		v.ActiveConsumer = q.consumers.singleActive()
	}
	v.Bytes, v.ReadyBytes = q.Bytes()
	v.Parts = q.stream.Parts()
	messages, bytes := v.Parts.Cold()
	v.Ready, v.Bytes, v.ReadyBytes = v.Ready+messages, v.Bytes+bytes, v.ReadyBytes+bytes
	return v
}

// Bytes returns the size of the bodies of all messages, and of those that are ready. The state lock is held.
func (q *Queue) Bytes() (all, ready int64) {
	_, due := q.waits.count(index.StateDue)
	return sum(&q.lanes, (*index.Queue).LiveBytes), q.lanes.readyBytes() + due
}

// Head is the message at the head of a queue.
type Head struct {
	LSN         segment.LSN
	Returns     Returns // 0 unless the queue counts returns
	Redelivered bool
}

// Head returns the next message that a consumer would get. It is zero if there is none. The state lock is held.
func (q *Queue) Head() (next Head) {
	if l := q.lanes.first(); l != nil {
		if e, ok := l.Peek(); ok {
			next = Head{LSN: e.LSN, Returns: Returns(e.Returns), Redelivered: e.Redelivered}
		}
	}
	return next
}

// Oldest returns the queue's oldest message, ready or not, or 0. The state lock is held.
func (q *Queue) Oldest() (oldest segment.LSN) {
	for lane := range q.lanes.each {
		if lsn, ok := lane.Queue.Head(); ok && (oldest == 0 || lsn < oldest) {
			oldest = lsn
		}
	}
	return oldest
}

// OldestDue is Oldest for the age of a backlog, in which a scheduled message counts from its due time. due is that time in ms, or 0 if the
// message was not scheduled.
func (q *Queue) OldestDue() (lsn segment.LSN, due int64) {
	if !q.waits.inUse() {
		return q.Oldest(), 0
	}
	l, oldest, _ := q.lanes.seek(0, index.StatesAll&^index.StateScheduled)
	if l == nil {
		return 0, 0
	}
	if wasScheduled(&oldest) {
		if first, state := l.firstInTurn(false); state != 0 && precedes(&first, &oldest) {
			oldest = first
		}
	}
	if wasScheduled(&oldest) {
		due = oldest.Wait.Until()
	}
	return oldest.LSN, due
}

// Held describes an unsettled delivery.
type Held struct {
	Queue    *Queue
	Consumer *Consumer // nil: by basic.get
	Since    int64     // ms
	Timeout  int64     // in ms; 0 or less is no limit
}

// Oldest returns the delivery that the channel has held for longest, if it holds any. The state lock is held.
func (s *Session) Oldest() (h Held, ok bool) {
	for _, p := range s.unacked.old {
		if i := p.next(0, p.returned); i < p.n {
			u := p.unpack(i)
			return heldSince(&u), true
		}
	}
	for i := range s.unacked.recent.len() {
		if u := s.unacked.recent.at(i); u.outstanding() && !u.returned {
			return heldSince(u), true
		}
	}
	return Held{}, false
}

func heldSince(u *unsettled) Held {
	return Held{Queue: u.queue, Consumer: u.consumer, Since: u.since, Timeout: u.timeout()}
}
