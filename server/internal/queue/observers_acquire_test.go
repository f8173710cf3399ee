package queue_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// acquirer starts a browser that may acquire, without credit.
func (f *fixture) acquirer(q *queue.Queue, s *queue.Session) *queue.Consumer {
	f.Helper()
	return f.consumeOnCredit(q, queue.Consumer{
		Tag: "b", Session: s, NoAck: true, Browses: true, Acquires: true, OwnsGroups: true, Reading: &queue.Reading{},
	})
}

func (f *fixture) acquire(c *queue.Consumer, lsns ...segment.LSN) []queue.Tag {
	f.Helper()
	tags, err := c.Browsed().Acquire(nil, c, lsns, false, f.now)
	if err != nil {
		f.Fatal(err)
	}
	f.dispatch()
	return tags
}

func TestAcquireTakesAReadyMessageWhereverItStands(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 5)
	b := f.acquirer(q, s)
	want(t, "tags", f.acquire(b, 4, 2, 4, 9), []queue.Tag{1, 2, 0, 0})
	want(t, "another browser's", f.acquire(f.acquirer(q, queue.NewSession(2, out)), 2), []queue.Tag{0})
	wantCounts(t, q, 3, 2)
	f.settle(s, 1, false, queue.Acked)
	b.Cancel()
	tags, err := q.Acquire(nil, b, []segment.LSN{5}, true, f.now)
	want(t, "without an ack, after the cancel", []any{tags, err}, []any{[]queue.Tag{3}, nil})
	want(t, "the log", f.takeTold(q), "get: ack 4-4, get: noack 5-5")
	s.Close()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(3, out)})
	want(t, "what is left", out.words(), "c:1 c:2+ c:3")
}

func TestAcquireWaitsForTheHorizon(t *testing.T) {
	f := newFixture(t)
	q := f.queue(queue.Declaration{Durable: true})
	f.push(q, 3)
	b := f.acquirer(q, queue.NewSession(1, newOutlet()))
	if tags, err := q.Acquire(nil, b, []segment.LSN{2}, false, f.now); len(tags) > 0 || !errors.Is(err, queue.ErrBehindHorizon) {
		t.Fatalf("got %v, %v", tags, err)
	}
	want(t, "the log", f.takeWritten(q), "horizon 2")
	want(t, "tags", f.acquire(b, 2), []queue.Tag{1})
	q.Rest()
	want(t, "the log at rest", f.takeWritten(q), "")
}

func TestAcquireFollowsTheRulesOfTheQueue(t *testing.T) {
	for name, c := range map[string]struct {
		rules func(*queue.Rules)
		fill  func(*fixture, *queue.Queue)
		tags  []queue.Tag // of the messages 1 and 2
	}{
		"priorities": {func(r *queue.Rules) { r.MaxPriority = 9 }, func(_ *fixture, q *queue.Queue) {
			q.Push(queue.Message{LSN: 1, Expiration: -1, Priority: 1, Prioritized: true})
			q.Push(queue.Message{LSN: 2, Expiration: -1, Priority: 8, Prioritized: true})
		}, []queue.Tag{1, 2}},
		"last values": {func(r *queue.Rules) { r.KeyHeader = "k" }, func(f *fixture, q *queue.Queue) {
			f.pushKey(q, 'a')
			f.pushKey(q, 'a')
		}, []queue.Tag{0, 1}},
		"expired": {func(r *queue.Rules) { r.TTL = 10 }, func(f *fixture, q *queue.Queue) {
			f.push(q, 1)
			f.now += 5
			f.push(q, 1)
			f.now += 6
		}, []queue.Tag{0, 1}},
		"scheduled": {func(*queue.Rules) {}, func(f *fixture, q *queue.Queue) {
			f.schedule(q, 500, 100)
			f.now += 200
		}, []queue.Tag{0, 1}},
		"exclusive consumer": {func(*queue.Rules) {}, func(f *fixture, q *queue.Queue) {
			f.consumeOnCredit(q, queue.Consumer{Session: queue.NewSession(2, newOutlet()), Exclusive: true})
			f.push(q, 2)
		}, []queue.Tag{0, 0}},
		"single active consumer": {func(r *queue.Rules) { r.SingleActive = true }, func(f *fixture, q *queue.Queue) {
			f.consumeOnCredit(q, queue.Consumer{Session: queue.NewSession(2, newOutlet())})
			f.push(q, 2)
		}, []queue.Tag{0, 0}},
		"deleted": {func(*queue.Rules) {}, func(f *fixture, q *queue.Queue) {
			f.push(q, 2)
			q.Delete()
		}, []queue.Tag{0, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			q := f.ruled(c.rules)
			b := f.acquirer(q, queue.NewSession(1, newOutlet()))
			c.fill(f, q)
			want(t, "tags", f.acquire(b, 1, 2), c.tags)
		})
	}
}

func TestBrowserIsNotShownAMessageThatWasTakenAfterItWasFound(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.push(q, 3)
	b := f.acquirer(q, queue.NewSession(1, out))
	f.grant(b, 1, queue.Unlimited, false)
	f.follow() // finds two
	other := queue.NewSession(2, out)
	f.acquire(f.acquirer(q, other), 2, 3)
	f.settle(other, 2, false, queue.Returned)
	f.grant(b, 10, queue.Unlimited, true)
	f.follow()
	want(t, "deliveries", out.words(), "b:1 b:3+")
	want(t, "reports", f.reports(), "b used 11 drained true active true")
}

func TestOnlyABrowserThatHasAcquiredSeesReturnedMessagesAgain(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s, other := f.durable(), queue.NewSession(1, out), queue.NewSession(2, newOutlet())
	f.push(q, 3)
	b, rival := f.acquirer(q, s), f.acquirer(q, other)
	f.grant(b, 100, queue.Unlimited, false)
	f.follow()
	want(t, "at first", out.words(), "b:1 b:2 b:3")
	f.settle(other, f.acquire(rival, 1)[0], false, queue.Returned)
	f.follow()
	want(t, "while it only looks", out.words(), "")
	f.settle(s, f.acquire(b, 2)[0], false, queue.Released)
	f.settle(other, f.acquire(rival, 3)[0], false, queue.Returned)
	f.follow()
	want(t, "after it has acquired", out.words(), "b:2 b:3+")
}

func TestReleaseKeepsThePlaceAndTheMark(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.ruled(func(r *queue.Rules) { r.DeliveryLimit, r.CountsReturns = 5, true }), queue.NewSession(1, out)
	f.push(q, 3)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: s})
	f.grant(c, 2, queue.Unlimited, false)
	f.settle(s, 2, false, queue.Returned)
	f.settle(s, 1, false, queue.Released)
	f.grant(c, 2, queue.Unlimited, false)
	want(t, "deliveries", out.words(), "c:1 c:2 c:1 c:2+")
	f.settle(s, 4, true, queue.Released)
	f.grant(c, 3, queue.Unlimited, false)
	want(t, "returns", []int64{out.deliveries[0].Returns.Acquisitions(), out.deliveries[1].Returns.Acquisitions()}, []int64{0, 1})
	want(t, "after a second release", out.words(), "c:1 c:2+ c:3")
}
