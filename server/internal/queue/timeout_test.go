package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// look looks for what is overdue at the time when it should be looked for, and says what it found.
func (f *fixture) look(channels ...*queue.Session) string {
	f.Helper()
	at := f.agenda.NextTimeoutCheck()
	if at == 0 {
		return "never"
	}
	f.now = max(f.now, at)
	var found []string
	f.agenda.CheckTimeouts(f.now, slices.Values(channels), func(o queue.Overdue) {
		word := fmt.Sprintf("channel %d after %d", o.Session.Number, o.Timeout)
		if o.Consumer != nil {
			word = fmt.Sprintf("%s after %d", o.Consumer.Tag, o.Timeout)
		}
		found = append(found, word)
	})
	f.dispatch()
	return strings.Join(found, ", ")
}

// patient gives a queue how long it waits.
func (f *fixture) patient(q *queue.Queue, patience int64) *queue.Queue {
	r := q.Rules()
	r.AckTimeout = patience
	q.SetRules(r, f.now)
	return q
}

func TestChannelThatSettlesTooLateIsFound(t *testing.T) { // CONS-12
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.transient(), 1000)
	late, prompt := queue.NewSession(1, out), queue.NewSession(2, out)
	start := f.now
	want(t, "before there is anything", f.look(late, prompt), "")
	f.push(q, 3)
	for _, s := range []*queue.Session{late, late, prompt} {
		f.get(q, s, false)
	}
	f.settle(late, 1, false, queue.Acked)
	f.settle(prompt, 1, false, queue.Acked)
	f.now++
	var found string
	for rounds := 0; found == "" && rounds < 20; rounds++ {
		found = f.look(late, prompt)
	}
	want(t, "found", found, "channel 1 after 1000")
	if waited := f.now - start; waited < 1000 || waited > 1201 {
		t.Errorf("after %d ms", waited)
	}
	for range 20 {
		want(t, "found again", f.look(late, prompt), "")
	}
	late.Close()
	wantCounts(t, q, 1, 0)
}

func TestTimeoutChecksAreRareWhileConsumersKeepUp(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.transient(), 1_800_000)
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	start := f.now
	for range 10 {
		f.push(q, 1)
		f.look(s)
		f.settle(s, 0, true, queue.Acked)
	}
	if each := (f.now - start) / 10; each < 1_500_000 {
		t.Errorf("a look in %d ms", each)
	}
}

func TestShorterTimeoutAppliesToEarlierDeliveries(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.transient(), 1_800_000)
	s := queue.NewSession(1, out)
	f.push(q, 1)
	f.get(q, s, false)
	want(t, "with much patience", f.look(s), "")
	f.now += 5000
	f.patient(q, 1000)
	want(t, "with little", f.look(s), "channel 1 after 1000")
}

func TestConsumerTimeoutOverridesQueueTimeout(t *testing.T) { // CONS-05
	for patience, found := range map[int64]string{0: "channel 1 after 1000", -1: "", 300: "channel 1 after 300"} {
		f, out := newFixture(t), newOutlet()
		q := f.patient(f.transient(), 1000)
		s := queue.NewSession(1, out)
		f.consume(q, queue.Consumer{Tag: "c", Session: s, ConsumerRules: queue.ConsumerRules{AckTimeout: patience}})
		f.push(q, 1)
		got := ""
		for range 20 {
			got += f.look(s)
		}
		want(t, fmt.Sprint("patience ", patience), got, found)
	}
}

func TestConsumerOfAQuorumQueueLosesWhatIsOverdue(t *testing.T) { // CONS-12, chapter 26
	f, out := newFixture(t), newOutlet()
	q := f.queue(queue.Declaration{Durable: true, Quorum: true})
	q.Horizon().Raise(openHorizon)
	r := queue.NoRules
	r.CountsReturns, r.AckTimeout = true, 1000
	q.SetRules(r, f.now)
	slow, s := queue.NewSession(1, out), queue.NewSession(2, out)
	f.push(q, 3)
	f.consume(q, queue.Consumer{Tag: "slow", Session: slow, Limit: 2})
	want(t, "deliveries", out.words(), "slow:1 slow:2")
	f.consume(q, queue.Consumer{Tag: "other", Session: s, Limit: 3})
	want(t, "deliveries", out.words(), "other:3")
	f.settle(s, 1, false, queue.Acked)
	got := ""
	for range 15 {
		got += f.look(slow, s)
		out.room = 1 << 30
		if words := out.words(); words != "" {
			got += ": " + words
			f.settle(s, 0, true, queue.Acked)
		}
	}
	want(t, "found", got, "slow after 1000: other:1+ other:2+")
	want(t, "consumers", q.Consumers(), 1)
	f.settle(slow, 2, true, queue.Acked) // too late, and no fault
	want(t, "unsettled", slow.Unsettled(), 0)
	wantCounts(t, q, 0, 0)
	want(t, "journal", f.takeWritten(q), "ack 3-3, ack 1-2")
}

// What is settled out of order stays among what the channel holds until those before it are settled too.
func TestTimeoutChecksSkipSettledDeliveries(t *testing.T) { // CONS-12
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.transient(), 5000)
	f.patient(f.transient(), 1000) // there are looks long before the first delivery is overdue
	s := queue.NewSession(1, out)
	f.push(q, 2)
	f.get(q, s, false)
	f.get(q, s, false)
	f.settle(s, 2, false, queue.Acked)
	found, start := "", f.now
	for rounds := 0; found == "" && rounds < 50; rounds++ {
		found = f.look(s)
	}
	want(t, "found", found, "channel 1 after 5000")
	if waited := f.now - start; waited < 5000 {
		t.Errorf("after %d ms", waited)
	}
}

func TestQuorumTimeoutChecksSkipSettledDeliveries(t *testing.T) { // CONS-12
	f, out := newFixture(t), newOutlet()
	q := f.patient(f.queue(queue.Declaration{Durable: true, Quorum: true}), 1000)
	q.Horizon().Raise(openHorizon)
	s := queue.NewSession(1, out)
	f.push(q, 3)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.settle(s, 2, false, queue.Acked)
	found := ""
	for rounds := 0; found == "" && rounds < 20; rounds++ {
		found = f.look(s)
	}
	want(t, "found", found, "c after 1000")
	wantCounts(t, q, 2, 0)
}

func TestTimeoutChecksKeepAMinimumInterval(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	f.patient(f.transient(), 1).Delete()
	s := queue.NewSession(1, out)
	f.look(s)
	start := f.now
	for range 10 {
		f.look(s)
	}
	if each := (f.now - start) / 10; each < 100 {
		t.Errorf("a look in %d ms for a queue that is no more", each)
	}
}

func TestReturnedMessagesWait(t *testing.T) { // QQ-07
	for _, test := range []struct {
		failed, returned bool
		outcome          queue.Outcome
		want             []int64 // how long, return by return
	}{
		{true, true, queue.Failed, []int64{100, 200, 250, 250}},
		{true, true, queue.Returned, []int64{100, 100, 100, 100}},
		{true, false, queue.Failed, []int64{100, 200}},
		{true, false, queue.Returned, []int64{0, 0}},
		{false, true, queue.Failed, []int64{0, 0}},
		{false, true, queue.Returned, []int64{100, 100}},
	} {
		f, out := newFixture(t), newOutlet()
		q := f.queue(queue.Declaration{Durable: true, Quorum: true})
		q.Horizon().Raise(openHorizon)
		r := queue.NoRules
		r.CountsReturns, r.RetryFailed, r.RetryReturned, r.RetryMin, r.RetryMax = true, test.failed, test.returned, 100, 250
		q.SetRules(r, f.now)
		s := queue.NewSession(1, out)
		f.consume(q, queue.Consumer{Tag: "c", Session: s})
		f.push(q, 1)
		want(t, "deliveries", out.words(), "c:1")
		var waits []int64
		for range test.want {
			f.settle(s, 0, true, test.outcome)
			start := f.now
			if len(out.deliveries) == 0 {
				wantCounts(t, q, 0, 0)
				want(t, "retrying", q.Waiting().Retrying, 1)
				start++ // a wait is rounded up
				at, ok := f.agenda.NextTime()
				if !ok {
					t.Fatal("nothing waits")
				}
				f.now = at
				f.agenda.Tick(f.now)
				f.dispatch()
			}
			waits = append(waits, f.now-start)
			want(t, "deliveries", len(out.take()), 1)
		}
		want(t, fmt.Sprintf("%+v", test), waits, test.want)
	}
}

// The state lock is held for each look. A consumer that is late may have millions of deliveries.
func TestVeryManyOverdueDeliveriesGoBackInTurns(t *testing.T) {
	const n = 50_000
	f := newFixture(t)
	q := f.queue(queue.Declaration{Durable: true, Quorum: true})
	q.Horizon().Raise(openHorizon)
	r := queue.NoRules
	r.CountsReturns, r.AckTimeout = true, 1000
	q.SetRules(r, f.now)
	s := queue.NewSession(1, &sink{})
	f.push(q, n)
	for _, tag := range []string{"a", "b"} {
		if err := q.Consume(&queue.Consumer{Tag: tag, Session: s, Limit: n / 2}); err != nil {
			t.Fatal(err)
		}
	}
	f.dispatch()
	wantCounts(t, q, 0, n)
	f.now += 1000
	var ended []string
	for looks, back := 1, 0; back < n; looks++ {
		f.agenda.CheckTimeouts(f.now, slices.Values([]*queue.Session{s}), func(o queue.Overdue) { ended = append(ended, o.Consumer.Tag) })
		if more := q.Ready() - back; more > 16<<10 || more == 0 && looks > 20 {
			t.Fatalf("%d deliveries went back in look %d", more, looks)
		}
		if back = q.Ready(); back < n && f.agenda.NextTimeoutCheck() > f.now {
			t.Fatalf("the next look is in %d ms, when %d of %d are back", f.agenda.NextTimeoutCheck()-f.now, back, n)
		}
	}
	want(t, "ended", strings.Join(ended, " "), "a b")
	f.settle(s, 0, true, queue.Acked) // late, but nobody else has them
	wantCounts(t, q, 0, 0)
}
