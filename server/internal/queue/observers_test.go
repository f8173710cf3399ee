package queue_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// find does what somebody does who finds messages for observers.
func (f *fixture) find(lsns ...segment.LSN) {
	f.Helper()
	var choice queue.Choice
	if !f.agenda.TakeChoosing(&choice) {
		f.Fatal("no observer wants messages")
	}
	var messages []queue.Message
	for _, lsn := range lsns {
		messages = append(messages, queue.Message{LSN: lsn, Size: 1})
	}
	choice.Show(messages)
	f.dispatch()
}

func TestObserversTakeNothing(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	f.push(q, 3)
	s := queue.NewSession(1, out)
	c := f.read(q, s, "o", 2, queue.Reading{Finder: true})
	f.find(1, 2, 3)
	want(t, "copies", out.words(), "o:1 o:2")
	wantCounts(t, q, 3, 0)
	f.settle(s, 1, false, queue.Rejected)
	want(t, "after one is settled", out.words(), "o:3")
	f.settle(s, 3, true, queue.Returned)
	if q.Consumers() != 0 || c.Unsettled() != 0 {
		t.Errorf("%d consumers, %d unsettled", q.Consumers(), c.Unsettled())
	}
	f.consume(q, queue.Consumer{Tag: "all", Session: queue.NewSession(2, out), NoAck: true, Exclusive: true})
	want(t, "the queue is as it was", out.words(), "all:1 all:2 all:3")
	f.find(4)
	want(t, "what was found later", out.words(), "o:4")
	c.Cancel()
	if c.Queue() != nil || len(s.Consumers()) != 0 {
		t.Error("the observer goes on")
	}
}

// QOS-03: an observer uses up the channel's limit, and gives it back.
func TestObserversShareTheLimitOfTheirChannel(t *testing.T) {
	f := newFixture(t)
	q, out := f.transient(), newOutlet()
	s := queue.NewSession(1, out)
	s.SetLimit(1)
	f.read(q, s, "o", 0, queue.Reading{Finder: true})
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.find(7, 8)
	f.push(q, 1)
	want(t, "first", out.words(), "o:7")
	f.settle(s, 1, false, queue.Acked)
	first := out.words()
	f.settle(s, 2, false, queue.Acked)
	if got := fmt.Sprint(first, " ", out.words()); got != "c:1 o:8" && got != "o:8 c:1" {
		t.Errorf("then %s", got)
	}
}

func TestBrowsingGoesThroughPriorities(t *testing.T) {
	f := newFixture(t)
	q := f.queue(queue.Declaration{Durable: true})
	r := queue.NoRules
	r.MaxPriority = 9
	q.SetRules(r, f.now)
	for i, priority := range []uint8{0, 5, 0, 9, 5} {
		q.Push(queue.Message{LSN: segment.LSN(i + 1), Priority: priority, Prioritized: true, Expiration: -1})
	}
	var seen []segment.LSN
	var far queue.Browsing
	for {
		next, err := far.Next(nil, q)
		if err != nil {
			t.Fatal(err)
		}
		if len(next) == 0 {
			break
		}
		seen = append(seen, next...)
		q.Push(queue.Message{LSN: segment.LSN(100 + len(seen)), Priority: 0, Prioritized: true, Expiration: -1}) // too late
	}
	want(t, "seen", seen, []segment.LSN{4, 2, 5, 1, 3})
}
