package queue_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestTagsCountEveryHandOut(t *testing.T) { // ACK-01
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s, other := queue.NewSession(1, out), queue.NewSession(2, out)
	f.push(q, 4)
	take := func(s *queue.Session, noAck bool) queue.Tag {
		if found, err := f.get(q, s, noAck); !found || err != nil {
			t.Fatalf("get: %v, %v", found, err)
		}
		return out.take()[0].Tag
	}
	want(t, "first", take(s, true), queue.Tag(1))
	want(t, "after a no-ack", take(s, false), queue.Tag(2))
	want(t, "another channel", take(other, false), queue.Tag(1))
	f.consume(q, queue.Consumer{Tag: "c", Session: s, NoAck: true})
	want(t, "deliver follows get", out.take()[0].Tag, queue.Tag(3))
}

// heldTags makes a channel that has been given tags 1 to 6, of which 3 was no-ack and 5 is acked.
func heldTags(f *fixture) (*queue.Queue, *queue.Session, *outlet) {
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 6)
	for tag := range 6 {
		if found, err := f.get(q, s, tag+1 == 3); !found || err != nil {
			f.Fatalf("get: %v, %v", found, err)
		}
	}
	out.take()
	f.settle(s, 5, false, queue.Acked)
	return q, s, out
}

func TestOnlyOutstandingTagsCanBeSettled(t *testing.T) { // ACK-02, ACK-03
	for _, test := range []struct {
		name     string
		tag      queue.Tag
		multiple bool
		left     int // unsettled afterwards; -1 is an unknown tag
	}{
		{"one", 2, false, 3},
		{"the last", 6, false, 3},
		{"no-ack", 3, false, -1},
		{"settled", 5, false, -1},
		{"never issued", 7, false, -1},
		{"far away", 1 << 63, false, -1},
		{"zero", 0, false, -1},
		{"up to one", 1, true, 3},
		{"up to one in the middle", 4, true, 1},
		{"up to the last", 6, true, 0},
		{"all", 0, true, 0},
		{"up to a no-ack", 3, true, -1},
		{"up to a settled one", 5, true, -1},
		{"up to one never issued", 7, true, -1},
	} {
		for _, outcome := range []queue.Outcome{queue.Acked, queue.Rejected, queue.Returned} {
			t.Run(test.name, func(t *testing.T) {
				f := newFixture(t)
				q, s, _ := heldTags(f)
				err := s.Settle(test.tag, test.multiple, outcome)
				if test.left < 0 {
					if !errors.Is(err, queue.ErrUnknownTag) {
						t.Errorf("error %v", err)
					}
					wantCounts(t, q, 0, 4)
					want(t, "unsettled", s.Unsettled(), 4)
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				want(t, "unsettled", s.Unsettled(), test.left)
				ready := 0
				if outcome == queue.Returned {
					ready = 4 - test.left
				}
				wantCounts(t, q, ready, test.left)
			})
		}
	}
}

func TestSettlingAllOfNothingIsNoError(t *testing.T) { // ACK-03
	s := queue.NewSession(1, newOutlet())
	for _, outcome := range []queue.Outcome{queue.Acked, queue.Rejected, queue.Returned} {
		if err := s.Settle(0, true, outcome); err != nil {
			t.Errorf("outcome %d: %v", outcome, err)
		}
		if err := s.Settle(0, false, outcome); !errors.Is(err, queue.ErrUnknownTag) {
			t.Errorf("outcome %d, not multiple: %v", outcome, err)
		}
	}
}

func TestTagOfAnotherChannelIsUnknown(t *testing.T) { // ACK-09
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.push(q, 1)
	if err := queue.NewSession(2, out).Settle(1, false, queue.Acked); !errors.Is(err, queue.ErrUnknownTag) {
		t.Errorf("error %v", err)
	}
	wantCounts(t, q, 0, 1)
}

func TestReturnedMessagesKeepTheirPlace(t *testing.T) { // ACK-04
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s, other := queue.NewSession(1, out), queue.NewSession(2, out)
	c := f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.push(q, 5)
	out.take()
	c.Cancel()
	f.push(q, 2)
	for _, tag := range []queue.Tag{4, 1, 2} {
		f.settle(s, tag, false, queue.Returned)
	}
	f.consume(q, queue.Consumer{Tag: "d", Session: other})
	want(t, "deliveries", out.words(), "d:1+ d:2+ d:4+ d:6 d:7")
	f.settle(s, 3, false, queue.Returned)
	want(t, "one more", out.words(), "d:3+")
}

func TestReturnedMessageGoesToTheNextInTurn(t *testing.T) {
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	a, b := queue.NewSession(1, out), queue.NewSession(2, out)
	f.consume(q, queue.Consumer{Tag: "a", Session: a})
	f.consume(q, queue.Consumer{Tag: "b", Session: b})
	f.push(q, 1)
	f.settle(a, 1, false, queue.Returned)
	want(t, "deliveries", out.words(), "a:1 b:1+")
}

func TestRejectedMessagesAreGone(t *testing.T) { // ACK-05
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 2})
	f.push(q, 3)
	f.settle(s, 2, true, queue.Rejected)
	want(t, "deliveries", out.words(), "c:1 c:2 c:3")
	wantCounts(t, q, 0, 1)
}

func TestRecoverReturnsEverythingOfTheChannel(t *testing.T) { // ACK-06
	f := newFixture(t)
	a, b, out := f.transient(), f.transient(), newOutlet()
	s, other := queue.NewSession(1, out), queue.NewSession(2, out)
	f.consume(a, queue.Consumer{Tag: "a", Session: s})
	f.consume(b, queue.Consumer{Tag: "o", Session: other})
	f.push(a, 2)
	f.push(b, 1)
	if found, err := f.get(b, s, false); found || err != nil {
		t.Fatalf("get: %v, %v", found, err)
	}
	f.settle(s, 1, false, queue.Acked)
	out.take()
	s.Recover()
	wantCounts(t, a, 1, 0)
	wantCounts(t, b, 0, 1) // the other channel's
	f.dispatch()
	d := out.take()
	if len(d) != 1 || d[0].LSN != 2 || !d[0].Redelivered || d[0].Tag != 3 {
		t.Errorf("deliveries after recover: %+v", d)
	}
	want(t, "unsettled", s.Unsettled(), 1)
}

func TestCloseReturnsEverythingAndEndsConsumers(t *testing.T) { // ERR-05
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s, other := queue.NewSession(1, out), queue.NewSession(2, out)
	f.consume(q, queue.Consumer{Tag: "a", Session: s})
	f.consume(q, queue.Consumer{Tag: "b", Session: s})
	f.push(q, 4)
	out.take()
	f.settle(s, 2, false, queue.Acked)
	s.Close()
	f.dispatch()
	want(t, "consumers", q.Consumers(), 0)
	wantCounts(t, q, 3, 0)
	f.consume(q, queue.Consumer{Tag: "o", Session: other})
	want(t, "deliveries", out.words(), "o:1+ o:3+ o:4+")
	s.Close() // twice is once
	wantCounts(t, q, 0, 3)
}

func TestPurgeTakesOnlyWhatIsReady(t *testing.T) { // QUEUE-14
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 2})
	f.push(q, 5)
	want(t, "purged", q.Purge(queue.EveryRecord), 3)
	want(t, "purged again", q.Purge(queue.EveryRecord), 0)
	wantCounts(t, q, 0, 2)
	f.settle(s, 0, true, queue.Returned)
	want(t, "what was held", out.words(), "c:1 c:2 c:1+ c:2+")
}

func TestRedeliveredIsOfTheMessageNotOfTheConsumer(t *testing.T) { // ACK-07
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 2)
	if found, err := f.get(q, s, false); !found || err != nil {
		t.Fatalf("get: %v, %v", found, err)
	}
	f.settle(s, 1, false, queue.Returned)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(2, out)})
	want(t, "deliveries", out.words(), "get:1 c:1+ c:2")
}

// What a policy changes between the two steps of a commit does not bring a message back.
func TestCommitAppliesUnloggedSettlements(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	r := queue.NoRules
	r.DeadLetters = true
	q.SetRules(r, f.now)
	s := queue.NewSession(1, out)
	f.push(q, 2)
	f.get(q, s, false)
	f.get(q, s, false)
	if err := s.Reserve(1, false, queue.Rejected); err != nil {
		t.Fatal(err)
	}
	if err := s.Reserve(2, false, queue.Acked); err != nil {
		t.Fatal(err)
	}
	told := ""
	s.Reserved(func(_ *queue.Queue, _ *queue.ConsumerRef, what queue.Settlement, lsn segment.LSN) {
		told += reasons[what.Reason] + " "
	})
	want(t, "told to the log", told, "dead ack ")
	q.SetRules(queue.NoRules, f.now) // a policy takes the exchange away
	s.Commit()
	f.dispatch()
	wantCounts(t, q, 0, 0)
	want(t, "journal", f.takeWritten(q), "reject 1-1")
}
