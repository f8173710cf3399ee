package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// consumeOnCredit starts a consumer that has no credit yet.
func (f *fixture) consumeOnCredit(q *queue.Queue, c queue.Consumer) *queue.Consumer {
	f.Helper()
	c.UseCredit()
	return f.consume(q, c)
}

func (f *fixture) grant(c *queue.Consumer, messages, bytes int64, drain bool) {
	c.SetCredit(queue.Credit{Messages: messages, Bytes: bytes, Used: c.Credit().Used, Drain: drain})
	f.dispatch()
}

// reports describes the credit reports since the last call.
func (f *fixture) reports() string {
	var words []string
	for _, r := range f.agenda.TakeCreditReports() {
		words = append(words, fmt.Sprintf("%s used %d drained %t active %t", r.Consumer.Tag, r.Credit.Used, r.Drained, r.Active))
	}
	return strings.Join(words, ", ")
}

// follow does what the broker does for browsers.
func (f *fixture) follow() {
	for choice := new(queue.Choice); f.agenda.TakeChoosing(choice); f.dispatch() {
		lsns, caughtUp, err := choice.Consumer.Follow(nil, 2)
		for len(lsns) == 0 && !caughtUp && err == nil {
			lsns, caughtUp, err = choice.Consumer.Follow(nil, 2)
		}
		want(f, "error", err, nil)
		var found []queue.Message
		for _, lsn := range lsns {
			found = append(found, queue.Message{LSN: lsn, Size: uint32(lsn)})
		}
		if len(found) > 0 {
			choice.Show(found)
		}
	}
}

func TestCreditDoesNotReturnWithSettlements(t *testing.T) { // A1-CRED-02
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 5)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s})
	want(t, "without credit", out.words(), "")
	f.grant(c, 2, queue.Unlimited, false)
	f.settle(s, 2, true, queue.Acked)
	want(t, "with two", out.words(), "c:1 c:2")
	f.grant(c, -1, queue.Unlimited, false)
	want(t, "with less than none", out.words(), "")
	f.grant(c, queue.Unlimited, queue.Unlimited, false)
	want(t, "without a limit", out.words(), "c:3 c:4 c:5")
}

// The fixture's messages have as many bytes as their record's number.
func TestByteCreditIsNeverExceededAndSkipsNothing(t *testing.T) {
	for name, start := range map[string]func(f *fixture, c queue.Consumer) (*queue.Queue, queue.Consumer){
		"queue": func(f *fixture, c queue.Consumer) (*queue.Queue, queue.Consumer) { return f.durable(), c },
		"selector": func(f *fixture, c queue.Consumer) (*queue.Queue, queue.Consumer) {
			c.Selector = multipleOf(1)
			return f.durable(), c
		},
		"stream": func(f *fixture, c queue.Consumer) (*queue.Queue, queue.Consumer) {
			c.Reading = &queue.Reading{Start: queue.StartFirst}
			return f.stream(queue.NoRules), c
		},
		"browser": func(f *fixture, c queue.Consumer) (*queue.Queue, queue.Consumer) {
			c.Reading, c.Browses = &queue.Reading{}, true
			return f.durable(), c
		},
	} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			q, consumer := start(f, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
			f.push(q, 5)
			c := f.consumeOnCredit(q, consumer)
			grant := func(bytes int64, drain bool) string {
				f.grant(c, 10, bytes, drain)
				if c.Browses {
					f.follow()
				} else {
					f.testSelectors()
				}
				return out.words()
			}
			want(t, "5 bytes", grant(5, false), "c:1 c:2")
			want(t, "bytes left", c.Credit().Bytes, 2)
			want(t, "7 bytes", grant(7, false), "c:3 c:4")
			want(t, "reports", f.reports(), "")
			want(t, "a drain", grant(100, true), "c:5")
			want(t, "reports", f.reports(), "c used 14 drained true active true")
			f.push(q, 1)
			want(t, "after the drain", out.words(), "")
			want(t, "with new credit", grant(6, false), "c:6")
		})
	}
}

func TestMessageThatIsTooLargeForOneConsumerGoesToAnother(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	small, large := f.consumeOnCredit(q, queue.Consumer{Tag: "small", Session: s}), f.consumeOnCredit(q, queue.Consumer{Tag: "large", Session: s})
	f.grant(small, 10, 2, false)
	f.grant(large, 10, queue.Unlimited, false)
	f.push(q, 4)
	want(t, "deliveries", out.words(), "small:1 large:2 large:3 large:4")
}

func TestDrainWaitsWhileReadyMessagesCannotBeSent(t *testing.T) { // A1-CRED-03
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 2)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s})
	s.SetStalled(true)
	f.grant(c, 5, queue.Unlimited, true)
	want(t, "while stalled", out.words()+f.reports(), "")
	s.SetStalled(false)
	s.Resume()
	f.dispatch()
	want(t, "deliveries", out.words(), "c:1 c:2")
	want(t, "reports", f.reports(), "c used 5 drained true active true")
}

func TestDrainEndsIfTheQueueIsEmptiedWhileItWaits(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 1)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s})
	s.SetStalled(true)
	f.grant(c, 5, queue.Unlimited, true)
	found, _ := f.get(q, s, true)
	want(t, "found", found, true)
	s.SetStalled(false)
	s.Resume()
	f.dispatch()
	want(t, "reports", f.reports(), "c used 5 drained true active true")
}

func TestDrainOfASelectorEndsAtTheEndOfTheQueue(t *testing.T) { // A1-SEL-03
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.push(q, 2500)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: multipleOf(2400)})
	f.grant(c, 5, queue.Unlimited, true)
	want(t, "before the test", f.reports(), "")
	f.testSelectors()
	want(t, "deliveries", out.words(), "c:2400")
	want(t, "reports", f.reports(), "c used 5 drained true active true")
}

func TestDrainThatIsWithdrawnOrCancelledIsNotReported(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 1)
	s.SetStalled(true)
	withdrawn, cancelled := f.consumeOnCredit(q, queue.Consumer{Tag: "w", Session: s}), f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s})
	f.grant(withdrawn, 5, queue.Unlimited, true)
	f.grant(cancelled, 5, queue.Unlimited, true)
	f.grant(withdrawn, 5, queue.Unlimited, false)
	cancelled.Cancel()
	s.SetStalled(false)
	s.Resume()
	f.dispatch()
	want(t, "deliveries and reports", out.words()+f.reports(), "w:1")
}

func TestBrowserIsShownReadyMessagesOnce(t *testing.T) { // A1-BRW-01, A1-BRW-03
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 3)
	f.schedule(q, 100)
	f.consume(q, queue.Consumer{Tag: "worker", Session: s, Limit: 1})
	b := f.consumeOnCredit(q, queue.Consumer{Tag: "b", Session: s, NoAck: true, Browses: true, Reading: &queue.Reading{}})
	f.grant(b, 10, queue.Unlimited, false)
	f.follow()
	want(t, "deliveries", out.words(), "worker:1 b:2 b:3")
	f.push(q, 1)
	f.follow()
	want(t, "after another message", out.words(), "b:5")
	want(t, "ready", q.Ready(), 3)
}

func TestReturnsOfAConsumerWithCreditAreCountedInAClassicQueue(t *testing.T) { // A1-OUT-30
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 1)
	f.grant(f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s}), 3, queue.Unlimited, false)
	f.settle(s, 1, false, queue.Returned)
	f.settle(s, 2, false, queue.Failed)
	returns := out.take()[2].Returns
	want(t, "failures and acquisitions", [2]int64{returns.Failures(), returns.Acquisitions()}, [2]int64{1, 2})
}

func TestConsumerWithCreditLosesOnlyTheOverdueDelivery(t *testing.T) { // A1-OUT-20
	f, out := newFixture(t), newOutlet()
	q, s := f.patient(f.durable(), 1000), queue.NewSession(1, out)
	f.push(q, 1)
	f.grant(f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s}), 2, queue.Unlimited, false)
	want(t, "at first", f.look(s), "")
	want(t, "later", f.look(s), "c after 1000")
	want(t, "deliveries", out.words(), "c:1")
	f.settle(s, 1, false, queue.Returned)
	want(t, "after it has settled", out.words(), "c:1+")
	wantCounts(t, q, 0, 1)
}

func TestPendingListsWhatCanBeSettledInARange(t *testing.T) {
	const n = 40_000 // the oldest are packed
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, n)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	for _, from := range []queue.Tag{1, 1022, n - 4} {
		f.settle(s, from+1, false, queue.Acked)
		want(t, "reserve", s.Reserve(from+2, false, queue.Acked), nil)
		var tags []queue.Tag
		for _, p := range s.AppendPending(nil, from, from+4, 10) {
			tags = append(tags, p.Tag)
		}
		if want := []queue.Tag{from, from + 3, from + 4}; !slices.Equal(tags, want) {
			t.Errorf("pending: %v, want %v", tags, want)
		}
	}
	want(t, "all", len(s.AppendPending(nil, 1, 2*n, 2*n)), n-6)
	want(t, "a few", len(s.AppendPending(nil, 1, n, 7)), 7)
}
