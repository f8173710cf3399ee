package queue

// Before a planned disconnect, a session winds down: its client finishes the jobs that it has, and starts none that the disconnect would
// interrupt. A job is a delivery that must be settled.
//
// Consumers are judged only by what they do during the wind-down, so an ordinary ack reads no clock. Each begins with one delivery at a
// time, and may hold one more for each that it finishes quickly. A client that acks in batches also gets the rest of a batch that it has
// begun, because it would wait for that while the wind-down waits for its ack.

// longJob is the time, in ms, from which a job is long.
const longJob = 1000

// WindDown says which deliveries a session may still get. Browsers, and the consumers of queues that the disconnect deletes, are served
// unless Stopped is set.
type WindDown struct {
	// ServesQuick lets consumers have deliveries unless their jobs are long.
	ServesQuick bool
	// Late says that a long job could no longer finish. Only consumers that have shown to be quick are served, from queues without long jobs.
	Late bool
	// DropsTransient says that the disconnect deletes all queues that are not durable, and not only the client's own.
	DropsTransient bool
	// Stopped ends all deliveries.
	Stopped bool
}

// windingDown is the state of a session that winds down.
type windingDown struct {
	WindDown
	began int64                 // in ms
	last  Tag                   // of the last delivery before that
	paces map[*Consumer]jobPace // the key of basic.get is nil
}

// jobPace is what a consumer has shown during the wind-down.
type jobPace struct {
	quick     int   // jobs that it has finished quickly since it last held one for long
	slow      bool  // a job took long, and not because it waited behind others
	settledAt int64 // in ms
}

// Jobs describes the deliveries for which a wind-down waits.
type Jobs struct {
	// Any is true if there is one.
	Any bool
	// Lasting is true if one is long, or began before the wind-down. So a steady flow of quick deliveries does not set it.
	Lasting bool
}

// WindDown begins the session's wind-down, or changes its rules. Late and Stopped cannot be taken back. A dispatch must follow.
func (s *Session) WindDown(rules WindDown, now int64) {
	if s.windDown == nil {
		s.windDown = &windingDown{began: now, last: s.last}
	}
	w := s.windDown
	rules.Late, rules.Stopped = rules.Late || w.Late, rules.Stopped || w.Stopped
	if rules != w.WindDown {
		w.WindDown = rules
		s.Resume()
	}
}

// WindsDown reports whether WindDown was called.
func (s *Session) WindsDown() bool { return s.windDown != nil }

// ReviewJobs describes the jobs of a session that winds down. If the oldest is long, its consumer no longer counts as quick.
func (s *Session) ReviewJobs(now int64) Jobs {
	w := s.windDown
	u, found := s.unacked.firstThat(func(u unsettled) bool { return u.tag <= w.last || !w.exempts(u.queue, u.consumer) })
	long := found && now-u.since >= longJob
	if long {
		u.queue.longJobAt = now
		if pace := w.paces[u.consumer]; pace.quick > 0 {
			pace.quick = 0
			w.paces[u.consumer] = pace
		}
	}
	return Jobs{Any: found, Lasting: long || found && u.tag <= w.last}
}

// HasJobFrom reports whether the session holds a delivery that was made at or before a time, in ms.
func (s *Session) HasJobFrom(at int64) bool {
	u, found := s.unacked.firstThat(func(unsettled) bool { return true })
	return found && u.since <= at
}

// MayAwaitReply reports whether a session that winds down consumes from a queue that the disconnect deletes.
func (s *Session) MayAwaitReply() bool {
	for _, c := range s.consumers {
		if s.windDown.drops(c.queue) {
			return true
		}
	}
	return false
}

// MayGet reports whether a wind-down, if there is one, lets the session take a message from a queue.
func (s *Session) MayGet(q *Queue, noAck bool) bool {
	return s.windDown == nil || s.windDown.places(q, nil, s.Unsettled(), noAck) > 0 || s.restOfBatch() > 0
}

// HeldBack reports whether a wind-down keeps the next message from the consumer.
func (c *Consumer) HeldBack() bool { return c.Session.windDown != nil && c.windDownPlaces() <= 0 }

// windDownPlaces returns how many more deliveries a wind-down lets the consumer have.
func (c *Consumer) windDownPlaces() int {
	w, held := c.Session.windDown, c.unsettled
	if w == nil || c.queue == nil {
		return manyPlaces
	}
	if c.Reading != nil && c.credit != nil && c.credit.Drain { // the drain cannot be cut short, and the client may ack only after it
		held = 0
	}
	return max(w.places(c.queue, c, held, c.NoAck), c.Session.restOfBatch())
}

// batching is what a session has shown of the number of deliveries after which it acks.
//
// A client may settle some deliveries singly, such as those that it cannot parse. Some clients count these towards their batch, and others
// do not. The count that stays the same from one batch to the next tells which.
type batching struct {
	size      int  // deliveries that the last ack or commit settled at once; 0 if the client has no fixed batch
	span      int  // size, and the deliveries that were settled singly since the batch before
	countsAll bool // the client acks after span deliveries
	singles   int  // since the last batch
	inTurn    int  // singles that were acked while the client held nothing older
}

// maxInTurn is how many single acks in turn a client may send between two batches. With more, it no longer acks in batches.
const maxInTurn = 2

// noteBatch notes how many deliveries an ack or a commit has settled. A client whose batches vary during the wind-down acks by the clock,
// and filling them up would never end.
func (s *Session) noteBatch(n int) {
	last := s.batch
	next := batching{size: n, span: n + last.singles, countsAll: last.countsAll}
	switch sameSize, sameSpan := next.size == last.size, next.span == last.span; {
	case sameSize != sameSpan:
		next.countsAll = sameSpan
	case !sameSize && s.windDown != nil:
		next = batching{}
	}
	s.batch = next
}

// noteSingle is called before a client that has acked a batch settles one delivery.
func (s *Session) noteSingle(tag Tag, o Outcome) {
	b := &s.batch
	if b.singles++; o != Acked {
		return
	}
	if oldest, _ := s.unacked.firstThat(func(unsettled) bool { return true }); oldest.tag == tag {
		if b.inTurn++; b.inTurn > maxInTurn {
			*b = batching{}
		}
	}
}

// restOfBatch returns how many deliveries a session that winds down lacks for its next ack.
func (s *Session) restOfBatch() int {
	size, held := s.batch.size, s.Unsettled()
	if size == 0 || held == 0 || s.windDown.Stopped {
		return 0
	}
	if s.batch.countsAll {
		size, held = s.batch.span, held+s.batch.singles
	}
	return (size - held%size) % size
}

// places returns how many deliveries from a queue may follow those that a consumer holds. c is nil for basic.get.
func (w *windingDown) places(q *Queue, c *Consumer, held int, noAck bool) int {
	switch pace := w.paces[c]; {
	case w.Stopped:
		return 0
	case w.exempts(q, c), w.ServesQuick && noAck:
		return manyPlaces
	case !w.ServesQuick, pace.slow, w.Late && (pace.quick == 0 || q.longJobAt >= w.began):
		return 0
	default:
		return max(1+pace.quick-held, 0)
	}
}

// exempts reports whether a new delivery is no job, because the disconnect cannot make anybody repeat it.
func (w *windingDown) exempts(q *Queue, c *Consumer) bool {
	return w.drops(q) || c != nil && c.Reading != nil && !q.Stream && c.acquiring == nil
}

func (w *windingDown) drops(q *Queue) bool {
	return q.Exclusive || !q.Durable && (q.AutoDelete || w.DropsTransient)
}

// noteSettled judges a consumer by a delivery that it settles.
func (w *windingDown) noteSettled(u *unsettled, o Outcome) {
	now, pace := u.queue.agenda.now(), w.paces[u.consumer]
	switch {
	case now-u.since >= longJob:
		pace.quick, pace.slow = 0, now-max(u.since, pace.settledAt) >= longJob || pace.slow && now == pace.settledAt // one ack may settle many
		u.queue.longJobAt = now
	case o == Acked || o == Rejected || o == Filtered:
		pace.quick++
	}
	if pace.settledAt = now; w.paces == nil {
		w.paces = make(map[*Consumer]jobPace)
	}
	w.paces[u.consumer] = pace
}
