package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestAcksMayBeLateOnlyIfNoConsumerWaitsForOne(t *testing.T) {
	f := newFixture(t)
	s := queue.NewSession(1, newOutlet())
	f.consume(f.durable(), queue.Consumer{Tag: "unlimited", Session: s})
	f.consume(f.durable(), queue.Consumer{Tag: "wide", Session: s, Limit: 90})
	want(t, "large prefetch", s.AckSlack(), 30)
	s.SetLimit(30)
	want(t, "shared limit", s.AckSlack(), 10)
	narrow := f.consume(f.durable(), queue.Consumer{Tag: "narrow", Session: s, Limit: 1})
	want(t, "beside a prefetch of 1", s.AckSlack(), 0)
	narrow.Cancel()
	f.consume(f.grouped(), queue.Consumer{Tag: "groups", Session: s, Limit: 90})
	want(t, "beside groups", s.AckSlack(), 0)
}

func TestLookingAheadTakesNoMessage(t *testing.T) {
	f := newFixture(t)
	q := f.transient()
	c := f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Limit: 1})
	all := f.push(q, 5)
	f.settleDown()
	want(t, "the next two", c.Session.FillWithNext(make([]segment.LSN, 0, 2), c), all[1:3])
	want(t, "the rest", c.Session.FillWithNext(make([]segment.LSN, 0, 9), c), all[1:])
	wantCounts(t, q, 4, 1)
	if found, err := q.Take(c.Session, false, 0); !found {
		t.Fatal("basic.get has found nothing:", err)
	}
	want(t, "after basic.get", c.Session.FillWithNext(make([]segment.LSN, 0, 9), nil), all[2:])
}
