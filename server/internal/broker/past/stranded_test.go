package past_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

func TestCommitReachesAQueueThatWasDeleted(t *testing.T) {
	for _, story := range []string{
		"delete undo commit", "delete commit undo", "delete declare commit rescue", "delete commit declare rescue undo",
		"delete undo delete commit undo", "delete undo delete undo commit",
		"delete restart undo commit", "delete undo restart commit", "delete restart commit restart undo", "delete declare restart commit rescue",
	} {
		t.Run(story, func(t *testing.T) {
			coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				c.DurableBound("amq.fanout", "q", "")
				c.DurableBound("amq.fanout", "other", "")
				f.Succeeds(c.StageHeldAs("held", "amq.fanout", "", coretest.Persistent, "held"), c.Flush())
				c.PrepareAs("xa", c.WorkOf("q", "xa"))
				work, tx, all := c.WorkOf("q", "one-phase"), c.Channel(2), "held xa"
				f.Succeeds(tx.SelectTx())
				c.Stage(tx, "", "q", coretest.Persistent, "tx")
				for step := range strings.FieldsSeq(story) {
					switch step {
					case "delete":
						_, err := c.DeleteQueue("q", false, false)
						f.Succeeds(err)
					case "undo":
						c.UndoLast("q", past.Deletion)
					case "declare":
						c.DurableBound("amq.fanout", "q", "")
					case "rescue":
						c.RescueAll()
					case "restart":
						f.Restart()
						c = f.Client()
					case "commit":
						c.CommitEach("held", "xa")
						if !strings.Contains(story, "restart") {
							f.Succeeds(work.Commit(), tx.Commit())
							all += " one-phase tx"
						}
					}
				}
				c.DurableBound("amq.fanout", "newcomer", "")
				again := c.RescueAll()
				coretest.Want(t, "a further rescue", []int{len(again.ByQueue), again.Left}, []int{0, 0})
				f.Crash(coretest.LoseIndex)
				c = f.Client()
				coretest.Want(t, "messages", []string{c.Empty("q"), c.Empty("other")}, []string{all, "held"})
			})
		})
	}
}

func TestUndoGivesAStreamWhatWasCommittedAfterItsDeletion(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		c.Stream("s", nil)
		c.Send("s", "first")
		c.HoldEach("s", "before", "after")
		_, err := c.DeleteQueue("s", false, false)
		f.Succeeds(err)
		c.CommitEach("before")
		c.UndoLast("s", past.Deletion)
		c.CommitEach("after")
		f.Crash(coretest.LoseIndex) // the replay checks the offsets
		coretest.Want(t, "messages", f.Client().Ready("s"), 3)
	})
}

func TestDelayedMessageIsRescuedIfItsQueueWasDeleted(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout"}})
		c.Bind("later", "orders", "")
		f.Succeeds(c.StageHeldAs("t", "later", "", amqp.Properties{Headers: amqp.Table{"x-delay": int64(100)}}, "due"), c.Flush())
		c.CommitEach("t")
		_, err := c.DeleteQueue("orders", false, false)
		f.Succeeds(err)
		coretest.Elapse(time.Second)
		c.UndoLast("orders", past.Deletion)
		c.RescueAll()
		coretest.Want(t, "messages", c.Empty("orders"), "due")
	})
}

func TestRescueGivesNoCommittedMessageToAnotherUsersQueue(t *testing.T) {
	admin := coretest.WithHistory(t)
	ann, bob := addTenant(admin.F, "ann", ".*"), addTenant(admin.F, "bob", ".*")
	ann.HoldEach(ann.Durable("q"), "held")
	ann.DiscardQueue("q")
	bob.Durable("q")
	ann.CommitEach("held")
	coretest.Want(t, "withheld and ready", []int{admin.RescueAll().Withheld, admin.Ready("q")}, []int{1, 0})
}

func TestCommitIsRescuedIfTheDeletionOfItsQueueIsOlderThanTheHistory(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.Client()
	c.HoldEach(c.Durable("q"), "held")
	c.DiscardQueue("q")
	f.OutliveHistory()
	c.CommitEach("held")
	c.Durable("q")
	c.RescueAll()
	coretest.Want(t, "messages", c.Empty("q"), "held")
	coretest.Want(t, "a further rescue", len(c.RescueAll().ByQueue), 0)
}

// delayInto declares the delayed auto-delete exchange "later", and binds a queue to it.
func delayInto(c *coretest.Client, name string) {
	c.Exchange(topology.ExchangeDeclaration{
		Name: "later", Type: "x-delayed-message", Durable: true, AutoDelete: true, Arguments: amqp.Table{"x-delayed-type": "fanout"},
	})
	c.Bind("later", name, "")
}

func withXDelay(d time.Duration) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": d.Milliseconds()}}
}

func TestMessagesOfADeletedDelayedExchangeAreRescuedAndWaitOn(t *testing.T) {
	for name, remove := range map[string]func(*coretest.Client) error{
		"deletion":    func(c *coretest.Client) error { return c.DeleteExchange("later", false) },
		"auto-delete": func(c *coretest.Client) error { return c.UnbindQueue("later", "orders", "", nil) },
	} {
		t.Run(name, func(t *testing.T) {
			coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				delayInto(c, "orders")
				c.Post("later", "", withXDelay(5*time.Second), "waits")
				c.Post("later", "", withXDelay(time.Millisecond), "passed")
				f.Succeeds(c.StageHeldAs("t", "later", "", withXDelay(5*time.Second), "committed"), c.Flush())
				coretest.Elapse(time.Second)
				f.Succeeds(remove(c))
				c.CommitEach("t")
				coretest.Want(t, "left without the exchange", c.RescueAll().Left, 2)
				delayInto(c, c.Durable("new"))
				c.RescueAll()
				f.Crash(f.Verifies(), coretest.LoseIndex)
				c = f.Client()
				coretest.Want(t, "ready before the delay ends", c.Ready("new"), 0)
				coretest.Elapse(6 * time.Second)
				coretest.Want(t, "messages", c.Empty("new"), "waits committed")
				again := c.RescueAll()
				coretest.Want(t, "a further rescue", []int{len(again.ByQueue), again.Left}, []int{0, 0})
			})
		})
	}
}

func TestRescuedDelayedMessageKeepsItsDueTimeWhenItIsRestoredAgain(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
		delayInto(c, "orders")
		c.Post("later", "", withXDelay(5*time.Second), "waits")
		f.Succeeds(c.DeleteExchange("later", false))
		delayInto(c, "orders")
		c.RescueAll()
		c.MustPurge("orders")
		c.UndoLast("orders", "")
		coretest.Want(t, "ready after an undo", c.Ready("orders"), 0)
		coretest.Elapse(time.Second)
		before := time.Now()
		coretest.Elapse(time.Second)
		c.MustPurge("orders")
		c.MustSeek("orders", before)
		coretest.Want(t, "ready after a seek", c.Ready("orders"), 0)
		coretest.Elapse(4 * time.Second)
		coretest.Want(t, "messages", c.Empty("orders"), "waits")
	})
}

func TestDelayedMessageOlderThanTheHistoryIsRescued(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.Client()
	delayInto(c, c.Durable("q"))
	c.Post("later", "", withXDelay(time.Hour), "old")
	f.OutliveHistory()
	c.DiscardQueue("q")
	f.Pass()
	f.Restart()
	c = f.Client()
	c.UndoLast("q", past.Deletion)
	coretest.Want(t, "queues", len(c.RescueAll().ByQueue), 1)
}

func TestRescueGivesNoDelayedMessageToAnotherUsersExchange(t *testing.T) {
	admin := coretest.WithHistory(t)
	ann, bob := addTenant(admin.F, "ann", ".*"), addTenant(admin.F, "bob", ".*")
	delayInto(ann, ann.Durable("a"))
	ann.Post("later", "", withXDelay(time.Hour), "secret")
	ann.DiscardQueue("a")
	delayInto(bob, bob.Durable("b"))
	found := admin.RescueAll()
	coretest.Want(t, "withheld and queues", []int{found.Withheld, len(found.ByQueue)}, []int{1, 0})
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
	c := coretest.WithHistory(t)
	delayInto(c, c.Durable("first"))
	c.Exchange(topology.ExchangeDeclaration{Name: "between", Type: "fanout", Durable: true, AutoDelete: true})
	c.F.Succeeds(c.BindExchange("later", "between", "", nil))
	c.DurableBound("between", "last", "")
	c.Post("later", "", withXDelay(time.Hour), "m")
	c.DiscardQueue("first")
	coretest.Want(t, "rescued while the exchange exists", len(c.RescueAll().ByQueue), 0)

	h := c.VHost()
	deletion := &state.Change{Op: schema.DeleteQueue, Queue: h.QueueNamed("last").Declaration}
	h.Topology.Lock()
	_, err := h.Commit(&oneBatch{Log: c.F.Broker.Internals().Term}, nil, deletion)
	h.Topology.Unlock()
	c.F.Succeeds(err)
	delayInto(c, c.Durable("new"))
	coretest.Want(t, "rescued", len(c.RescueAll().ByQueue), 1)
}

func TestCommitForADeletedQueueIsReportedUntilItIsRescued(t *testing.T) {
	c := coretest.WithHistory(t)
	f := c.F
	reported := func() int { return len(c.VHost().MissedQueues(f.Broker.Now())) }
	c.HoldEach(c.Durable("q"), "held")
	c.DiscardQueue("q")
	c.CommitEach("held")
	coretest.Want(t, "after the commit", reported(), 1)
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "after a crash", reported(), 1)
	c.Durable("q")
	c.RescueAll()
	coretest.Want(t, "after the rescue", reported(), 0)
}
