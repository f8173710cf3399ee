package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestSamplesTellOfTheLastSeconds(t *testing.T) {
	var s queue.Samples[int]
	for _, look := range []struct{ at, of, earlier, since int }{
		{1_000, 10, 10, 0}, // nobody has looked before
		{2_000, 20, 10, 1_000},
		{5_000, 30, 10, 4_000},
		{6_000, 40, 10, 5_000}, // far enough behind the first to be kept
		{7_000, 50, 10, 6_000}, // the one just kept is too near
		{11_000, 60, 40, 5_000},
		{12_000, 70, 40, 6_000},
		{100_000, 80, 60, 89_000}, // whoever looks now and then learns of the time between
	} {
		earlier, since := s.Look(int64(look.at), look.of)
		if earlier != look.earlier || since != int64(look.since) {
			t.Errorf("at %d: %d, %d ms ago; want %d, %d", look.at, earlier, since, look.earlier, look.since)
		}
	}
}

func TestQueueTrafficIsCounted(t *testing.T) {
	f := newFixture(t)
	q := f.durable()
	s := queue.NewSession(1, &sink{})
	f.fill(q, 10, never)
	f.write()
	for range 2 {
		if _, err := q.Take(s, false, 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Settle(1, false, queue.Returned); err != nil {
		t.Fatal(err)
	}
	if err := q.Consume(&queue.Consumer{Tag: "c", Session: s, Limit: 3}); err != nil {
		t.Fatal(err)
	}
	f.dispatch()
	f.settle(s, 0, true, queue.Acked)
	f.dispatch()
	want(t, "counts", q.Stats().Counts(), queue.Counts{Published: 10, Got: 2, Delivered: 6, Redelivered: 1, Acked: 4})
	ofChannel := queue.Counts{Got: 2, Delivered: 6, Redelivered: 1, Acked: 4}
	want(t, "counts of the channel", s.Counts(), ofChannel)
	want(t, "counts of all queues", f.agenda.Totals().Classic.Counts, ofChannel)
	q.Pause(true)
	f.settle(s, 0, true, queue.Acked)
	f.dispatch()
	wantCounts(t, q, 3, 0)
	q.Pause(false)
	f.dispatch()
	wantCounts(t, q, 0, 3)
	if held, ok := s.Oldest(); !ok || held.Queue != q {
		t.Errorf("oldest: %+v", held)
	}
}
