package broker_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func TestCommitReachesAQueueThatWasDeleted(t *testing.T) {
	for _, story := range []string{
		"delete undo commit", "delete commit undo", "delete declare commit rescue", "delete commit declare rescue undo",
		"delete undo delete commit undo", "delete undo delete undo commit",
		"delete restart undo commit", "delete undo restart commit", "delete restart commit restart undo", "delete declare restart commit rescue",
	} {
		t.Run(story, func(t *testing.T) {
			withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *fixture, c *client) {
				c.durableBound("amq.fanout", "q", "")
				c.durableBound("amq.fanout", "other", "")
				f.succeeds(c.stageHeldAs("held", "amq.fanout", "", persistent, "held"), c.Flush())
				c.prepareAs("xa", c.workOf("q", "xa"))
				work, tx, all := c.workOf("q", "one-phase"), c.channel(2), "held xa"
				f.succeeds(tx.SelectTx())
				c.stage(tx, "", "q", persistent, "tx")
				for step := range strings.FieldsSeq(story) {
					switch step {
					case "delete":
						_, err := c.DeleteQueue("q", false, false)
						f.succeeds(err)
					case "undo":
						c.undoLast("q", past.Deletion)
					case "declare":
						c.durableBound("amq.fanout", "q", "")
					case "rescue":
						c.rescueAll()
					case "restart":
						f.restart()
						c = f.client()
					case "commit":
						if c.commitEach("held", "xa"); !strings.Contains(story, "restart") {
							f.succeeds(work.Commit(), tx.Commit())
							all += " one-phase tx"
						}
					}
				}
				c.durableBound("amq.fanout", "newcomer", "")
				again := c.rescueAll()
				want(t, "a further rescue", []int{len(again.ByQueue), again.Left}, []int{0, 0})
				f.crash(loseIndex)
				c = f.client()
				want(t, "messages", []string{c.empty("q"), c.empty("other")}, []string{all, "held"})
			})
		})
	}
}

func TestUndoGivesAStreamWhatWasCommittedAfterItsDeletion(t *testing.T) {
	withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *fixture, c *client) {
		c.stream("s", nil)
		c.send("s", "first")
		c.holdEach("s", "before", "after")
		_, err := c.DeleteQueue("s", false, false)
		f.succeeds(err)
		c.commitEach("before")
		c.undoLast("s", past.Deletion)
		c.commitEach("after")
		f.crash(loseIndex) // the replay checks the offsets
		want(t, "messages", f.client().ready("s"), 3)
	})
}

func TestDelayedMessageIsRescuedIfItsQueueWasDeleted(t *testing.T) {
	withCheckBacks(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true}, func(t *testing.T, f *fixture, c *client) {
		c.exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.bind("later", "orders", "")
		f.succeeds(c.stageHeldAs("t", "later", "", amqp.Properties{Headers: amqp.Table{"x-delay": int64(100)}}, "due"), c.Flush())
		c.commitEach("t")
		_, err := c.DeleteQueue("orders", false, false)
		f.succeeds(err)
		elapse(time.Second)
		c.undoLast("orders", past.Deletion)
		c.rescueAll()
		want(t, "messages", c.empty("orders"), "due")
	})
}

func TestRescueGivesNoCommittedMessageToAnotherUsersQueue(t *testing.T) {
	admin := withHistory(t)
	ann, bob := admin.f.addTenant("ann", ".*"), admin.f.addTenant("bob", ".*")
	ann.holdEach(ann.durable("q"), "held")
	ann.discardQueue("q")
	bob.durable("q")
	ann.commitEach("held")
	want(t, "withheld and ready", []int{admin.rescueAll().Withheld, admin.ready("q")}, []int{1, 0})
}

func TestCommitIsRescuedIfTheDeletionOfItsQueueIsOlderThanTheHistory(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.client()
	c.holdEach(c.durable("q"), "held")
	c.discardQueue("q")
	f.outliveHistory()
	c.commitEach("held")
	c.durable("q")
	c.rescueAll()
	want(t, "messages", c.empty("q"), "held")
	want(t, "a further rescue", len(c.rescueAll().ByQueue), 0)
}

// delayInto declares the delayed auto-delete exchange "later", and binds a queue to it.
func (c *client) delayInto(name string) {
	c.exchange(topology.ExchangeDeclaration{
		Name: "later", Type: "x-delayed-message", Durable: true, AutoDelete: true, Arguments: amqp.Table{"x-delayed-type": "fanout"},
	})
	c.bind("later", name, "")
}

func withXDelay(d time.Duration) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": d.Milliseconds()}}
}

func TestMessagesOfADeletedDelayedExchangeAreRescuedAndWaitOn(t *testing.T) {
	for name, remove := range map[string]func(*client) error{
		"deletion":    func(c *client) error { return c.DeleteExchange("later", false) },
		"auto-delete": func(c *client) error { return c.UnbindQueue("later", "orders", "", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *fixture, c *client) {
				c.delayInto("orders")
				c.post("later", "", withXDelay(5*time.Second), "waits")
				c.post("later", "", withXDelay(time.Millisecond), "passed")
				f.succeeds(c.stageHeldAs("t", "later", "", withXDelay(5*time.Second), "committed"), c.Flush())
				elapse(time.Second)
				f.succeeds(remove(c))
				c.commitEach("t")
				want(t, "left without the exchange", c.rescueAll().Left, 2)
				c.delayInto(c.durable("new"))
				c.rescueAll()
				f.crash(f.verifies(), loseIndex)
				c = f.client()
				want(t, "ready before the delay ends", c.ready("new"), 0)
				elapse(6 * time.Second)
				want(t, "messages", c.empty("new"), "waits committed")
				again := c.rescueAll()
				want(t, "a further rescue", []int{len(again.ByQueue), again.Left}, []int{0, 0})
			})
		})
	}
}

func TestRescuedDelayedMessageKeepsItsDueTimeWhenItIsRestoredAgain(t *testing.T) {
	withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *fixture, c *client) {
		c.delayInto("orders")
		c.post("later", "", withXDelay(5*time.Second), "waits")
		f.succeeds(c.DeleteExchange("later", false))
		c.delayInto("orders")
		c.rescueAll()
		c.purge("orders")
		c.undoLast("orders", "")
		want(t, "ready after an undo", c.ready("orders"), 0)
		elapse(time.Second)
		before := time.Now()
		elapse(time.Second)
		c.purge("orders")
		c.seek("orders", before)
		want(t, "ready after a seek", c.ready("orders"), 0)
		elapse(4 * time.Second)
		want(t, "messages", c.empty("orders"), "waits")
	})
}

func TestDelayedMessageOlderThanTheHistoryIsRescued(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.client()
	c.delayInto(c.durable("q"))
	c.post("later", "", withXDelay(time.Hour), "old")
	f.outliveHistory()
	c.discardQueue("q")
	f.pass()
	f.restart()
	c = f.client()
	c.undoLast("q", past.Deletion)
	want(t, "queues", len(c.rescueAll().ByQueue), 1)
}

func TestRescueGivesNoDelayedMessageToAnotherUsersExchange(t *testing.T) {
	admin := withHistory(t)
	ann, bob := admin.f.addTenant("ann", ".*"), admin.f.addTenant("bob", ".*")
	ann.delayInto(ann.durable("a"))
	ann.post("later", "", withXDelay(time.Hour), "secret")
	ann.discardQueue("a")
	bob.delayInto(bob.durable("b"))
	found := admin.rescueAll()
	want(t, "withheld and queues", []int{found.Withheld, len(found.ByQueue)}, []int{1, 0})
}

// oneBatch is a log that fails after its first batch.
type oneBatch struct {
	state.Log
	used bool
}

func (l *oneBatch) AppendIf(b *segment.Batch, may func() error, applied func(segment.LSN)) error {
	if l.used {
		return errors.New("crashed")
	}
	l.used = true
	return l.Log.AppendIf(b, may, applied)
}

func TestDelayedMessagesAreListedInTheBatchThatDeletesTheirExchange(t *testing.T) {
	c := withHistory(t)
	c.delayInto(c.durable("first"))
	c.exchange(topology.ExchangeDeclaration{Name: "between", Type: "fanout", Durable: true, AutoDelete: true})
	c.f.succeeds(c.BindExchange("later", "between", "", nil))
	c.durableBound("between", "last", "")
	c.post("later", "", withXDelay(time.Hour), "m")
	c.discardQueue("first")
	want(t, "rescued while the exchange exists", len(c.rescueAll().ByQueue), 0)

	h := c.VHost()
	deletion := &state.Change{Op: schema.DeleteQueue, Queue: h.QueueNamed("last").Declaration}
	h.Topology.Lock()
	_, err := h.Commit(&oneBatch{Log: c.f.broker.TermLog()}, nil, deletion)
	h.Topology.Unlock()
	c.f.succeeds(err)
	c.delayInto(c.durable("new"))
	want(t, "rescued", len(c.rescueAll().ByQueue), 1)
}

func TestCommitForADeletedQueueIsReportedUntilItIsRescued(t *testing.T) {
	c := withHistory(t)
	f := c.f
	reported := func() int { return len(c.VHost().MissedQueues(f.broker.Now())) }
	c.holdEach(c.durable("q"), "held")
	c.discardQueue("q")
	c.commitEach("held")
	want(t, "after the commit", reported(), 1)
	f.crash(loseIndex)
	c = f.client()
	want(t, "after a crash", reported(), 1)
	c.durable("q")
	c.rescueAll()
	want(t, "after the rescue", reported(), 0)
}
