package queue_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

func (f *fixture) grouped() *queue.Queue {
	return f.ruled(func(r *queue.Rules) {
		r.KeyHeader, r.Groups, r.RetryDelays = "group", true, queue.MakeDelays([]int64{100})
	})
}

func (f *fixture) pushKey(q *queue.Queue, key queue.Key) {
	f.last++
	q.PushKeyed(queue.Message{LSN: f.last, Size: 10, Time: f.now, Expiration: -1}, key)
}

// pushGroups adds a message for each letter, in the group of that name.
func (f *fixture) pushGroups(q *queue.Queue, letters string) {
	for _, letter := range letters {
		f.pushKey(q, queue.Key(letter))
	}
	f.work(q)
}

func TestRetryHoldsBackOnlyItsGroup(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.grouped(), queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.pushGroups(q, "aabb")
	want(t, "heads", out.words(), "c:1 c:3")
	f.settle(s, 1, false, queue.Rejected)
	f.settle(s, 2, false, queue.Acked)
	want(t, "the other group", out.words(), "c:4")
	want(t, "blocked", q.Waiting().BlockedGroups, 1)
	f.pass(q, 101)
	want(t, "the retry", out.words(), "c:1+")
	f.settle(s, 4, false, queue.Rejected)
	want(t, "after parking", out.words(), "c:2")
}

func TestStuckGroupStarvesNoOther(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.grouped()
	f.consume(q, queue.Consumer{Tag: "stuck", Session: queue.NewSession(1, out), Limit: 1})
	f.consume(q, queue.Consumer{Tag: "free", Session: queue.NewSession(2, out), Limit: 1})
	f.pushGroups(q, strings.Repeat("a", 50_000)+"b")
	want(t, "deliveries", out.words(), "stuck:1 free:50001")
}

func TestHugeGroupSharesASingleConsumer(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.grouped(), queue.NewSession(1, out)
	f.pushGroups(q, strings.Repeat("a", 1000)+"bb")
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
	for tag := queue.Tag(1); tag < 70; tag++ {
		f.settle(s, tag, false, queue.Acked)
	}
	got := out.take()
	want(t, "the small group is done", slices.ContainsFunc(got, func(d queue.Delivery) bool { return d.LSN == 1002 }), true)
}

func TestGroupStaysWithItsConsumer(t *testing.T) {
	for _, noAck := range []bool{false, true} {
		f, out := newFixture(t), newOutlet()
		q, s := f.grouped(), queue.NewSession(1, out)
		first := f.consume(q, queue.Consumer{Tag: "x", Session: s, NoAck: noAck})
		f.consume(q, queue.Consumer{Tag: "y", Session: s, NoAck: noAck})
		for _, letter := range "abbaa" {
			f.pushGroups(q, string(letter))
			f.settle(s, 0, true, queue.Acked)
		}
		first.Cancel()
		f.pushGroups(q, "a")
		want(t, "deliveries", out.words(), "x:1 y:2 y:3 x:4 x:5 y:6")
	}
}

func TestGroupsStayWithinTheirMemoryLimit(t *testing.T) {
	const groups = 50_000
	f, out := newFixture(t), newOutlet()
	f.agenda.KeyLimit = func() int64 { return 1 << 20 }
	q, s := f.grouped(), queue.NewSession(1, out)
	for key := range queue.Key(groups) {
		f.pushKey(q, 2+key)
	}
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.work(q)
	if n := q.Unsettled(); n == 0 || n > groups/2 {
		t.Errorf("%d groups have a message in flight", n)
	}
	for range 10 {
		f.settle(s, 0, true, queue.Acked)
		f.work(q)
	}
	want(t, "delivered", len(out.take()), groups)
}

func TestStalledNoAckOwnerHoldsUpOnlyItsGroups(t *testing.T) {
	f, slow, fast := newFixture(t), newOutlet(), newOutlet()
	q, s := f.grouped(), queue.NewSession(1, slow)
	slow.room = 2
	owner := f.consume(q, queue.Consumer{Tag: "slow", Session: s, NoAck: true})
	f.pushGroups(q, "ab")
	f.consume(q, queue.Consumer{Tag: "fast", Session: queue.NewSession(2, fast), NoAck: true})
	f.pushGroups(q, "abacc")
	want(t, "the other consumer", fast.words(), "fast:6 fast:7")
	slow.room = 1
	s.Resume()
	f.work(q)
	want(t, "the owner", slow.words(), "slow:1 slow:2 slow:3")
	owner.Cancel()
	f.work(q)
	want(t, "without the owner", fast.words(), "fast:4 fast:5")
}

// answerKeys answers all requests for keys with the same one.
func (f *fixture) answerKeys(q *queue.Queue, key queue.Key) {
	f.work(q)
	var request queue.KeyRequest
	for f.agenda.TakeKeyRequest(&request) {
		request.Answer(slices.Repeat([]queue.Key{key}, len(request.Messages)))
		f.work(q)
	}
}

func TestUnreadableKeyIsAskedForAgain(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.grouped()
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.answerKeys(q, 0)
	want(t, "without keys", out.words(), "")
	f.now += 30_000
	f.answerKeys(q, 'a')
	want(t, "with keys", out.words(), "c:1")
}

func TestLastValueIsDeliveredWhileNewerOnesAwaitASync(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.afterSync(func(r *queue.Rules) { r.KeyHeader = "key" })
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
	f.pushGroups(q, "aaa")
	f.agenda.SyncedTo(2)
	f.work(q)
	want(t, "deliveries", out.words(), "c:2")
}

func TestLastValuesAreReplacedBeforeTheLimitDropsAny(t *testing.T) {
	f := newFixture(t)
	q := f.afterSync(func(r *queue.Rules) { r.KeyHeader, r.MaxLength = "key", 2 })
	f.pushGroups(q, "abb")
	want(t, "log", f.takeWritten(q), "replace 2-2")
}

func TestNewNoAckConsumerGetsOnlyNewGroups(t *testing.T) {
	f, first, second := newFixture(t), newOutlet(), newOutlet()
	q := f.grouped()
	push := func(from, count queue.Key) {
		for key := range count {
			f.pushKey(q, from+key)
			f.dispatch()
		}
	}
	f.consume(q, queue.Consumer{Tag: "first", Session: queue.NewSession(1, first), NoAck: true})
	push(10_000, 140_000) // more than the queue remembers
	push(2, 3000)
	f.consume(q, queue.Consumer{Tag: "second", Session: queue.NewSession(2, second), NoAck: true})
	push(2, 3000)
	want(t, "groups that have moved", len(second.take()), 0)
	push(4000, 3000)
	if len(second.deliveries) < 600 {
		t.Errorf("the new consumer got %d of 3000 new groups", len(second.deliveries))
	}
}

func TestStuckGroupLeavesMemoryForOthers(t *testing.T) {
	const count = 40_000
	for name, c := range map[string]struct{ maxLength, expiration, left int64 }{
		"dropped":              {100, -1, 100},
		"expired in between":   {-1, 1, count / 100},
		"larger than the room": {-1, -1, count},
	} {
		t.Run(name, func(t *testing.T) {
			f, out := newFixture(t), newOutlet()
			f.agenda.KeyLimit = func() int64 { return 100 << 10 }
			q := f.ruled(func(r *queue.Rules) { r.KeyHeader, r.Groups, r.MaxLength = "group", true, c.maxLength })
			s := queue.NewSession(1, out)
			f.consume(q, queue.Consumer{Tag: "c", Session: s})
			f.pushGroups(q, "a")
			for range count / 100 {
				f.pushKey(q, 'a')
				for range 99 {
					f.last++
					q.PushKeyed(queue.Message{LSN: f.last, Time: f.now, Expiration: c.expiration}, 'a')
				}
				f.dispatch()
				f.pass(q, 1)
			}
			f.pushGroups(q, "b")
			want(t, "deliveries", out.words(), "c:1 c:40002")
			for range c.left {
				f.settle(s, 0, true, queue.Acked)
				f.work(q)
			}
			want(t, "the rest of the group", int64(len(out.deliveries)), c.left)
			want(t, "in order", slices.IsSortedFunc(out.take(), func(a, b queue.Delivery) int { return int(a.LSN) - int(b.LSN) }), true)
		})
	}
}

func TestScanResumesWhenAnotherQueueFreesMemory(t *testing.T) {
	f := newFixture(t)
	f.agenda.KeyLimit = func() int64 { return 200 << 10 }
	first, second := f.grouped(), f.grouped()
	for _, q := range []*queue.Queue{first, second} {
		for key := range queue.Key(3000) {
			f.pushKey(q, 2+key)
		}
		f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet())})
	}
	first.Delete()
	f.work(second)
	wantCounts(t, second, 0, 3000)
}

func TestClaimedMessageHoldsBackItsGroup(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.grouped(), queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
	f.pushGroups(q, "baa")
	claim, _ := q.Claim(queue.NewSession(2, out), 2, f.now)
	f.settle(s, 1, false, queue.Acked)
	claim.Release()
	f.dispatch()
	want(t, "deliveries", out.words(), "c:1 c:2")
}
