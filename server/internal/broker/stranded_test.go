package broker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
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
