package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// keepingNothing has the rules under which a queue drops every message that no consumer takes at once.
var keepingNothing = map[string]func(*queue.Rules){
	"TTL":    func(r *queue.Rules) { r.TTL = 0 },
	"length": func(r *queue.Rules) { r.MaxLength = 0 },
	"bytes":  func(r *queue.Rules) { r.MaxBytes = 0 },
}

func TestSelectorWithRoomLosesNothingToTheRules(t *testing.T) {
	for name, rule := range keepingNothing {
		f, out := newFixture(t), newOutlet()
		q := f.ruled(rule)
		f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: multipleOf(2), Limit: 3})
		f.push(q, 4)
		f.pass(q, 10)
		var choice queue.Choice
		f.agenda.TakeChoosing(&choice)
		f.push(q, 4)
		f.pass(q, 10)
		choice.Choose(func(i int) bool { return i%2 == 1 })
		f.pass(q, 10)
		f.testSelectors()
		want(t, name, out.words(), "c:2 c:4 c:6")
		wantCounts(t, q, 0, 3)
	}
}

func TestRulesApplyWhileSomeMessageIsAlwaysUntested(t *testing.T) {
	for name, rule := range keepingNothing {
		f := newFixture(t)
		q := f.ruled(rule)
		f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Selector: multipleOf(1000)})
		f.push(q, 1)
		for range 50 {
			var choice queue.Choice
			f.agenda.TakeChoosing(&choice)
			f.push(q, 1)
			choice.Choose(func(int) bool { return false })
			f.pass(q, 1)
		}
		if q.Ready() > 3 {
			t.Errorf("%s: %d messages are ready", name, q.Ready())
		}
	}
}

func TestSlowSelectorDelaysTheRulesOnlyWithinBounds(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.TTL, r.MaxLength = 0, 0 })
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Selector: multipleOf(1)})
	f.push(q, 20_000)
	wantCounts(t, q, 16<<10, 0)
	f.pass(q, 5001)
	wantCounts(t, q, 0, 0)
}

func TestGroupsLoseNothingToTheRulesDuringASync(t *testing.T) {
	for name, rule := range keepingNothing {
		f, out := newFixture(t), newOutlet()
		q := f.afterSync(rule, func(r *queue.Rules) { r.KeyHeader, r.Groups, r.SyncHoldsExpiry = "group", true, true })
		f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)})
		f.pushGroups(q, "aab")
		f.pass(q, 10)
		f.agenda.SyncedTo(f.last)
		f.work(q)
		want(t, name, out.words(), "c:1 c:3")
		wantCounts(t, q, 0, 2)
	}
}

func TestQueuesThatTakeTurnsLoseNothingToTheRules(t *testing.T) {
	for _, rule := range keepingNothing {
		f := newFixture(t)
		first, second := f.ruled(rule), f.ruled(rule)
		f.consume(first, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet())})
		for range 200 {
			f.last++
			f.add(first, f.last, 1, false)
			f.add(second, f.last, 1, false)
		}
		f.dispatch()
		wantCounts(t, first, 0, 200)
	}
}

func TestMessageIsNotLostToTheRulesWhileItIsMeasured(t *testing.T) {
	t.Run("at once", func(t *testing.T) { testMeasuredMessageIsDelivered(t, false) })
	t.Run("after a sync", func(t *testing.T) { testMeasuredMessageIsDelivered(t, true) })
}

func testMeasuredMessageIsDelivered(t *testing.T, afterSync bool) {
	for name, rule := range keepingNothing {
		f, out := newFixture(t), newOutlet()
		q := f.afterSync(rule, func(r *queue.Rules) { r.AfterSync, r.SyncHoldsExpiry = afterSync, afterSync })
		c := queue.Consumer{Tag: "c", Session: queue.NewSession(1, out)}
		c.UseSentCredit(func(segment.Record) uint32 { return 1 })
		f.consume(q, c).SetCredit(queue.Credit{Messages: 1, Bytes: 100})
		f.push(q, 2)
		f.pass(q, 10)
		f.agenda.SyncedTo(f.last)
		f.pass(q, 10)
		for request := new(queue.SizeRequest); f.agenda.TakeSizeRequest(request); f.dispatch() {
			request.Answer()
		}
		want(t, name, out.words(), "c:1")
		wantCounts(t, q, 0, 1)
	}
}

func TestQueuesThatTakeTurnsDeliverDueMessagesWithTTLZero(t *testing.T) {
	f := newFixture(t)
	queues := []*queue.Queue{f.ruled(keepingNothing["TTL"]), f.ruled(keepingNothing["TTL"])}
	for _, q := range queues {
		f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet())})
		for range 200 {
			f.schedule(q, 100)
		}
	}
	for _, q := range queues {
		f.pass(q, 103)
		wantCounts(t, q, 0, 200)
	}
}
