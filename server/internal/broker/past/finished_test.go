package past_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestUndoOfAMoveRevivesNoFinishedWork(t *testing.T) {
	ack := func(c *coretest.Client) { c.SettleNext("work", queue.Acked) }
	for name, finishFirst := range map[string]func(*coretest.Client){
		"acked":            ack,
		"unacked":          func(c *coretest.Client) { c.TakeOne("work") },
		"the rest purged":  func(c *coretest.Client) { ack(c); c.MustPurge("work") },
		"the rest deleted": func(c *coretest.Client) { ack(c); c.DiscardQueue("work") },
		"one rejected":     func(c *coretest.Client) { ack(c); c.SettleNext("work", queue.Rejected) },
		"purge undone":     func(c *coretest.Client) { c.MustPurge("work"); c.UndoLast("work", past.Purge); ack(c) },
		"deletion undone":  func(c *coretest.Client) { c.DiscardQueue("work"); c.UndoLast("work", past.Deletion); ack(c) },
		"moved on":         func(c *coretest.Client) { c.MoveTo("work", c.Durable("next")); c.SettleNext("next", queue.Acked) },
	} {
		for mode, p := range map[string]amqp.Properties{"persistent": coretest.Persistent, "transient": {}} {
			t.Run(name+", "+mode, func(t *testing.T) {
				c := coretest.WithHistory(t)
				for _, body := range []string{"a", "b", "c"} {
					c.Post("", c.Durable("dead"), p, body)
				}
				c.MoveTo("dead", c.Durable("work"))
				finishFirst(c)
				planned, err := c.Undo(past.Query{Queue: "dead"}, true)
				c.F.Succeeds(err)
				coretest.Want(t, "finished", []int{planned.Finished, c.UndoLast("dead", "").Finished}, []int{1, 1})
				coretest.Want(t, "restored", c.InOrder("dead"), "b c")
				_, err = c.Undo(past.Query{Queue: "dead"}, false)
				coretest.Want(t, "a second undo is refused", err != nil, true)
				_, err = c.Undo(past.Query{Queue: "dead", Finished: true}, false)
				c.F.Succeeds(err)
				coretest.Want(t, "restored on request", c.InOrder("dead"), "a")
			})
		}
	}
}

func TestUndoOfARejectionSkipsWhatWasRetriedAndFinished(t *testing.T) {
	for _, target := range []string{"work", "other"} {
		t.Run(target, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.DeadLettering("work", "amq.fanout", nil)
			c.DurableBound("amq.fanout", "dead", "")
			c.Durable("other")
			c.Send("work", "logged", "finished", "waiting")
			for range 3 {
				c.SettleNext("work", queue.Rejected)
			}
			c.AwaitReady("dead", 3)
			c.SettleNext("dead", queue.Acked)
			c.MoveTo("dead", target)
			c.SettleNext(target, queue.Acked)
			c.UndoLast("work", past.Rejection)
			coretest.Want(t, "messages", c.InOrder("work")+c.InOrder("other"), "logged waiting")
		})
	}
}

func TestFinishedWorkStaysFinishedAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.Durable("work")
		c.Send(c.Durable("dead"), "a", "b", "c")
		contents, err := c.F.Contents()
		c.F.Succeeds(err)
		retry, err := c.Ch.Retrying("dead", func(*message.Message) (broker.Address, bool) { return broker.Address{Queue: "work"}, true }, broker.MoveOptions{})
		c.F.Succeeds(err)
		c.F.Succeeds(retry.Take(contents[c.VHost().QueueNamed("dead").ID]))
		c.GiveBack("work", queue.Acked)
		c = pass()
		coretest.Want(c.F, "finished", c.UndoLast("dead", past.Move).Finished, 1)
		coretest.Want(c.F, "messages", c.InOrder("dead")+"|"+c.InOrder("work"), "b c|")
	})
}
