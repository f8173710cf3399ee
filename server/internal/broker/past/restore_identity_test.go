package past_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// backfill declares a durable queue, if necessary, and binds it with all history.
func backfill(c *coretest.Client, exchange, name, key string) {
	c.F.Helper()
	if !c.Exists(name) {
		c.Durable(name)
	}
	coretest.Want(c.F, "backfill", c.BindQueue(exchange, name, key, amqp.Table{"x-backfill-from": "first"}), nil)
}

func TestBackfillBringsADelayedMessageOnce(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DelayedExchange("later", "fanout", "reader", "")
	coretest.Want(t, "bind", c.BindExchange("amq.fanout", "later", "", nil), nil)
	c.Post("amq.fanout", "", coretest.Delay(1, nil), "due")
	c.Post("amq.fanout", "", coretest.Delay(coretest.AnHour, nil), "held")
	coretest.Want(t, "live", c.SettleNext("reader", queue.Acked), "due")
	c.F.Crash(coretest.LoseIndex)
	c = c.F.Client()
	backfill(c, "amq.fanout", "front", "")
	backfill(c, "later", "behind", "")
	coretest.Want(t, "in front of the delay", c.Drain("front"), "due held")
	coretest.Want(t, "behind the delay", c.Drain("behind"), "due")
	backfill(c, "later", "front", "")
	coretest.Want(t, "after a second binding", c.Ready("front"), 0)
}

func TestBackfillGoesByTheDelaysOfItsTime(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableExchange("x", "fanout")
	c.DurableBound("x", "reader", "")
	c.Post("x", "", coretest.Delay(coretest.AnHour, nil), "before")
	coretest.Want(t, "live", c.SettleNext("reader", queue.Acked), "before")
	c.F.Policy("^x$", amqp.Table{"delayed-message": true})
	c.Post("x", "", coretest.Delay(1, nil), "due")
	c.Post("x", "", coretest.Delay(coretest.AnHour, nil), "held")
	coretest.Want(t, "live", c.SettleNext("reader", queue.Acked), "due")
	backfill(c, "x", "with", "")
	coretest.Want(t, "with the policy", c.Drain("with"), "before due")
	c.F.DropPolicy("^x$", false)
	backfill(c, "x", "without", "")
	coretest.Want(t, "without the policy", c.Drain("without"), "before due")
}

func TestDueMessageThatReachesNoQueueCanBeRescued(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DelayedExchange("later", "direct", "reader", "last")
	coretest.Want(t, "bind", c.BindExchange("amq.fanout", "later", "", nil), nil)
	c.DurableBound("amq.fanout", "front", "")
	c.Post("amq.fanout", "k", coretest.Delay(1, nil), "m")
	c.Post("later", "last", coretest.Delay(2, nil), "last")
	c.SettleNext("reader", queue.Acked)
	c.DurableBound("later", "q", "k")
	c.Bind("later", "front", "k")
	c.RescueAll()
	coretest.Want(t, "rescued", c.Drain("q"), "m")
	coretest.Want(t, "queue that had the original", c.Drain("front"), "m")
}

func TestBackfillLeavesOutReplaysOfARecentHistory(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableExchange("history", "x-recent-history")
	coretest.Want(t, "bind", c.BindExchange("amq.fanout", "history", "", nil), nil)
	c.Post("amq.fanout", "", coretest.Persistent, "m")
	c.DurableBound("history", "reader", "")
	coretest.Want(t, "bind", c.BindExchange("history", "amq.topic", "", nil), nil)
	for _, name := range []string{"late", "reader"} {
		backfill(c, "amq.fanout", name, "")
		coretest.Want(t, name, c.Drain(name), "m")
	}
	c.DiscardQueue("reader")
	c.DurableBound("history", "reader", "")
	c.UndoLast("reader", past.Deletion)
	coretest.Want(t, "after the undo", c.Drain("reader"), "m")
}

// retried leaves a message in queue work that was rejected there once, and came back through its dead-letter exchange.
func retried(c *coretest.Client) {
	c.F.Helper()
	c.DeadLettering("work", "amq.fanout", nil)
	c.DeadLettering("retry", "amq.direct", nil)
	c.Bind("amq.direct", "work", "k")
	c.Bind("amq.fanout", "retry", "")
	c.Post("amq.direct", "k", coretest.Persistent, "m")
	c.SettleNext("work", queue.Rejected)
	c.SettleNext("retry", queue.Rejected)
}

func TestRestoresCountADeadLetterAsItsOriginal(t *testing.T) {
	c := coretest.WithHistory(t)
	retried(c)
	between := c.F.Broker.Log().Last()
	c.SettleNext("work", queue.Rejected)
	c.SettleNext("retry", queue.Acked)
	backfill(c, "amq.direct", "late", "k")
	coretest.Want(t, "backfill", c.Drain("late"), "m")
	coretest.Want(t, "bind", c.BindQueue("amq.fanout", "late", "", amqp.Table{"x-backfill-from": int64(between)}), nil)
	coretest.Want(t, "backfill that begins after the original", c.Ready("late"), 0)
	u := c.UndoLast("work", past.Rejection)
	coretest.Want(t, "undo", fmt.Sprint(u.Count, u.Repeats, u.LettersTaken), "1 1 1")
}

func TestUndoLeavesOutADeadLetterThatWentStraightBack(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DeadLettering("work", "amq.fanout", nil)
	c.Bind("amq.fanout", "work", "")
	c.Send("work", "m")
	c.SettleNext("work", queue.Rejected)
	c.SettleNext("work", queue.Acked)
	coretest.Want(t, "repeats", c.UndoLast("work", past.Rejection).Repeats, 1)
	coretest.Want(t, "messages", c.Ready("work"), 0)
}

func TestRedeliveredFlagSurvivesTwoUndos(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "m")
	c.SettleNext("q", queue.Returned)
	for range 2 {
		c.DiscardQueue("q")
		c.UndoLast("q", past.Deletion)
	}
	coretest.Want(t, "messages", c.Drain("q"), "m+")
}

func TestBackfillBringsTheDeadLettersOfEachQueue(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableBound("amq.fanout", "dead", "")
	for _, name := range []string{"a", "b"} {
		c.DeadLettering(name, "amq.fanout", nil)
		c.Bind("amq.direct", name, "k")
	}
	c.Post("amq.direct", "k", coretest.Persistent, "m")
	for _, name := range []string{"a", "b"} {
		c.SettleNext(name, queue.Rejected)
		c.SettleNext("dead", queue.Acked)
	}
	backfill(c, "amq.fanout", "late", "")
	coretest.Want(t, "letters", c.Drain("late"), "m m")
}

func TestRestoresCountAMovedMessageAsItsOriginal(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DeadLettering("work", "amq.fanout", nil)
	c.Bind("amq.direct", "work", "k")
	c.DurableBound("amq.fanout", "dead", "")
	c.Post("amq.direct", "k", coretest.Persistent, "m")
	c.SettleNext("work", queue.Rejected)
	c.SettleNext("dead", queue.Returned)
	back := func(*message.Message) (broker.Address, bool) {
		return broker.Address{Exchange: "amq.direct", Key: "k"}, true
	}
	result, err := c.Ch.Move("dead", broker.MoveLimits{Most: 1}, back, func() error { return nil })
	coretest.Want(t, "moved", fmt.Sprint(result.Moved, err), fmt.Sprint(1, nil))
	c.UndoLast("work", past.Rejection)
	backfill(c, "amq.direct", "late", "k")
	coretest.Want(t, "messages", fmt.Sprint(c.Ready("work"), c.Ready("late")), "1 1")
}

func TestUndoneQueueContinuesItsPredecessors(t *testing.T) {
	for name, interrupt := range map[string]func(*coretest.Fixture){
		"restart": (*coretest.Fixture).Restart,
		"crash":   func(f *coretest.Fixture) { f.Crash() },
		"rebuild": func(f *coretest.Fixture) { f.Restart(); f.Crash(coretest.LoseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.Post("amq.topic", "k.other", coretest.Persistent, "missed")
			c.DurableBound("amq.topic", "q", "k")
			for _, body := range []string{"first", "second"} {
				c.Post("amq.topic", "k", coretest.Persistent, body)
				c.SettleNext("q", queue.Acked)
				c.DiscardQueue("q")
				c.UndoLast("q", past.Deletion)
				interrupt(c.F)
				c = c.F.Client()
			}
			backfill(c, "amq.topic", "q", "k.#")
			coretest.Want(t, "backfill", c.Drain("q"), "missed")
			c.DiscardQueue("q")
			c.UndoLast("q", past.Deletion)
			c.SettleNext("q", queue.Acked)
			c.RescueAll()
			coretest.Want(t, "rescued", c.Ready("q"), 0)
			c.MustConsume("q", queue.Consumer{NoAck: true, Arguments: amqp.Table{"x-replay-from": "first"}})
			coretest.Want(t, "replay", c.Received(2), "first second")
		})
	}
}

func TestUndoLeavesOutWhatANewQueueWasBackfilled(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableBound("amq.direct", "q", "k")
	c.Post("amq.direct", "k", coretest.Persistent, "backfilled")
	c.Send("q", "lost")
	c.DiscardQueue("q")
	backfill(c, "amq.direct", "q", "k")
	c.SettleNext("q", queue.Acked)
	coretest.Want(t, "repeats", c.UndoLast("q", past.Deletion).Repeats, 1)
	coretest.Want(t, "messages", c.Drain("q"), "lost")
}

func TestUndoFindsADeadLetterInAnUndoneQueue(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DeadLettering("q", "amq.fanout", nil)
	c.DurableBound("amq.fanout", "dead", "")
	c.Send("q", "m")
	c.SettleNext("q", queue.Rejected)
	c.SettleNext("dead", queue.Returned)
	c.DiscardQueue("dead")
	c.UndoLast("dead", past.Deletion)
	c.UndoLast("q", past.Rejection)
	coretest.Want(t, "messages", fmt.Sprint(c.Ready("q"), c.Ready("dead")), "1 0")
}

func TestPurgeIsNotUndoneIntoAnotherQueueOfItsName(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "m")
	_, err := c.Purge("q")
	coretest.Want(t, "purge", err, nil)
	c.DiscardQueue("q")
	c.Durable("q")
	_, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
	if err == nil || !strings.Contains(err.Error(), "the queue was deleted afterwards") {
		t.Fatalf("undo of the purge: %v", err)
	}
	c.UndoLast("q", past.Deletion)
	c.UndoLast("q", past.Purge)
	coretest.Want(t, "messages", c.Drain("q"), "m")
}

func TestNewExchangeLacksThePastOfItsName(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableExchange("x", "fanout")
	c.Post("x", "", coretest.Persistent, "old")
	coretest.Want(t, "delete", c.DeleteExchange("x", false), nil)
	c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, AutoDelete: true})
	c.DurableBound("x", "q", "")
	c.Post("x", "", coretest.Persistent, "new")
	c.DiscardQueue("q") // and the exchange with it, which the undo brings back
	c.UndoLast("q", past.Deletion)
	coretest.Want(t, "left by a rescue", c.RescueAll().Left, 1)
	backfill(c, "x", "late", "")
	coretest.Want(t, "backfill", c.Drain("late"), "new")
}

func TestTopicWithDotsKeepsItsSecondKey(t *testing.T) {
	c := coretest.WithHistory(t)
	const pattern = "*.plant.#"
	publish := func(exchange, body string, properties ...byte) {
		var p message.Message
		m := message.MQTT{QoS: 1, Topic: []byte("spBv1.0/plant/NDATA"), Origin: 7, Properties: properties}
		coretest.Want(t, "convert", m.Message(&p, exchange, []byte(body), time.Now().UnixMilli(), ""), nil)
		_, err := c.Ch.Publish(&p)
		coretest.Want(t, "publish", err, nil)
		c.MustFlush()
	}
	publish("amq.topic", "unroutable")
	c.DeadLettering("work", "dlx", nil)
	c.Bind("amq.topic", "work", pattern)
	c.RescueAll()
	c.DurableExchange("dlx", "topic")
	c.DurableBound("dlx", "dead", pattern)
	coretest.Want(t, "rescued", c.SettleNext("work", queue.Rejected), "unroutable")
	coretest.Want(t, "dead letter", c.SettleNext("dead", queue.Acked), "unroutable")
	c.DelayedExchange("later", "topic", "reader", pattern)
	publish("later", "delayed", []byte("\x26\x00\x07x-delay\x00\x011\x26\x00\x02CC\x00\x01k")...) // two user properties
	coretest.Want(t, "due", c.SettleNext("reader", queue.Acked), "delayed")
	for exchange, body := range map[string]string{"amq.topic": "unroutable", "dlx": "unroutable", "later": "delayed"} {
		backfill(c, exchange, "from "+exchange, pattern)
		coretest.Want(t, "backfill from "+exchange, c.Drain("from "+exchange), body)
	}
}

func TestHostWithAReusedIDGetsNothingOfTheDeletedOne(t *testing.T) {
	f := coretest.WithHistory(t).F
	enter := func(vhost string) *coretest.Client {
		permission := access.Permission{User: "guest", VHost: vhost, Configure: ".*", Write: ".*", Read: ".*"}
		coretest.Want(t, "enter", f.Broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: vhost}}, access.SetPermission{Permission: permission}), nil)
		return f.ClientOf(f.User("guest", "guest"), vhost)
	}
	c := enter("a")
	id := c.VHost().ID
	c.Post("amq.topic", "k", coretest.Persistent, "unroutable secret")
	c.DurableBound("amq.topic", "orders", "#")
	c.Post("amq.topic", "k", coretest.Persistent, "secret")
	c.DiscardQueue("orders")
	deletion := f.Broker.Log().Last()
	c.Disconnect()
	coretest.Want(t, "delete", f.Broker.ChangeAccess(access.DeleteVHost{Name: "a"}), nil)
	f.Restart()

	// This is the record that older versions wrote for the next host.
	var batch segment.Batch
	batch.Append(segment.KindTopology, 0, id, f.Broker.Now(), access.Encode(access.PutVHost{VHost: access.VHost{Name: "b", ID: id}}).Raw())
	var created segment.LSN
	coretest.Want(t, "append", f.Broker.Log().Append(&batch, func(first segment.LSN) { created = first }), nil)
	f.Crash(coretest.LoseIndex)

	c = enter("b")
	coretest.Want(t, "id", c.VHost().ID, id)
	c.Post("amq.topic", "k", coretest.Persistent, "own")
	backfill(c, "amq.topic", "mine", "#")
	coretest.Want(t, "backfill", c.Drain("mine"), "own")
	c.DurableBound("amq.topic", "rescued", "#")
	c.RescueAll()
	coretest.Want(t, "rescue", c.Drain("rescued"), "own")
	_, err := c.Undo(past.Query{Record: deletion}, true)
	coretest.WantError(t, err, refusal.Precondition, fmt.Sprintf("record %d is not a purge, queue deletion or rejection in vhost 'b', nor another loss", deletion))
	if u, err := c.Undo(past.Query{Queue: "orders"}, true); err == nil {
		t.Errorf("undo finds %s", u.Loss)
	}
	got, err := past.History{Log: f.Broker.Log(), Host: c.VHost().Host.Host}.Created()
	coretest.Want(t, "created", fmt.Sprint(got, err), fmt.Sprint(created, nil))
}
