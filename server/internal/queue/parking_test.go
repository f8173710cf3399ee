package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// parking makes a queue with one retry of 10 ms.
func (f *fixture) parking(change func(*queue.Rules)) *queue.Queue {
	return f.ruled(func(r *queue.Rules) {
		r.RetryDelays = queue.MakeDelays([]int64{10})
		change(r)
	})
}

// attempt gets the next message, settles it, and waits for as long as a retry takes.
func (f *fixture) attempt(q *queue.Queue, o queue.Outcome) {
	f.Helper()
	s := queue.NewSession(1, newOutlet())
	if found, err := f.get(q, s, false); !found {
		f.Fatalf("no message: %v", err)
	}
	f.settle(s, 1, false, o)
	f.pass(q, 11)
}

func (f *fixture) releaseParked(q *queue.Queue) {
	f.Helper()
	parked, err := q.Waits().List(nil, queue.Parked, 0, 100)
	want(f, "listing", err, nil)
	for _, w := range parked {
		q.Waits().BeginRelease(&w, f.now)
		q.Waits().EndRelease(w)
	}
	f.pass(q, 1)
}

func TestUnparkedMessagesOutliveTTLAndLengthLimits(t *testing.T) {
	for name, change := range map[string]func(*queue.Rules){
		"ttl":    func(r *queue.Rules) { r.TTL = 100 },
		"length": func(r *queue.Rules) { r.MaxLength = 1 },
		"bytes":  func(r *queue.Rules) { r.MaxBytes, r.DropsLowest = 10, true },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			q := f.parking(change)
			for range 3 {
				f.schedule(q, 0)
				f.attempt(q, queue.Rejected)
				f.attempt(q, queue.Rejected)
			}
			f.checkpoint(q)
			f.pass(q, 1000)
			f.schedule(q, 0)
			f.releaseParked(q)
			f.attempt(q, queue.Rejected)
			wantCounts(t, q, 4, 0)
			want(t, "removed", q.Stats().Removed(), queue.Removed{})

			f.checkpoint(q)
			entries, err := f.store.LoadQueue(q.ID)
			want(t, "load", err, nil)
			f.agenda = &queue.Agenda{}
			restarted := queue.New(q.Declaration, entries, f.agenda)
			restarted.SetRules(q.Rules(), f.now)
			want(t, "recovery", restarted.Recovered(), nil)
			f.dispatch()
			wantCounts(t, restarted, 4, 0)
		})
	}
}

func TestLengthLimitDropsOnlyUntriedMessagesOfAQueueThatParks(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.MaxLength = 1 })
	f.push(q, 1)
	f.attempt(q, queue.Rejected)
	f.push(q, 3)
	f.attempt(q, queue.Acked)
	f.push(q, 1)
	want(t, "log", f.takeWritten(q), "drop 2-3, ack 1-1, drop 4-4")
	want(t, "removed", q.Stats().Removed(), queue.Removed{segment.RemovedMaxLength: 3, segment.RemovedAcked: 1})
}

func TestMessageThatExpiresDuringItsRetryIsParked(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.TTL = 5 })
	f.push(q, 2)
	f.attempt(q, queue.Rejected)
	want(t, "parked", q.Waiting().Parked, 1)
	want(t, "log", f.takeWritten(q), "expire 2-2")
}

func TestDeliveryLimitParksAndAReleaseStartsItOver(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.CountsReturns, r.DeliveryLimit = true, 2 })
	f.push(q, 1)
	for range 2 {
		for range 3 {
			f.attempt(q, queue.Failed)
		}
		want(t, "parked", q.Waiting().Parked, 1)
		f.releaseParked(q)
	}
	wantCounts(t, q, 1, 0)
}

func TestReleaseStartsTheDeliveryLimitOverWithADeadLetterExchange(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.CountsReturns, r.DeliveryLimit, r.DeadLetters = true, 2, true })
	f.push(q, 1)
	for range 2 {
		for range 3 {
			f.attempt(q, queue.Failed)
		}
		f.agenda.TakeDeaths(nil, f.now)[0].DropFor(segment.RemovedUnroutable)
		f.releaseParked(q)
	}
	wantCounts(t, q, 1, 0)
}

func TestLastRetryIsParkedIfItsDeadLetterGoesNowhere(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.DeadLetters = true })
	f.push(q, 1)
	f.attempt(q, queue.Rejected)
	f.attempt(q, queue.Rejected)
	f.agenda.TakeDeaths(nil, f.now)[0].DropFor(segment.RemovedUnroutable)
	want(t, "parked", q.Waiting().Parked, 1)
}

func TestQueueDoesNotExpireWhileMessagesWait(t *testing.T) {
	f := newFixture(t)
	q := f.parking(func(r *queue.Rules) { r.Expires = 100 })
	f.schedule(q, 1000)
	f.pass(q, 999)
	f.pass(q, 1)
	f.attempt(q, queue.Rejected)
	f.attempt(q, queue.Rejected)
	f.pass(q, 1000)
	f.releaseParked(q)
	want(t, "expired queues", len(f.agenda.TakeExpired()), 0)
	f.pass(q, 100)
	want(t, "expired queues later", len(f.agenda.TakeExpired()), 1)
}
