package queue_test

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestSelectorOfAHigherPriorityIsServedWhileItHasRoom(t *testing.T) {
	for _, fallback := range []any{nil, multipleOf(1)} {
		f, out := newFixture(t), newOutlet()
		q, s := f.durable(), queue.NewSession(1, out)
		f.consume(q, queue.Consumer{Tag: "low", Session: s, Selector: fallback})
		f.consume(q, queue.Consumer{Tag: "high", Session: s, Selector: multipleOf(2), Limit: 2, ConsumerRules: queue.ConsumerRules{Priority: 1}})
		f.push(q, 6)
		f.testSelectors()
		want(t, "deliveries", out.words(), "high:2 high:4 low:1 low:3 low:5 low:6")
	}
}

func TestSelectorTakesTurnsWithAPlainConsumer(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "any", Session: s})
	c := f.consume(q, queue.Consumer{Tag: "some", Session: s, Selector: multipleOf(1)})
	f.push(q, 4)
	f.testSelectors()
	want(t, "deliveries", out.words(), "any:1 some:2 any:3 some:4")
	f.push(q, 2)
	c.Cancel()
	f.dispatch()
	want(t, "after a cancel during a test", out.words(), "any:5 any:6")
}

// countingOutlet counts how often a dispatch looks at one of its consumers.
type countingOutlet struct {
	outlet
	asked int
}

func (o *countingOutlet) KeepsUp() bool { return false }

func (o *countingOutlet) Room() bool { o.asked++; return true }

func TestMessageCostsLinearTimeInTheNumberOfSelectors(t *testing.T) {
	const consumers = 300
	for _, step := range []int{0, 1} { // all match, or one
		f, out := newFixture(t), new(countingOutlet)
		q, s := f.durable(), queue.NewSession(1, out)
		for i := range consumers {
			f.consume(q, queue.Consumer{Tag: strconv.Itoa(i), Session: s, Selector: multipleOf(1 + i*step)})
		}
		out.asked = 0
		f.push(q, 1)
		f.testSelectors()
		if len(out.deliveries) != 1 || out.asked > 4*consumers {
			t.Errorf("%d deliveries took %d steps", len(out.deliveries), out.asked)
		}
	}
}

// Consumers come, go, ack and requeue at random, also while a selector is tested.
func TestNoWillingConsumerIsPassedOver(t *testing.T) {
	f := newFixture(t)
	wants := func(c *queue.Consumer, lsn segment.LSN) bool {
		n, selects := c.Selector.(multipleOf)
		return !selects || lsn%segment.LSN(n) == 0
	}
	for seed := range uint64(100) {
		r, out := rand.New(rand.NewPCG(seed, 0)), newOutlet()
		q, s := f.prioritized(nil), queue.NewSession(1, out)
		var consumers [5]*queue.Consumer
		var held []queue.Delivery
		var choice queue.Choice
		ready, open := map[segment.LSN]bool{}, false
		check := func(lsn segment.LSN, above int) {
			for _, c := range consumers {
				if c != nil && c.Priority > above && c.Unsettled() < c.Limit && wants(c, lsn) {
					t.Fatalf("seed %d: consumer %s did not get message %d", seed, c.Tag, lsn)
				}
			}
		}
		for step := range 400 {
			switch n, i := r.IntN(10), r.IntN(len(consumers)); {
			case n < 2:
				f.last++
				q.Push(queue.Message{LSN: f.last, Prioritized: true, Priority: uint8(i % 2), Expiration: -1})
				ready[f.last] = true
			case n < 4 && i < len(held):
				d, outcome := held[i], queue.Acked
				if held = append(held[:i], held[i+1:]...); n == 2 {
					outcome, ready[d.LSN] = queue.Returned, true
				}
				f.settle(s, d.Tag, false, outcome)
			case n == 4 && consumers[i] != nil:
				consumers[i].Cancel()
				consumers[i] = nil
			case n <= 5 && consumers[i] == nil:
				consumers[i] = f.consume(q, queue.Consumer{
					Tag: strconv.Itoa(step), Session: s, Limit: 1 + r.IntN(9), ConsumerRules: queue.ConsumerRules{Priority: r.IntN(3)},
					Selector: []any{nil, multipleOf(2), multipleOf(3), multipleOf(5)}[r.IntN(4)],
				})
			case open:
				choice.Keep(min(1+i, len(choice.Messages)))
				choice.Choose(func(i int) bool { return wants(choice.Consumer, choice.Messages[i].LSN) })
				open = false
			default:
				open = f.agenda.TakeChoosing(&choice)
			}
			f.settleDown()
			for _, d := range out.take() {
				want(t, "wanted and ready", wants(d.Consumer, d.LSN) && ready[d.LSN], true)
				check(d.LSN, d.Consumer.Priority)
				delete(ready, d.LSN)
				held = append(held, d)
			}
			if !open && !f.agenda.HasReading() {
				for lsn := range ready {
					check(lsn, -1)
				}
			}
		}
		q.Delete()
	}
}
