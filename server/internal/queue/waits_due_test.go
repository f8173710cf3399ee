package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// scheduleKeyed is schedule for messages that all have the same key.
func (f *fixture) scheduleKeyed(q *queue.Queue, delays ...int64) {
	for _, delay := range delays {
		f.last++
		m := queue.Message{LSN: f.last, Size: 10, Time: f.now, Expiration: -1}
		if delay > 0 {
			m.Due = f.now + delay
		}
		q.PushKeyed(m, queue.NoKey+1)
	}
	f.dispatch()
}

func TestDueMessageReplacesEarlierValues(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.KeyHeader = "key" })
	f.scheduleKeyed(q, 200, 100, 0)
	f.pass(q, 200)
	want(t, "log", f.takeWritten(q), "replace 3-3, replace 2-2")
}

func TestFullQueueWithGroupsDropsByDueTime(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.KeyHeader, r.Groups, r.MaxLength = "key", true, 2 })
	f.scheduleKeyed(q, 100, 0, 0)
	f.pass(q, 101)
	f.scheduleKeyed(q, 0, 0)
	want(t, "log", f.takeWritten(q), "drop 2-2, drop 3-3, drop 1-1")
}

func TestRequeuedMessagesKeepTheOrderOfTheirDueTimes(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.schedule(q, 200, 100, 0)
	f.pass(q, 200)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.settle(s, 0, true, queue.Returned)
	want(t, "deliveries", out.words(), "c:3 c:2 c:1 c:3+ c:2+ c:1+")
}

func TestDueMessageWithTTLZeroReachesAnIdleConsumer(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.ruled(func(r *queue.Rules) { r.TTL = 0 })
	out.room = 1
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.schedule(q, 100, 100)
	f.pass(q, 103)
	want(t, "deliveries", out.words(), "c:1")
	want(t, "log", f.takeWritten(q), "expire 2-2")
}

func TestGroupsSelectorsAndMovesGoByDueTime(t *testing.T) {
	for name, selector := range map[string]any{"groups": nil, "selector": multipleOf(1)} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			q := f.ruled(func(r *queue.Rules) {
				if r.Groups = selector == nil; r.Groups {
					r.KeyHeader = "key"
				}
			})
			f.scheduleKeyed(q, 300, 100, 0, 100)
			for range 2 {
				f.pass(q, 200)
				f.scheduleKeyed(q, 0)
			}
			moved, err := new(queue.Browsing).Next(nil, q)
			want(t, "error", err, nil)
			want(t, "order of a move", moved, []segment.LSN{3, 2, 4, 5, 1, 6})
			f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: selector, NoAck: true})
			f.testSelectors()
			want(t, "deliveries", out.words(), "c:3 c:2 c:4 c:5 c:1 c:6")
		})
	}
}

func TestBrowserIsShownScheduledMessagesWhenTheyAreDue(t *testing.T) {
	for _, acquires := range []bool{false, true} {
		f, out := newFixture(t), newOutlet()
		q := f.durable()
		f.schedule(q, 300, 100, 0, 50)
		f.pass(q, 200)
		f.schedule(q, 0, 200)
		b := queue.Consumer{Tag: "b", Session: queue.NewSession(1, out), NoAck: true, Browses: true, Acquires: acquires, Reading: &queue.Reading{}}
		f.grant(f.consumeOnCredit(q, b), 10, queue.Unlimited, false)
		for _, shown := range []string{"b:3 b:4 b:2 b:5", "b:1", "b:6"} {
			f.follow()
			want(t, "shown", out.words(), shown)
			f.pass(q, 100)
		}
	}
}
