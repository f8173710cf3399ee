package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// withHistory connects to a broker that keeps all history, unroutable messages included.
func withHistory(t *testing.T) *client {
	t.Helper()
	t.Parallel()
	return openWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true}).client()
}

// backfill declares a durable queue, if necessary, and binds it with all history.
func (c *client) backfill(exchange, name, key string) {
	c.f.Helper()
	if !c.exists(name) {
		c.durable(name)
	}
	want(c.f, "backfill", c.BindQueue(exchange, name, key, amqp.Table{"x-backfill-from": "first"}), nil)
}

// settleNext waits for a message of a queue, settles it and returns its body.
func (c *client) settleNext(name string, o queue.Outcome) string {
	c.f.Helper()
	other := c.f.clientOf(c.f.user("guest", "guest"), c.VHost().Name)
	defer other.close()
	other.consume(name, queue.Consumer{})
	other.sink.await(c.f, "a message of "+name, func() bool { return len(other.sink.mu.deliveries) > 0 })
	first := other.sink.take()[0]
	other.ch.Settle(0, first.Tag, false, o)
	other.flush()
	return other.body(first.LSN)
}

func (c *client) undoLast(name string, kind past.Kind) topology.Undone {
	c.f.Helper()
	u, err := c.Undo(past.Query{Queue: name, Kind: kind}, false)
	if err != nil {
		c.f.Fatalf("undo in %s: %v", name, err)
	}
	return u
}

func (c *client) rescueAll() *past.Unroutable {
	c.f.Helper()
	found, err := c.Rescue(topology.RescueRequest{Wanted: everyMessage})
	if err != nil {
		c.f.Fatal(err)
	}
	return found
}

// deadLettering declares a queue that sends its dead messages to an exchange.
func (c *client) deadLettering(name, exchange string, more amqp.Table) {
	c.f.Helper()
	arguments := amqp.Table{"x-dead-letter-exchange": exchange}
	for key, value := range more {
		arguments[key] = value
	}
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: arguments})
}

func TestBackfillBringsADelayedMessageOnce(t *testing.T) {
	c := withHistory(t)
	c.delayedExchange("later", "fanout", "reader", "")
	want(t, "bind", c.BindExchange("amq.fanout", "later", "", nil), nil)
	c.post("amq.fanout", "", delay(1, nil), "due")
	c.post("amq.fanout", "", delay(anHour, nil), "held")
	want(t, "live", c.settleNext("reader", queue.Acked), "due")
	c.f.crash(loseIndex)
	c = c.f.client()
	c.backfill("amq.fanout", "front", "")
	c.backfill("later", "behind", "")
	want(t, "in front of the delay", c.drain("front"), "due held")
	want(t, "behind the delay", c.drain("behind"), "due")
	c.backfill("later", "front", "")
	want(t, "after a second binding", c.ready("front"), 0)
}

func TestBackfillGoesByTheDelaysOfItsTime(t *testing.T) {
	c := withHistory(t)
	c.durableExchange("x", "fanout")
	c.durableBound("x", "reader", "")
	c.post("x", "", delay(anHour, nil), "before")
	want(t, "live", c.settleNext("reader", queue.Acked), "before")
	c.f.policy("^x$", amqp.Table{"delayed-message": true})
	c.post("x", "", delay(1, nil), "due")
	c.post("x", "", delay(anHour, nil), "held")
	want(t, "live", c.settleNext("reader", queue.Acked), "due")
	c.backfill("x", "with", "")
	want(t, "with the policy", c.drain("with"), "before due")
	c.f.dropPolicy("^x$", false)
	c.backfill("x", "without", "")
	want(t, "without the policy", c.drain("without"), "before due")
}

func TestDueMessageThatReachesNoQueueCanBeRescued(t *testing.T) {
	c := withHistory(t)
	c.delayedExchange("later", "direct", "reader", "last")
	want(t, "bind", c.BindExchange("amq.fanout", "later", "", nil), nil)
	c.durableBound("amq.fanout", "front", "")
	c.post("amq.fanout", "k", delay(1, nil), "m")
	c.post("later", "last", delay(2, nil), "last")
	c.settleNext("reader", queue.Acked)
	c.durableBound("later", "q", "k")
	c.bind("later", "front", "k")
	c.rescueAll()
	want(t, "rescued", c.drain("q"), "m")
	want(t, "queue that had the original", c.drain("front"), "m")
}

func TestBackfillLeavesOutReplaysOfARecentHistory(t *testing.T) {
	c := withHistory(t)
	c.durableExchange("history", "x-recent-history")
	want(t, "bind", c.BindExchange("amq.fanout", "history", "", nil), nil)
	c.post("amq.fanout", "", persistent, "m")
	c.durableBound("history", "reader", "")
	want(t, "bind", c.BindExchange("history", "amq.topic", "", nil), nil)
	for _, name := range []string{"late", "reader"} {
		c.backfill("amq.fanout", name, "")
		want(t, name, c.drain(name), "m")
	}
	c.discardQueue("reader")
	c.durableBound("history", "reader", "")
	c.undoLast("reader", past.Deletion)
	want(t, "after the undo", c.drain("reader"), "m")
}

// retried leaves a message in queue work that was rejected there once, and came back through its dead-letter exchange.
func (c *client) retried() {
	c.f.Helper()
	c.deadLettering("work", "amq.fanout", nil)
	c.deadLettering("retry", "amq.direct", nil)
	c.bind("amq.direct", "work", "k")
	c.bind("amq.fanout", "retry", "")
	c.post("amq.direct", "k", persistent, "m")
	c.settleNext("work", queue.Rejected)
	c.settleNext("retry", queue.Rejected)
}

func TestRestoresCountADeadLetterAsItsOriginal(t *testing.T) {
	c := withHistory(t)
	c.retried()
	between := c.f.broker.LastInLog()
	c.settleNext("work", queue.Rejected)
	c.settleNext("retry", queue.Acked)
	c.backfill("amq.direct", "late", "k")
	want(t, "backfill", c.drain("late"), "m")
	want(t, "bind", c.BindQueue("amq.fanout", "late", "", amqp.Table{"x-backfill-from": int64(between)}), nil)
	want(t, "backfill that begins after the original", c.ready("late"), 0)
	u := c.undoLast("work", past.Rejection)
	want(t, "undo", fmt.Sprint(u.Count, u.Repeats, u.LettersTaken), "1 1 1")
}

func TestUndoLeavesOutADeadLetterThatWentStraightBack(t *testing.T) {
	c := withHistory(t)
	c.deadLettering("work", "amq.fanout", nil)
	c.bind("amq.fanout", "work", "")
	c.send("work", "m")
	c.settleNext("work", queue.Rejected)
	c.settleNext("work", queue.Acked)
	want(t, "repeats", c.undoLast("work", past.Rejection).Repeats, 1)
	want(t, "messages", c.ready("work"), 0)
}

func TestRedeliveredFlagSurvivesTwoUndos(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "m")
	c.settleNext("q", queue.Returned)
	for range 2 {
		c.discardQueue("q")
		c.undoLast("q", past.Deletion)
	}
	want(t, "messages", c.drain("q"), "m+")
}

func TestBackfillBringsTheDeadLettersOfEachQueue(t *testing.T) {
	c := withHistory(t)
	c.durableBound("amq.fanout", "dead", "")
	for _, name := range []string{"a", "b"} {
		c.deadLettering(name, "amq.fanout", nil)
		c.bind("amq.direct", name, "k")
	}
	c.post("amq.direct", "k", persistent, "m")
	for _, name := range []string{"a", "b"} {
		c.settleNext(name, queue.Rejected)
		c.settleNext("dead", queue.Acked)
	}
	c.backfill("amq.fanout", "late", "")
	want(t, "letters", c.drain("late"), "m m")
}

func TestRestoresCountAMovedMessageAsItsOriginal(t *testing.T) {
	c := withHistory(t)
	c.deadLettering("work", "amq.fanout", nil)
	c.bind("amq.direct", "work", "k")
	c.durableBound("amq.fanout", "dead", "")
	c.post("amq.direct", "k", persistent, "m")
	c.settleNext("work", queue.Rejected)
	c.settleNext("dead", queue.Returned)
	back := func(*message.Message) (broker.Address, bool) {
		return broker.Address{Exchange: "amq.direct", Key: "k"}, true
	}
	result, err := c.ch.Move("dead", 1, back, func() error { return nil })
	want(t, "moved", fmt.Sprint(result.Moved, err), fmt.Sprint(1, nil))
	c.undoLast("work", past.Rejection)
	c.backfill("amq.direct", "late", "k")
	want(t, "messages", fmt.Sprint(c.ready("work"), c.ready("late")), "1 1")
}

func TestUndoneQueueContinuesItsPredecessors(t *testing.T) {
	for name, interrupt := range map[string]func(*fixture){
		"restart": (*fixture).restart,
		"crash":   func(f *fixture) { f.crash() },
		"rebuild": func(f *fixture) { f.restart(); f.crash(loseIndex) },
	} {
		t.Run(name, func(t *testing.T) {
			c := withHistory(t)
			c.post("amq.topic", "k.other", persistent, "missed")
			c.durableBound("amq.topic", "q", "k")
			for _, body := range []string{"first", "second"} {
				c.post("amq.topic", "k", persistent, body)
				c.settleNext("q", queue.Acked)
				c.discardQueue("q")
				c.undoLast("q", past.Deletion)
				interrupt(c.f)
				c = c.f.client()
			}
			c.backfill("amq.topic", "q", "k.#")
			want(t, "backfill", c.drain("q"), "missed")
			c.discardQueue("q")
			c.undoLast("q", past.Deletion)
			c.settleNext("q", queue.Acked)
			c.rescueAll()
			want(t, "rescued", c.ready("q"), 0)
			c.consume("q", queue.Consumer{NoAck: true, Arguments: amqp.Table{"x-replay-from": "first"}})
			want(t, "replay", c.received(2), "first second")
		})
	}
}

func TestUndoLeavesOutWhatANewQueueWasBackfilled(t *testing.T) {
	c := withHistory(t)
	c.durableBound("amq.direct", "q", "k")
	c.post("amq.direct", "k", persistent, "backfilled")
	c.send("q", "lost")
	c.discardQueue("q")
	c.backfill("amq.direct", "q", "k")
	c.settleNext("q", queue.Acked)
	want(t, "repeats", c.undoLast("q", past.Deletion).Repeats, 1)
	want(t, "messages", c.drain("q"), "lost")
}

func TestUndoFindsADeadLetterInAnUndoneQueue(t *testing.T) {
	c := withHistory(t)
	c.deadLettering("q", "amq.fanout", nil)
	c.durableBound("amq.fanout", "dead", "")
	c.send("q", "m")
	c.settleNext("q", queue.Rejected)
	c.settleNext("dead", queue.Returned)
	c.discardQueue("dead")
	c.undoLast("dead", past.Deletion)
	c.undoLast("q", past.Rejection)
	want(t, "messages", fmt.Sprint(c.ready("q"), c.ready("dead")), "1 0")
}

func TestPurgeIsNotUndoneIntoAnotherQueueOfItsName(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "m")
	_, err := c.Purge("q")
	want(t, "purge", err, nil)
	c.discardQueue("q")
	c.durable("q")
	_, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
	if err == nil || !strings.Contains(err.Error(), "the queue was deleted afterwards") {
		t.Fatalf("undo of the purge: %v", err)
	}
	c.undoLast("q", past.Deletion)
	c.undoLast("q", past.Purge)
	want(t, "messages", c.drain("q"), "m")
}

func TestNewExchangeLacksThePastOfItsName(t *testing.T) {
	c := withHistory(t)
	c.durableExchange("x", "fanout")
	c.post("x", "", persistent, "old")
	want(t, "delete", c.DeleteExchange("x", false), nil)
	c.exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, AutoDelete: true})
	c.durableBound("x", "q", "")
	c.post("x", "", persistent, "new")
	c.discardQueue("q") // and the exchange with it, which the undo brings back
	c.undoLast("q", past.Deletion)
	want(t, "left by a rescue", c.rescueAll().Left, 1)
	c.backfill("x", "late", "")
	want(t, "backfill", c.drain("late"), "new")
}

func TestTopicWithDotsKeepsItsSecondKey(t *testing.T) {
	c := withHistory(t)
	const pattern = "*.plant.#"
	publish := func(exchange, body string, properties ...byte) {
		var p message.Message
		m := message.MQTT{QoS: 1, Topic: []byte("spBv1.0/plant/NDATA"), Origin: 7, Properties: properties}
		want(t, "convert", m.Message(&p, exchange, []byte(body), time.Now().UnixMilli(), ""), nil)
		_, err := c.ch.Publish(&p)
		want(t, "publish", err, nil)
		c.flush()
	}
	publish("amq.topic", "unroutable")
	c.deadLettering("work", "dlx", nil)
	c.bind("amq.topic", "work", pattern)
	c.rescueAll()
	c.durableExchange("dlx", "topic")
	c.durableBound("dlx", "dead", pattern)
	want(t, "rescued", c.settleNext("work", queue.Rejected), "unroutable")
	want(t, "dead letter", c.settleNext("dead", queue.Acked), "unroutable")
	c.delayedExchange("later", "topic", "reader", pattern)
	publish("later", "delayed", []byte("\x26\x00\x07x-delay\x00\x011\x26\x00\x02CC\x00\x01k")...) // two user properties
	want(t, "due", c.settleNext("reader", queue.Acked), "delayed")
	for exchange, body := range map[string]string{"amq.topic": "unroutable", "dlx": "unroutable", "later": "delayed"} {
		c.backfill(exchange, "from "+exchange, pattern)
		want(t, "backfill from "+exchange, c.drain("from "+exchange), body)
	}
}

func TestHostWithAReusedIDGetsNothingOfTheDeletedOne(t *testing.T) {
	f := withHistory(t).f
	enter := func(vhost string) *client {
		permission := access.Permission{User: "guest", VHost: vhost, Configure: ".*", Write: ".*", Read: ".*"}
		want(t, "enter", f.broker.ChangeAccess(access.PutVHost{VHost: access.VHost{Name: vhost}}, access.SetPermission{Permission: permission}), nil)
		return f.clientOf(f.user("guest", "guest"), vhost)
	}
	c := enter("a")
	id := c.VHost().ID
	c.post("amq.topic", "k", persistent, "unroutable secret")
	c.durableBound("amq.topic", "orders", "#")
	c.post("amq.topic", "k", persistent, "secret")
	c.discardQueue("orders")
	deletion := f.broker.LastInLog()
	c.close()
	want(t, "delete", f.broker.ChangeAccess(access.DeleteVHost{Name: "a"}), nil)
	f.restart()

	// This is the record that older versions wrote for the next host.
	var batch segment.Batch
	batch.Append(segment.KindTopology, 0, id, f.broker.Now(), access.Encode(access.PutVHost{VHost: access.VHost{Name: "b", ID: id}}).Raw())
	var created segment.LSN
	want(t, "append", f.broker.Log().Append(&batch, func(first segment.LSN) { created = first }), nil)
	f.crash(loseIndex)

	c = enter("b")
	want(t, "id", c.VHost().ID, id)
	c.post("amq.topic", "k", persistent, "own")
	c.backfill("amq.topic", "mine", "#")
	want(t, "backfill", c.drain("mine"), "own")
	c.durableBound("amq.topic", "rescued", "#")
	c.rescueAll()
	want(t, "rescue", c.drain("rescued"), "own")
	_, err := c.Undo(past.Query{Record: deletion}, true)
	wantError(t, err, refusal.Precondition, fmt.Sprintf("record %d is not a purge, queue deletion or rejection in vhost 'b', nor another loss", deletion))
	if u, err := c.Undo(past.Query{Queue: "orders"}, true); err == nil {
		t.Errorf("undo finds %s", u.Loss)
	}
	got, err := past.History{Log: f.broker.Log(), Host: c.VHost().Host.Host}.Created()
	want(t, "created", fmt.Sprint(got, err), fmt.Sprint(created, nil))
}
