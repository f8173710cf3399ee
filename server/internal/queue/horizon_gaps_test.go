package queue_test

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func (f *fixture) queueWithGaps() *queue.Queue {
	q, rules := f.queue(queue.Declaration{Durable: true}), queue.NoRules
	rules.MaxPriority = 9
	q.SetRules(rules, f.now)
	return q
}

// pushByRecord adds messages whose priority is their LSN modulo 3.
func (f *fixture) pushByRecord(q *queue.Queue, n int) {
	for range n {
		f.last++
		q.Push(queue.Message{LSN: f.last, Time: f.now, Expiration: -1, Priority: uint8(f.last % 3), Prioritized: true})
	}
}

// A crash may come before or after a pending record is safe, so both records must cover each delivery.
func TestNoDeliveredMessageIsInALoggedGap(t *testing.T) {
	for seed := range uint64(testsize.Pick(2, 20, 500)) {
		f, random, out := newFixture(t), rand.New(rand.NewPCG(seed, 0)), newOutlet()
		q, s := f.queueWithGaps(), queue.NewSession(1, out)
		f.consume(q, queue.Consumer{Session: s, Limit: 4})
		var safe, pending segment.Gaps
		var unacked []queue.Delivery
		var to segment.LSN
		delivered, writing, hadGaps := map[segment.LSN]bool{}, false, false
		for range 2000 {
			switch n := random.IntN(10); {
			case n == 0:
				f.pushByRecord(q, random.IntN(7))
			case n == 1:
				f.now += random.Int64N(400)
				f.agenda.Tick(f.now)
			case n == 2 && random.IntN(20) == 0:
				f.checkpoint(q)
			case n < 6 && len(unacked) > 0:
				i, outcome := random.IntN(len(unacked)), queue.Returned
				if n > 3 {
					outcome = queue.Acked
					delete(delivered, unacked[i].LSN)
				}
				f.settle(s, unacked[i].Tag, false, outcome)
				unacked = slices.Delete(unacked, i, i+1)
			case writing:
				safe, writing = pending, false
				q.Horizon().Raise(to)
			default:
				if to, writing = q.Horizon().Next(); writing {
					pending = q.Horizon().Gaps()
				}
			}
			f.dispatch()
			for _, d := range out.take() {
				unacked, delivered[d.LSN] = append(unacked, d), true
			}
			for lsn := range delivered {
				for _, gap := range append(safe.Of(byte(lsn%3)), pending.Of(byte(lsn%3))...) {
					if hadGaps = true; gap.From <= lsn && lsn <= gap.To {
						t.Fatalf("seed %d: message %d was delivered, and is in the gap %v", seed, lsn, gap)
					}
				}
			}
		}
		want(t, "gaps were logged", hadGaps, true)
	}
}

func TestDrainingPrioritiesRarelyWaitsForAGap(t *testing.T) {
	const messages = 300_000
	f, out := newFixture(t), newOutlet()
	q, s := f.queueWithGaps(), queue.NewSession(1, out)
	f.pushByRecord(q, messages)
	f.consume(q, queue.Consumer{Session: s, Limit: 100})
	waits := 0
	for q.Ready() > 0 && waits < 100 {
		if got := out.take(); len(got) > 0 {
			f.settle(s, got[len(got)-1].Tag, true, queue.Acked)
		}
		if len(out.deliveries) == 0 {
			waits++
		}
		f.now += 2
		f.agenda.Tick(f.now)
		f.settleDown()
	}
	t.Logf("%d waits", waits)
	if waits > 10 {
		t.Errorf("%d deliveries waited %d times for the log", messages, waits)
	}
}

// The search for gaps holds the state lock, so all queues of the virtual host wait for its reads. Each read allocates a page. Moving the
// horizon alone allocates about 80 KiB for each match, and the gaps may at most double that.
func TestGapsAddFewReadsToASelectorsSearch(t *testing.T) {
	const matches, distance, limit = 300, 1000, 160 << 10
	f, out := newFixture(t), newOutlet()
	q := f.queue(queue.Declaration{Durable: true})
	f.push(q, matches*distance)
	f.checkpoint(q)
	for level := range q.Levels() {
		level.PageOut()
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f.consume(q, queue.Consumer{Session: queue.NewSession(1, out), Selector: multipleOf(distance), Limit: matches})
	for range 2 * matches {
		f.testSelectors()
		f.settleDown()
	}
	runtime.ReadMemStats(&after)
	want(t, "deliveries", len(out.deliveries), matches)
	want(t, "gaps were logged", q.Horizon().Gaps() != "", true)
	if each := (after.TotalAlloc - before.TotalAlloc) / matches; each > limit {
		t.Errorf("the search allocated %d bytes for each match, want at most %d", each, limit)
	}
}
