package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func TestNextSingleActiveConsumerGetsReturnedMessagesFirst(t *testing.T) { // SAC-01
	closeInSteps := func(f *fixture, c *queue.Consumer) {
		for c.Session.CloseSome(queue.Abandoned, 1) {
			f.dispatch()
		}
	}
	for name, leave := range map[string]func(*fixture, *queue.Consumer){
		"closed": closeInSteps,
		"withdrawn, then closed": func(f *fixture, c *queue.Consumer) {
			c.Withdraw()
			f.dispatch()
			closeInSteps(f, c)
		},
		"withdrawn, then taken back": func(f *fixture, c *queue.Consumer) {
			c.Withdraw()
			for last, more := c.TakeBack(0, 1); more; last, more = c.TakeBack(last, 1) {
				f.dispatch()
			}
		},
	} {
		f, out := newFixture(t), newOutlet()
		q, rules := f.durable(), queue.NoRules
		rules.SingleActive = true
		q.SetRules(rules, f.now)
		published := f.push(q, 5)
		first := f.consume(q, queue.Consumer{Session: queue.NewSession(1, newOutlet()), Limit: 3})
		f.consume(q, queue.Consumer{Session: queue.NewSession(2, out)})
		leave(f, first)
		f.dispatch()
		var delivered []segment.LSN
		for _, d := range out.take() {
			delivered = append(delivered, d.LSN)
		}
		want(t, name, delivered, published)
	}
}
