package queue_test

import (
	"math"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// counting returns a queue with three messages that counts their returns.
func (f *fixture) counting() *queue.Queue {
	q, r := f.durable(), queue.NoRules
	r.CountsReturns = true
	q.SetRules(r, f.now)
	f.push(q, 3)
	return q
}

// failuresIn takes all ready messages, and returns how often each has failed.
func (f *fixture) failuresIn(q *queue.Queue) (counts []int64) {
	out := newOutlet()
	f.consume(q, queue.Consumer{Session: queue.NewSession(9, out)})
	for _, d := range out.take() {
		counts = append(counts, d.Returns.Failures())
	}
	return counts
}

func TestOnlyTheDeliveryInProgressFails(t *testing.T) { // QQ-04
	for name, c := range map[string]struct {
		tag          queue.Tag // settled first, unless 0
		outcome, end queue.Outcome
		want         []int64
	}{
		"closed":                      {0, 0, queue.Closed, []int64{1, 0, 0}},
		"lost":                        {0, 0, queue.Abandoned, []int64{1, 0, 0}},
		"closed after an ack":         {1, queue.Acked, queue.Closed, []int64{0, 0}},
		"lost after an ack":           {1, queue.Acked, queue.Abandoned, []int64{1, 0}},
		"lost after a failure":        {1, queue.Failed, queue.Abandoned, []int64{1, 0, 0}},
		"closed, with prefetch given": {2, queue.Returned, queue.Closed, []int64{1, 0, 0}},
	} {
		f, s := newFixture(t), queue.NewSession(1, newOutlet())
		q := f.counting()
		f.consume(q, queue.Consumer{Session: s})
		if c.tag != 0 {
			f.settle(s, c.tag, false, c.outcome)
		}
		s.CloseSome(c.end, math.MaxInt)
		want(t, name, f.failuresIn(q), c.want)
	}
}

func TestMessageThatStopsBusyWorkersIsExcusedOnlyOnce(t *testing.T) { // QQ-04
	f := newFixture(t)
	q := f.counting()
	for range 2 {
		s := queue.NewSession(1, newOutlet())
		f.consume(q, queue.Consumer{Session: s})
		f.settle(s, 2, false, queue.Acked)
		s.CloseSome(queue.Closed, math.MaxInt)
	}
	want(t, "failures", f.failuresIn(q), []int64{1})
}

func TestSlowConsumersDoNotPassMessagesAroundForEver(t *testing.T) { // CONS-12
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.counting(), 1000)
	a, b := queue.NewSession(1, out), queue.NewSession(2, out)
	for _, s := range []*queue.Session{a, b} {
		c := queue.Consumer{Tag: "c", Session: s}
		c.UseCredit()
		f.consume(q, c).SetCredit(queue.Credit{Messages: 100, Bytes: queue.Unlimited})
		f.dispatch()
	}
	out.take()
	f.now += 1000
	f.look(a, b)
	for _, d := range out.take() {
		want(t, "session, mark and failure", []any{d.Session.Number, d.InDoubt, d.Returns.Failures() > 0}, []any{2, true, false})
	}
	f.settle(a, 0, true, queue.Acked)
	wantCounts(t, q, 0, 3)
	f.look(a, b)
	wantCounts(t, q, 0, 0)
	want(t, "journal", f.takeWritten(q), "ack 1-3")
}

func TestStandbyTakesOverFromALateSingleActiveConsumer(t *testing.T) { // CONS-12
	f, out := newFixture(t), newOutlet()
	q, r, s := f.durable(), queue.NoRules, queue.NewSession(1, out)
	r.SingleActive, r.AckTimeout = true, 1000
	q.SetRules(r, f.now)
	for _, tag := range []string{"late", "standby"} {
		f.grant(f.consumeOnCredit(q, queue.Consumer{Tag: tag, Session: s}), 10, queue.Unlimited, false)
	}
	f.push(q, 1)
	f.now += 1000
	f.look(s)
	want(t, "deliveries", out.words(), "late:1 standby:1+")
}

func TestLateAckRemovesDueMessagesAndFreesTheirKeys(t *testing.T) { // CONS-12
	f, s := newFixture(t), queue.NewSession(1, newOutlet())
	q := f.ruled(func(r *queue.Rules) { r.AckTimeout, r.Deduplication.Header = 1000, "key" })
	freedBy := func(o queue.Outcome) (keys int) {
		s.KeysFreedBy(0, true, o, func(*queue.Queue, segment.LSN) { keys++ })
		return keys
	}
	f.grant(f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s}), 10, queue.Unlimited, false)
	f.schedule(q, 10, 10, 10)
	f.pass(q, 10)
	want(t, "keys freed by a return", freedBy(queue.Untouched), 0)
	f.now += 1000
	f.look(s)
	wantCounts(t, q, 3, 0)
	want(t, "keys freed by the ack", freedBy(queue.Acked), 3)
	f.settle(s, 0, true, queue.Acked)
	wantCounts(t, q, 0, 0)
}
