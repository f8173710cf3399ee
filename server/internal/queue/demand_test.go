package queue_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// watchDemand returns a function that dispatches, and checks what the queue's watcher was told last.
func (f *fixture) watchDemand(q *queue.Queue) (expect func(when string, wanted bool)) {
	var told bool
	q.WatchDemand("up", func(d queue.Demand) { told = d.Exists() && !d.Crowded })
	return func(when string, wanted bool) {
		f.Helper()
		f.dispatch()
		f.testSelectors()
		want(f, "demand "+when, told, wanted)
	}
}

func TestDemandNeedsAnIdleConsumer(t *testing.T) {
	f := newFixture(t)
	q, s := f.durable(), queue.NewSession(1, newOutlet())
	expect := f.watchDemand(q)
	expect("without consumers", false)
	c := f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
	expect("with a consumer", true)
	f.push(q, 2)
	expect("with a backlog", false)
	f.settle(s, 1, false, queue.Acked)
	expect("while the consumer is full", false)
	f.settle(s, 2, false, queue.Acked)
	expect("after the last ack", true)
	q.Pause(true)
	expect("while paused", false)
	q.Pause(false)
	expect("after the pause", true)
	f.consume(q, queue.Consumer{Tag: "link", Session: s, ConsumerRules: queue.ConsumerRules{Priority: -1}})
	c.Cancel()
	expect("with only a link", false)
	f.consume(q, queue.Consumer{Tag: "d", Session: s})
	expect("with another consumer", true)
	q.Delete()
	expect("after the deletion", false)
}

func TestDemandFollowsCredit(t *testing.T) {
	f := newFixture(t)
	q := f.durable()
	expect := f.watchDemand(q)
	c := f.consumeOnCredit(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet())})
	expect("without credit", false)
	f.grant(c, 1, queue.Unlimited, false)
	expect("with credit", true)
	f.grant(c, 0, queue.Unlimited, false)
	expect("after the credit is withdrawn", false)
}

func TestOnlyManyUnwantedMessagesCrowdAQueue(t *testing.T) {
	f := newFixture(t)
	q, s := f.durable(), queue.NewSession(1, newOutlet())
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Selector: multipleOf(1 << 20)})
	expect := f.watchDemand(q)
	expect("at first", true)
	f.push(q, 1)
	expect("with an unwanted message", true)
	f.push(q, 999)
	expect("with many", false)
	q.Purge(queue.EveryRecord)
	expect("after a purge", true)
	f.push(q, 1000)
	expect("with many again", false)
	if found, err := f.get(q, s, true); !found {
		t.Fatal("the get found nothing:", err)
	}
	expect("after a get", true)
}

func TestStoppedDemandWatcherHearsNothing(t *testing.T) {
	f := newFixture(t)
	q := f.durable()
	expect := f.watchDemand(q)
	q.WatchDemand("other", func(queue.Demand) { t.Error("a stopped watcher was called") }).Stop()
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet())})
	expect("for the other watcher", true)
}

func TestHeldBackMessagesDoNotEndTheDemand(t *testing.T) {
	f := newFixture(t)
	q, s := f.grouped(), queue.NewSession(1, newOutlet())
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	expect := f.watchDemand(q)
	f.pushGroups(q, "aa")
	expect("with a busy group", true)
	f.pushGroups(q, strings.Repeat("a", 10_000))
	expect("with a long backlog of a busy group", false)
	f.settle(s, 1, false, queue.Rejected)
	expect("while a retry blocks that group", true)
	rules := q.Rules()
	rules.MaxLength = 15_000
	q.SetRules(rules, f.now)
	expect("near a limit that drops messages", false)
}

func TestDemandReturnsWhenUnwantedMessagesExpire(t *testing.T) {
	f := newFixture(t)
	q := f.ruled(func(r *queue.Rules) { r.TTL = 100 })
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, newOutlet()), Selector: multipleOf(1 << 20)})
	expect := f.watchDemand(q)
	f.push(q, 1000)
	expect("before", false)
	f.pass(q, 100)
	expect("after", true)
}

func TestLinkGivesWayAsTheSingleActiveConsumer(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.ruled(func(r *queue.Rules) { r.SingleActive = true }), queue.NewSession(1, out)
	expect := f.watchDemand(q)
	f.consume(q, queue.Consumer{Tag: "link", Session: s, ConsumerRules: queue.ConsumerRules{Priority: -1, Federates: true}})
	f.consume(q, queue.Consumer{Tag: "own", Session: s, Limit: 1})
	f.consume(q, queue.Consumer{Tag: "spare", Session: s})
	expect("at first", true)
	f.push(q, 1)
	want(t, "deliveries", out.words(), "own:1")
	expect("while the active consumer is full", false)
}
