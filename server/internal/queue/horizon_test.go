package queue_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestNothingIsHandedOutBeforeTheLogKnows(t *testing.T) {
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	f.push(q, 2)
	want(t, "journal of a queue nobody consumes", f.takeWritten(q), "")

	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), NoAck: false})
	want(t, "before the journal is written", out.words(), "")
	wantCounts(t, q, 2, 0)
	if !f.agenda.HasJournal() {
		t.Fatal("nobody asks for a horizon")
	}
	want(t, "journal", f.takeWritten(q), "horizon open")
	want(t, "after it", out.words(), "c:1 c:2")
	f.push(q, 2)
	want(t, "the horizon is open for what comes", out.words(), "c:3 c:4")
	want(t, "journal", f.takeWritten(q), "")
}

func TestGetWaitsForTheHorizonToo(t *testing.T) {
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	s := queue.NewSession(1, out)
	if found, err := f.get(q, s, false); found || err != nil {
		t.Errorf("get from an empty queue: %v, %v", found, err)
	}
	f.push(q, 1)
	if found, err := f.get(q, s, false); found || !errors.Is(err, queue.ErrBehindHorizon) {
		t.Fatalf("get before the journal is written: %v, %v", found, err)
	}
	wantCounts(t, q, 1, 0)
	want(t, "journal", f.takeWritten(q), "horizon open")
	if found, err := f.get(q, s, false); !found || err != nil {
		t.Fatalf("get: %v, %v", found, err)
	}
	want(t, "delivery", out.words(), "get:1")
}

func TestQueuesThatEndWithTheBrokerHaveNoHorizon(t *testing.T) {
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	c := f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.push(q, 2)
	want(t, "deliveries", out.words(), "c:1 c:2")
	f.settle(s, 1, false, queue.Acked)
	f.settle(s, 2, false, queue.Rejected)
	c.Cancel()
	q.Rest()
	f.push(q, 1)
	want(t, "purged", q.Purge(queue.EveryRecord), 1)
	want(t, "journal", f.takeWritten(q), "ack 1-1, reject 2-2, purge 1-3")
	if to, ok := q.Horizon().Next(); ok {
		t.Errorf("horizon %d", to)
	}
	q.TakeJournal(nil, func(_ *queue.ConsumerRef, what queue.Settlement, ranges []segment.Range) {
		reason := what.Reason
		t.Errorf("the queue gathers a journal that nobody takes: %d %v", reason, ranges)
	})
}

func TestHorizonFallsWhenTheLastConsumerLeaves(t *testing.T) { // ACK-07
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	s := queue.NewSession(1, out)
	a := f.consume(q, queue.Consumer{Tag: "a", Session: s, Limit: 1})
	b := f.consume(q, queue.Consumer{Tag: "b", Session: s, Limit: 1})
	want(t, "journal", f.takeWritten(q), "horizon open")
	f.push(q, 3)
	a.Cancel()
	want(t, "one of two leaves", f.takeWritten(q), "")
	b.Cancel()
	want(t, "the last leaves", f.takeWritten(q), "horizon 2")
	f.push(q, 1)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
	want(t, "the next comes", f.takeWritten(q), "horizon 3")
}

func TestHorizonStaysWhenAConsumerComesBeforeTheFallIsWritten(t *testing.T) {
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	q.Horizon().Raise(openHorizon)
	s := queue.NewSession(1, out)
	a := f.consume(q, queue.Consumer{Tag: "a", Session: s})
	a.Cancel()
	b := f.consume(q, queue.Consumer{Tag: "b", Session: s})
	f.push(q, 2)
	want(t, "journal", f.takeWritten(q), "")
	want(t, "deliveries", out.words(), "b:1 b:2")
	b.Cancel()
	want(t, "journal", f.takeWritten(q), "horizon 2")
}

func TestConsumerThatComesBetweenFallAndItsWritingWaits(t *testing.T) {
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	q.Horizon().Raise(openHorizon)
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "a", Session: s}).Cancel()
	f.push(q, 2)

	// The journal writer has taken the fall and is about to write it: from here on the log may say that
	// nothing was handed out.
	f.agenda.TakeJournal(nil)
	to, ok := q.Horizon().Next()
	if !ok || to != 0 {
		t.Fatalf("horizon %d, %v; want a fall to 0", to, ok)
	}
	f.consume(q, queue.Consumer{Tag: "b", Session: s})
	want(t, "before the rise is written", out.words(), "")
	q.Horizon().Raise(to) // the fall is written
	f.dispatch()
	want(t, "after the fall is written", out.words(), "")
	want(t, "journal", f.takeWritten(q), "horizon open")
	want(t, "after the rise is written", out.words(), "b:1 b:2")
}

// endIntervals lets intervals of the horizon end, and writes the journal after each.
func (f *fixture) endIntervals(intervals int) {
	for range intervals {
		f.now += 250
		f.agenda.Tick(f.now)
		f.settleDown()
	}
}

func TestHorizonOfIdleConsumersIsExact(t *testing.T) { // ACK-07
	for name, consume := range map[string]func(*fixture, *queue.Queue, *queue.Session){
		"gets": func(f *fixture, q *queue.Queue, s *queue.Session) {
			f.push(q, 300)
			for s.Last() < 5 {
				_, _ = f.get(q, s, false)
				f.settleDown()
			}
		},
		"a worker in a backlog": func(f *fixture, q *queue.Queue, s *queue.Session) {
			f.push(q, 300)
			f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 2})
			for tag := range queue.Tag(3) {
				f.settleDown()
				f.settle(s, tag+1, false, queue.Acked)
			}
		},
		"a worker that a burst overtakes": func(f *fixture, q *queue.Queue, s *queue.Session) {
			f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 5})
			f.settleDown()
			f.push(q, 300)
		},
		"a paused queue": func(f *fixture, q *queue.Queue, s *queue.Session) {
			f.consume(q, queue.Consumer{Tag: "c", Session: s})
			f.settleDown()
			f.push(q, 5)
			q.Pause(true)
			f.push(q, 295)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			q, s := f.queue(queue.Declaration{Durable: true}), queue.NewSession(1, newOutlet())
			consume(f, q, s)
			f.settleDown()
			f.endIntervals(2)
			f.push(q, 1)
			f.endIntervals(1)
			want(t, "deliveries", s.Last(), 5)
			want(t, "horizon", q.Horizon().At(), 5)
			if at, set := f.agenda.NextTime(); set {
				t.Errorf("an idle queue has a timer at %d", at)
			}
		})
	}
}

func TestHorizonNeverCoversMoreThanTheFirstPrefetch(t *testing.T) {
	f := newFixture(t)
	q := f.queue(queue.Declaration{Durable: true})
	f.push(q, 300)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Limit: 10})
	f.settleDown()
	f.endIntervals(3)
	want(t, "journal", f.takeWritten(q), "horizon 10")
}

func TestSteadyConsumerDoesNotWaitForTheHorizon(t *testing.T) {
	for _, perInterval := range []int{2, 50, 2000} {
		f := newFixture(t)
		q, s := f.queue(queue.Declaration{Durable: true}), queue.NewSession(1, newOutlet())
		f.push(q, 30*perInterval)
		f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
		f.settleDown()
		for interval := range 10 {
			for range perInterval {
				last := s.Last()
				f.settle(s, last, false, queue.Acked)
				if s.Last() == last && interval > 0 {
					t.Fatalf("at %d messages per interval, delivery %d waits for a sync", perInterval, last+1)
				} else if s.Last() == last {
					f.settleDown()
				}
			}
			f.endIntervals(1)
			if ahead := q.Horizon().At() - segment.LSN(s.Last()); perInterval < 100 && ahead > segment.LSN(8*perInterval) {
				t.Fatalf("at %d messages per interval, the horizon is %d ahead", perInterval, ahead)
			}
		}
	}
}

func TestHorizonStaysOpenWhileTheDiskIsLow(t *testing.T) {
	f := newFixture(t)
	q := f.queue(queue.Declaration{Durable: true})
	f.agenda.DiskIsLow = true
	f.push(q, 300)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Limit: 1})
	f.settleDown()
	f.endIntervals(3)
	want(t, "journal", f.takeWritten(q), "horizon open")
}

func TestMessageDoesNotExpireWhileItWaitsForTheHorizon(t *testing.T) { // TTL-04
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	q.Push(queue.Message{LSN: 1, Time: f.now, Expiration: 0})
	f.dispatch()
	f.now += 20
	f.agenda.Tick(f.now)
	f.settleDown()
	want(t, "deliveries", out.words(), "c:1")
}

func TestRecoveryMarksPossibleDeliveries(t *testing.T) { // ACK-07, DUR-01
	f := newFixture(t)
	d := queue.Declaration{ID: 77, Name: "q", Durable: true}
	entries := f.store.NewQueue(d.ID)
	q := queue.New(d, entries, f.agenda)
	for lsn := range segment.LSN(6) {
		f.add(q, lsn+1, 1, lsn+1 == 3)
	}
	entries.SetHorizon(4) // as the replay found it
	if err := q.Recovered(); err != nil {
		t.Fatal(err)
	}
	wantCounts(t, q, 5, 0) // the transient one is gone

	out := newOutlet()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	want(t, "up to the horizon that the log has", out.words(), "c:1+ c:2+ c:4+")
	want(t, "journal", f.takeWritten(q), "horizon open")
	want(t, "beyond it", out.words(), "c:5 c:6")
}

func TestRecoveredOpenHorizonDoesNotMarkLaterMessages(t *testing.T) { // ACK-07
	f := newFixture(t)
	d := queue.Declaration{ID: 78, Name: "q", Durable: true}
	entries := f.store.NewQueue(d.ID)
	q := queue.New(d, entries, f.agenda)
	f.add(q, 1, 1, false)
	entries.SetHorizon(openHorizon)
	if err := q.Recovered(); err != nil {
		t.Fatal(err)
	}
	f.add(q, 2, 1, false)                 // handed to nobody
	if err := q.Recovered(); err != nil { // the next crash
		t.Fatal(err)
	}
	out := newOutlet()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.settleDown()
	want(t, "deliveries", out.words(), "c:1+ c:2")
}

func TestLoweredHorizonDoesNotMarkLaterMessages(t *testing.T) { // ACK-07
	f := newFixture(t)
	q, out := f.queue(queue.Declaration{Durable: true}), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 1)
	f.consume(q, queue.Consumer{Tag: "a", Session: s})
	f.settleDown()
	s.Close()
	f.settleDown()
	f.push(q, 1) // after the consumer left: handed to nobody
	if err := q.Recovered(); err != nil {
		t.Fatal(err)
	}
	out.take()
	f.consume(q, queue.Consumer{Tag: "b", Session: queue.NewSession(2, out)})
	f.settleDown()
	want(t, "deliveries after a restart", out.words(), "b:1+ b:2")
}
