package queue_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// ruled makes a durable queue with changed rules.
func (f *fixture) ruled(change func(*queue.Rules)) *queue.Queue {
	q, r := f.durable(), queue.NoRules
	change(&r)
	q.SetRules(r, f.now)
	return q
}

// schedule adds a message for each delay; 0 is none.
func (f *fixture) schedule(q *queue.Queue, delays ...int64) {
	for _, delay := range delays {
		f.last++
		m := queue.Message{LSN: f.last, Size: 10, Time: f.now, Expiration: -1}
		if delay > 0 {
			m.Due = f.now + delay
		}
		q.Push(m)
	}
	f.dispatch()
}

// pass lets time pass, and the queue do what is due.
func (f *fixture) pass(q *queue.Queue, ms int64) {
	f.now += ms
	f.work(q)
}

func TestScheduledMessagesTakeTheirTurnsByDueTime(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.schedule(q, 300, 100, 0, 100)
	f.pass(q, 200)
	f.schedule(q, 0)
	f.pass(q, 200)
	f.schedule(q, 0)
	wantCounts(t, q, 6, 0)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	want(t, "deliveries", out.words(), "c:3 c:2 c:4 c:5 c:1 c:6")
}

func TestReturningMessageKeepsItsTurnBeforeADueOne(t *testing.T) {
	for name, outcome := range map[string]queue.Outcome{"requeued": queue.Returned, "retried": queue.Rejected} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			q := f.ruled(func(r *queue.Rules) { r.RetryDelays = queue.MakeDelays([]int64{10}) })
			f.schedule(q, 100, 100, 0)
			s := queue.NewSession(1, out)
			found, err := f.get(q, s, false)
			want(t, "get", found && err == nil, true)
			f.pass(q, 100)
			f.settle(s, out.take()[0].Tag, false, outcome)
			f.pass(q, 20)
			wantCounts(t, q, 3, 0)
			f.consume(q, queue.Consumer{Tag: "c", Session: s})
			want(t, "deliveries", out.words(), "c:3+ c:1 c:2")
		})
	}
}

func TestManyScheduledMessagesComeInOrderAndNeverEarly(t *testing.T) {
	const messages = 40_000
	for name, spread := range map[string]int64{"all at once": 1, "scattered": 1000} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			q, random, start := f.durable(), rand.New(rand.NewPCG(1, 2)), f.now
			delays := make([]int64, messages)
			for i := range delays {
				delays[i] = 1 + random.Int64N(spread)
			}
			f.schedule(q, delays...)
			f.checkpoint(q)
			f.checkpoint(q)
			f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), NoAck: true})
			var order []int64
			for _, ms := range []int64{0, 1, 1, 700, 300} {
				f.pass(q, ms)
				for _, d := range out.take() {
					if delay := delays[d.LSN-1]; start+delay <= f.now {
						order = append(order, delay*messages+int64(d.LSN))
					}
				}
			}
			want(t, "delivered in time", len(order), messages)
			want(t, "in order", slices.IsSorted(order), true)
		})
	}
}

func TestTTLCountsFromTheDueTime(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.TTL = 50 })
	f.schedule(q, 100, 100, 100)
	f.pass(q, 149)
	wantCounts(t, q, 3, 0)
	f.pass(q, 1)
	want(t, "log", f.takeWritten(q), "expire 1-3")
}

func TestScheduledMessagesCountTowardsLengthLimitsOnceDue(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.MaxLength = 2 })
	f.schedule(q, 200, 100, 0, 0, 100)
	want(t, "before they are due", f.takeWritten(q), "")
	f.pass(q, 200)
	want(t, "afterwards", f.takeWritten(q), "drop 3-4, drop 2-2")
	refusing := f.ruled(func(r *queue.Rules) { r.MaxBytes, r.Rejects = 20, true })
	f.schedule(refusing, 100, 100)
	want(t, "admits", refusing.Limits().Admits(queue.One(1)), false)
}

func TestRestoreKeepsWaitsAndSchedulesItsMessages(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.schedule(q, 200)
	f.last++
	f.schedule(q, 0, 300)
	var list segment.RestoreList
	list.Add(segment.Restored{LSN: 2, Size: 10, Time: f.now, Due: f.now + 100, Expiration: -1})
	q.Restore(&list)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	want(t, "at once", out.words(), "c:3")
	f.pass(q, 300)
	want(t, "later", out.words(), "c:2 c:1 c:4")
}

func TestLastRetryIsDeadLettered(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.ruled(func(r *queue.Rules) { r.RetryDelays, r.DeadLetters = queue.MakeDelays([]int64{100}), true })
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.push(q, 1)
	f.settle(s, 1, false, queue.Rejected)
	f.pass(q, 100)
	want(t, "before the wait is over", out.words(), "c:1")
	f.pass(q, 1)
	want(t, "after it", out.words(), "c:1+")
	f.settle(s, 2, false, queue.Rejected)
	want(t, "dead letters", f.carry(q), []segment.LSN{1})
}

func TestConsumerThatNeverFailsMakesNothingWait(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.ruled(func(r *queue.Rules) {
		r.RetryDelays = queue.MakeDelays([]int64{100})
		r.CountsReturns, r.RetryMin, r.RetryReturned, r.RetryFailed = true, 100, true, true
	})
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, NeverFails: true})
	f.push(q, 1)
	f.settle(s, 1, false, queue.Failed)
	f.settle(s, 2, false, queue.Rejected)
	want(t, "deliveries", out.words(), "c:1 c:1+")
	want(t, "waiting", q.Waiting(), queue.Waiting{})
}

// After a restart, a message that died on its last retry is in the state of that retry.
func TestDeathOfARetriedMessageIsResumed(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.RetryDelays, r.DeadLetters = queue.MakeDelays([]int64{100}), true })
	s := queue.NewSession(1, newOutlet())
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.push(q, 1)
	f.settle(s, 1, false, queue.Rejected)
	q.Marked(1, 1, queue.Settlement{Reason: segment.SettleDead, Mark: uint32(queue.CauseRejected) + 1})
	q.ResumeDeaths()
	want(t, "dead letters", f.carry(q), []segment.LSN{1})
	want(t, "waiting", q.Waiting(), queue.Waiting{})
}
