package queue_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestJournalNamesTheConsumer(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "a", Session: s, Limit: 3})
	f.consume(q, queue.Consumer{Tag: "b", Session: s, Limit: 3})
	f.push(q, 6) // in turn: 1, 3, 5 to a
	f.settle(s, 0, true, queue.Acked)
	want(t, "in turn", f.takeTold(q), "a: ack 1-1, a: ack 3-3, a: ack 5-5, b: ack 2-2, b: ack 4-4, b: ack 6-6")
	f.push(q, 2)
	f.settle(s, 7, false, queue.Rejected)
	f.settle(s, 8, false, queue.Lost)
	want(t, "rejected", f.takeTold(q), "a: reject 7-7, b: drop 8-8")
	want(t, "started", strings.Join(f.started, " "), "a b")
}

func TestAlternatingConsumersHaveSeparateRanges(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	one, two := queue.NewSession(1, out), queue.NewSession(2, out)
	f.consume(q, queue.Consumer{Tag: "a", Session: one, Limit: 3})
	f.push(q, 3)
	f.consume(q, queue.Consumer{Tag: "b", Session: two, Limit: 3})
	f.push(q, 3)
	for tag := range queue.Tag(3) { // 1, 4, 2, 5, 3, 6
		f.settle(one, tag+1, false, queue.Acked)
		f.settle(two, tag+1, false, queue.Acked)
	}
	want(t, "told", f.takeTold(q), "a: ack 1-3, b: ack 4-6")
}

func TestJournalNamesTheChannelOfAGet(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	s := queue.NewSession(1, out)
	f.get(q, s, false) // takes nothing, so nobody is told
	f.settleDown()
	want(t, "started without having taken", len(f.started), 0)
	f.push(q, 3)
	f.get(q, s, false)
	f.get(q, s, true)
	f.get(q, s, false)
	f.settle(s, 1, false, queue.Acked)
	f.settle(s, 3, false, queue.Acked)
	want(t, "told", f.takeTold(q), "get: noack 2-2, get: ack 1-1, get: ack 3-3")
	want(t, "started", strings.Join(f.started, " "), "get")
}

func TestJournalRecordsReturns(t *testing.T) {
	f := newFixture(t)
	q, s := consumed(f, "pptp")
	f.settle(s, 2, true, queue.Returned) // and comes as 5 and 6
	f.settle(s, 6, true, queue.Acked)
	want(t, "told", f.takeTold(q), "c: return 1-2, c: ack 3-4, c: ack 1-2")
	q, s = consumed(f, "tp")
	f.settle(s, 1, false, queue.Returned)
	want(t, "of a transient one", f.takeTold(q), "c: return 5-5")
	s.Close()
	want(t, "at the end of a channel", f.takeTold(q), "c: return 6-6, c: return 5-5")
}

func TestDeadMessageNamesItsConsumer(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	r := queue.NoRules
	r.TTL, r.MaxLength = 100, 1
	q.SetRules(r, f.now)
	f.push(q, 2)
	f.now += 200
	q.Usage().Touch(f.now)
	f.push(q, 1)
	want(t, "dropped and expired", f.takeTold(q), "nobody: drop 1-1, nobody: expire 2-2")
	r.DeadLetters = true
	q.SetRules(r, f.now)
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.dispatch()
	f.settle(s, 1, false, queue.Rejected)
	deaths := f.agenda.TakeDeaths(nil, f.now)
	if len(deaths) != 1 || consumerName(deaths[0].By) != "c" {
		t.Fatalf("deaths %+v", deaths)
	}
	deaths[0].Drop()
	want(t, "rejected and wanted nowhere", f.takeTold(q), "c: reject 3-3")
}

func TestConsumersThatComeAndGoLeaveNoTrace(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	s := queue.NewSession(1, out)
	for range 100 {
		f.consume(q, queue.Consumer{Tag: "c", Session: s}).Cancel()
	}
	f.settleDown()
	want(t, "started", len(f.started), 0)
	c := f.consume(q, queue.Consumer{Tag: "d", Session: s})
	f.push(q, 1)
	f.settleDown()
	c.Cancel()
	f.settle(s, 1, false, queue.Acked)
	want(t, "of one that took something", f.takeTold(q), "d: ack 1-1")
}

func TestStartsAreTakenInPortions(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	s := queue.NewSession(1, out)
	for range 10 {
		f.consume(q, queue.Consumer{Tag: "c", Session: s})
	}
	want(t, "first", len(f.agenda.TakeStarts(nil, 7)), 7)
	want(t, "more to write", f.agenda.HasJournal(), true)
	want(t, "rest", len(f.agenda.TakeStarts(nil, 7)), 3)
	want(t, "rest", len(f.agenda.TakeStarts(nil, 7)), 0)
}

// While the disk is full nobody takes the journal, and a client can return the same message for ever.
func TestJournalIsBoundedByQueueLength(t *testing.T) {
	f := newFixture(t)
	q, out := f.durable(), newOutlet()
	s := queue.NewSession(1, out)
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.dispatch()
	for tag := range queue.Tag(100_000) {
		f.settle(s, tag+1, false, queue.Returned)
	}
	f.settle(s, 0, true, queue.Acked)
	ranges := 0
	q.TakeJournal(nil, func(_ *queue.ConsumerRef, _ queue.Settlement, r []segment.Range) { ranges += len(r) })
	if ranges > 1<<16+2 {
		t.Errorf("%d ranges", ranges)
	}
}

func TestBoundedJournalKeepsTheLatestDeliveryCounts(t *testing.T) {
	f := newFixture(t)
	q, s := f.durable(), queue.NewSession(1, newOutlet())
	rules := queue.NoRules
	rules.CountsReturns = true
	q.SetRules(rules, f.now)
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.dispatch()
	const returns = 50_000 // of each message
	for tag := range queue.Tag(2 * returns) {
		f.settle(s, tag+1, false, queue.Failed)
	}
	ranges, latest := 0, map[segment.LSN]uint32{}
	q.TakeJournal(nil, func(_ *queue.ConsumerRef, what queue.Settlement, some []segment.Range) {
		ranges += len(some)
		for _, r := range some {
			for lsn := r.From; lsn <= r.To; lsn++ {
				latest[lsn] = max(latest[lsn], what.Mark)
			}
		}
	})
	if len(latest) != 2 || ranges > 1<<16+2 {
		t.Errorf("%d ranges for %d messages", ranges, len(latest))
	}
	for lsn, mark := range latest {
		if mark != returns {
			t.Errorf("message %d has the count %d", lsn, mark)
		}
	}
}
