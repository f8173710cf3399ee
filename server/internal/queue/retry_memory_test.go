package queue_test

import (
	"runtime"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Millions of messages may come back at once when a consumer goes. Once a checkpoint has stored their waits they take next to
// nothing each, and they do not keep others from the lock when their wait is over.
func TestMessagesThatWaitForTheirNextDeliveryTakeNoMemoryEach(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.queue(queue.Declaration{Durable: true, Quorum: true})
	q.Horizon().Raise(openHorizon)
	r := queue.NoRules
	r.RetryFailed, r.RetryMin, r.RetryMax, r.CountsReturns = true, 60_000, 60_000, true
	q.SetRules(r, f.now)
	s := queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	const messages = 400_000
	f.push(q, messages)
	out.take()
	before := heap()
	for s.CloseSome(queue.Failed, 100) {
		f.now++
		f.dispatch()
		f.write()
	}
	f.dispatch()
	want(t, "retrying", q.Waiting().Retrying, messages)
	f.checkpoint(q)
	f.checkpoint(q)                                 // pages out what the first has stored
	if took := heap() - before; took > 8*messages { // counts of returns take four, and the latest chunks stay in memory
		t.Errorf("%d messages that wait take %d bytes", messages, took)
	}
	f.now += 62_000
	f.work(q)
	wantCounts(t, q, messages, 0)
	runtime.KeepAlive(s)
}

// A purge of priorities beside messages that a consumer holds is written as ranges, however the priorities are mixed.
func TestPurgeOfPrioritiesTakesNoMemoryForEachMessage(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.prioritized(nil)
	const messages = 5_000
	for n := range messages {
		f.pushPriorities(q, n%5)
	}
	f.get(q, queue.NewSession(1, out), false)
	want(t, "purged", q.Purge(queue.EveryRecord), messages-1)
	ranges := 0
	q.TakeJournal(nil, func(_ *queue.ConsumerRef, _ queue.Settlement, some []segment.Range) { ranges += len(some) })
	if ranges > 10 {
		t.Errorf("%d ranges", ranges)
	}
}
