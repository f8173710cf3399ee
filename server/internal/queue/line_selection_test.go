package queue_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// multipleOf is a selector for the messages whose LSN it divides.
type multipleOf segment.LSN

// testSelectors does what the broker does for consumers with selectors, and returns how many messages that took.
func (f *fixture) testSelectors() (tested int) {
	var choice queue.Choice
	for f.agenda.TakeChoosing(&choice) {
		tested += len(choice.Messages)
		choice.Choose(func(i int) bool {
			n, selects := choice.Consumer.Selector.(multipleOf)
			return !selects || choice.Messages[i].LSN%segment.LSN(n) == 0
		})
		f.dispatch()
	}
	return tested
}

func TestSelectorLeavesOtherMessagesReadyAndTestsEachOnce(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 2500)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Selector: multipleOf(1000)})
	want(t, "tested", f.testSelectors(), 2500)
	want(t, "deliveries", out.words(), "c:1000 c:2000")
	wantCounts(t, q, 2498, 2)
	f.settle(s, 1, false, queue.Returned)
	want(t, "tested after a return", f.testSelectors(), 1)
	f.push(q, 500)
	want(t, "tested after more came", f.testSelectors(), 500)
	want(t, "deliveries", out.words(), "c:1000+ c:3000")
}

func TestSelectorDoesNotGetWhatOthersTookMeanwhile(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 6)
	f.consume(q, queue.Consumer{Tag: "even", Session: s, Selector: multipleOf(2), Limit: 1})
	f.testSelectors()
	f.consume(q, queue.Consumer{Tag: "any", Session: s, Limit: 3})
	f.settle(s, 1, false, queue.Acked)
	f.testSelectors()
	want(t, "deliveries", out.words(), "even:2 any:1 any:3 any:4 even:6")
}

func TestSelectorKeepsPrioritiesAndSeesDueMessages(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.prioritized(nil)
	f.pushPriorities(q, 0, 0, 3, 3)
	f.schedule(q, 100, 100)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: multipleOf(2)})
	f.testSelectors()
	f.pass(q, 100)
	f.testSelectors()
	want(t, "deliveries", out.words(), "c:4 c:2 c:6")
}

func TestSelectorThatWaitsForTheDiskHoldsUpNoOther(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, 3)
	f.consume(q, queue.Consumer{Tag: "live", Session: s, Selector: multipleOf(4)})
	f.testSelectors()
	f.consume(q, queue.Consumer{Tag: "cold", Session: s, Selector: multipleOf(3)})
	var waiting queue.Choice
	want(t, "a choice", f.agenda.TakeChoosing(&waiting), true)
	waiting.AwaitDisk()
	f.push(q, 1)
	f.testSelectors()
	want(t, "deliveries meanwhile", out.words(), "live:4")
	waiting.Choose(func(i int) bool { return waiting.Messages[i].LSN == 3 })
	f.dispatch()
	f.push(q, 4)
	f.testSelectors()
	want(t, "later deliveries", out.words(), "cold:3 live:8 cold:6")
}

func TestEqualSelectorsTakeTurns(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "x", Session: s, Selector: multipleOf(1)})
	f.consume(q, queue.Consumer{Tag: "y", Session: s, Selector: multipleOf(1)})
	for range 4 {
		f.push(q, 1)
		f.testSelectors()
	}
	want(t, "deliveries", out.words(), "x:1 y:2 x:3 y:4")
}

func TestQueueWithGroupsRefusesSelectors(t *testing.T) {
	f := newFixture(t)
	err := f.grouped().Consume(&queue.Consumer{Session: queue.NewSession(1, newOutlet()), Selector: multipleOf(2)})
	want(t, "error", err, queue.ErrSelectorWithGroups)
}

func TestUnreadableMessageIsTestedAgain(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: multipleOf(2)})
	var choice queue.Choice
	want(t, "a choice", f.agenda.TakeChoosing(&choice), true)
	choice.Retest()
	choice.Choose(func(int) bool { return false })
	f.pass(q, 0)
	want(t, "tested at once", f.testSelectors(), 0)
	f.pass(q, 30_000)
	f.testSelectors()
	want(t, "deliveries", out.words(), "c:2")
}

func TestRequeuedMessagesPrecedeANewerMatchHoweverManyTheyAre(t *testing.T) {
	const count = 600 // more than one choice holds
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.push(q, count+1)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Selector: multipleOf(1), Limit: count})
	f.testSelectors()
	first := out.words()
	f.settle(s, count, true, queue.Returned)
	f.testSelectors()
	want(t, "deliveries", strings.ReplaceAll(out.words(), "+", ""), first)
}

// restore puts an older message back.
func (f *fixture) restore(q *queue.Queue, lsn segment.LSN) {
	f.Helper()
	var list segment.RestoreList
	list.Add(segment.Restored{LSN: lsn, Time: f.now, Expiration: -1})
	want(f, "error", q.PrepareRestore(&list), nil)
	q.Restore(&list)
	f.dispatch()
}

func TestRestoredMessagePrecedesMatchesThatWereFoundEarlier(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.last = 1
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Selector: multipleOf(1), Limit: 1})
	f.testSelectors()
	f.restore(q, 1)
	for tag := range queue.Tag(2) {
		f.settle(s, tag+1, false, queue.Acked)
		f.testSelectors()
	}
	want(t, "deliveries", out.words(), "c:2 c:1 c:3")
}

func TestRestoredMessagePrecedesThoseThatAreBeingTested(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.durable()
	f.last = 1
	f.push(q, 2)
	f.consume(q, queue.Consumer{Tag: "c", Session: queue.NewSession(1, out), Selector: multipleOf(1)})
	var choice queue.Choice
	want(t, "a choice", f.agenda.TakeChoosing(&choice), true)
	f.restore(q, 1)
	choice.Keep(1)
	choice.Choose(func(int) bool { return true })
	f.dispatch()
	want(t, "tested again", f.testSelectors(), 3)
	want(t, "deliveries", out.words(), "c:1 c:2 c:3")
}
