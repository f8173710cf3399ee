package partstest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// lookedAt returns when the dead-letter worker has looked at what died so far: a letter that died behind it has arrived.
func lookedAt(c *coretest.Client, tag queue.Tag) {
	c.F.Helper()
	c.Durable("behind")
	c.Queue(topology.QueueDeclaration{Name: "last", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "behind",
	}})
	c.Send("last", "behind")
	coretest.Want(c.F, "got", c.Drain("last"), "behind")
	c.Reject(tag)
	c.MustConsume("behind", queue.Consumer{Tag: "behind", NoAck: true})
	coretest.Want(c.F, "behind it", c.Received(1), "behind")
}

// DLX-11: a dead letter waits until a queue accepts it.
func TestDeadLetterWaitsUntilSomebodyTakesIt(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "fanout")
	c.Insisting("q", "dlx")
	c.Send("q", "1", "2")
	coretest.Want(t, "got", c.Drain("q"), "1 2")
	c.Reject(1)
	c.Reject(2)
	c.DurableBound("dlx", "grave", "")
	c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
	if got := c.Received(2); got != "1 2" && got != "2 1" {
		t.Errorf("dead letters: %s", got)
	}
	coretest.Want(t, "left in the queue", c.Ready("q"), 0)
}

// DLX-11: other deaths do not put off the next attempt, however many there are.
func TestDeadLetterIsTriedAgainWhileOthersDie(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "fanout")
	c.Insisting("q", "dlx")
	c.Send("q", "1")
	coretest.Want(t, "got", c.Drain("q"), "1")
	c.Reject(1)
	lookedAt(c, 2)
	c.DurableBound("dlx", "grave", "")
	tick, timeout := time.NewTicker(20*time.Millisecond), time.After(coretest.Patience)
	defer tick.Stop()
	for c.Ready("grave") == 0 {
		select {
		case <-tick.C:
			f.Broker.Internals().Letters.Wake()
		case <-timeout:
			t.Fatal("nobody tried again")
		}
	}
}

// DLX-11: an exchange that only remembers a letter has brought it to nobody.
func TestDeadLetterThatIsOnlyRememberedStays(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "x-recent-history")
	c.Insisting("q", "dlx")
	c.Send("q", "1")
	coretest.Want(t, "got", c.Drain("q"), "1")
	c.Reject(1)
	lookedAt(c, 2)
	coretest.Want(t, "remembered", f.Held("/"), 0)
	c.DurableBound("dlx", "grave", "")
	c.MustConsume("grave", queue.Consumer{Tag: "g", NoAck: true})
	coretest.Want(t, "dead letter", c.Received(1), "1")
}

// DLX-11: so many that nobody takes do not keep others of their queue from arriving.
func TestDeadLettersBehindManyThatNobodyTakesArrive(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "direct")
	c.DurableBound("dlx", "grave", "known")
	c.Insisting("q", "dlx")
	c.Bind("amq.fanout", "q", "")
	for i := range 3000 {
		key := "unknown"
		if i%100 == 99 {
			key = "known"
		}
		c.Stage(c.Ch, "amq.fanout", key, coretest.Persistent, "m")
	}
	c.MustFlush()
	c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
	n := 0
	for found := true; found; n++ {
		var err error
		if found, err = c.Take("q", c.Ch, false); err != nil {
			t.Fatal(err)
		}
	}
	c.Ch.Settle(0, 0, true, queue.Rejected)
	c.MustFlush()
	c.Sink.Await(t, "dead letters", func() bool { return len(c.Sink.Mu.Deliveries) == n-1+30 })
}

// DLX-11: a full queue that refuses counts as nobody.
func TestDeadLetterWaitsForRoom(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "fanout")
	c.Refusing("grave", 1)
	c.Bind("dlx", "grave", "")
	c.Insisting("q", "dlx")
	c.Send("grave", "full")
	c.Send("q", "1")
	c.Drain("q")
	c.Reject(1)
	f.FlushJournal()
	coretest.Want(t, "in the full queue", c.Drain("grave"), "full") // which makes room
	c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
	coretest.Want(t, "dead letter", c.Received(1), "1")
}

// DLX-11: a dead letter that nobody took still waits after a restart, and is not delivered again.
func TestDeadLetterThatWaitsSurvivesACrash(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		c := f.Client()
		c.Insisting("q", "missing")
		c.SendConfirmed("q", "1")
		c.Drain("q")
		c.Reject(1)
		lookedAt(c, 2)
		end(f)
		c = f.Client()
		coretest.Want(t, "got again", c.Drain("q"), "")
		c.DurableExchange("missing", "fanout")
		c.DurableBound("missing", "grave", "")
		c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
		coretest.Want(t, "dead letters", c.Received(1), "1")
	})
}

// DLX-02: without that strategy it is dropped, also by a full queue that refuses.
func TestDeadLetterThatNobodyTakesIsDropped(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.DurableExchange("dlx", "fanout")
	c.Refusing("grave", 1)
	c.Durable("other")
	c.Bind("dlx", "grave", "")
	c.Bind("dlx", "other", "")
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-dead-letter-exchange": "dlx"}})
	c.Send("grave", "full")
	c.Send("q", "1")
	c.Drain("q")
	c.Reject(1)
	c.MustConsume("other", queue.Consumer{Tag: "c", NoAck: true})
	coretest.Want(t, "where there is room", c.Received(1), "1")
	coretest.Want(t, "in the full queue", c.Drain("grave"), "full")
}

// LEN-04: what a full queue does not take is nacked and goes to its dead-letter exchange.
func TestRejectedPublishIsDeadLettered(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("grave")
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-max-length": int32(1), "x-overflow": "reject-publish-dlx", "x-dead-letter-exchange": "",
		"x-dead-letter-routing-key": "grave",
	}})
	coretest.SelectConfirms(t, c.Ch)
	c.Send("q", "1", "2", "3")
	c.Sink.Await(t, "answers", func() bool { return len(c.Sink.Mu.Refusals) == 2 && c.Sink.ConfirmedLocked(1) == 1 })
	coretest.Want(t, "refused", strings.Join(c.Sink.Mu.Refusals, " "), "1:2 1:3")
	coretest.Want(t, "in the queue", c.Drain("q"), "1")
	c.MustConsume("grave", queue.Consumer{Tag: "c", NoAck: true})
	c.Sink.Await(t, "dead letters", func() bool { return len(c.Sink.Mu.Deliveries) == 2 })
	for i, d := range c.Sink.Take() {
		coretest.Want(t, "body", c.Body(d.LSN), []string{"2", "3"}[i])
		deaths, _ := c.Header(d, "x-death").([]any)
		if death, _ := deaths[0].(amqp.Table); death["reason"] != "maxlen" || death["queue"] != "q" {
			t.Errorf("death %v", death)
		}
	}
}

// TX-04: a transaction that a full queue refuses is not applied at all.
func TestTransactionThatAFullQueueRefusesChangesNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("open")
	c.Refusing("full", 2)
	c.Send("open", "held")
	coretest.Want(t, "got", c.Drain("open"), "held")
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{"open", "full", "full", "full"} {
		c.Stage(c.Ch, "", to, coretest.Persistent, to)
	}
	c.Ack(1, false)
	err := c.Ch.Commit()
	coretest.WantError(t, err, refusal.Precondition, "partial tx completion")
	coretest.Want(t, "ready", c.Ready("open")+c.Ready("full"), 0)
	c.Ch.Close()
	c.Ch = c.Channel(2)
	coretest.Want(t, "what was acknowledged", c.Drain("open"), "held+")
	if err := c.Ch.SelectTx(); err != nil {
		t.Fatal(err)
	}
	c.Stage(c.Ch, "", "full", coretest.Persistent, "fits")
	if err := c.Ch.Commit(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "then", c.Ready("full"), 1)
}
