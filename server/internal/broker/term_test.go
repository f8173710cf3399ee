package broker_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// promise is something that must wait for Safe. It is made once request has returned nil and, if set, sent reports true.
type promise struct {
	prepare func(c *client)
	request func(c *client) error
	sent    func(c *client) bool
}

func publishToQ(c *client) error {
	c.stage(c.ch, "", "q", persistent, "m")
	return c.Flush()
}

func holdInQ(c *client) { c.holdEach(c.durable("q"), "m") }

func decideInQ(c *client) error {
	_, err := c.VHost().Decide(branchID("m"), true, broker.Decider{})
	return err
}

func stageDecisionInQ(c *client) error {
	return errors.Join(c.ch.StageDecision(branchID("m"), true), c.Flush())
}

func confirmSent(c *client) bool  { return len(c.sink.confirms()) > 0 }
func deliverySent(c *client) bool { return len(c.sink.take()) > 0 }

func declareQ(arguments amqp.Table) func(c *client) {
	return func(c *client) { c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments}) }
}

// consumeQ leaves a consumer whose horizon is safe, so that only the next message itself is waited for.
func consumeQ(declared, consumed amqp.Table) func(c *client) {
	return func(c *client) {
		declareQ(declared)(c)
		c.consume("q", queue.Consumer{Tag: "c", Limit: 10, Arguments: consumed})
		c.send("q", "first")
		c.received(1)
	}
}

var promises = map[string]promise{
	"confirm": {func(c *client) { c.durable("q"); selectConfirms(c.f, c.ch) }, publishToQ, confirmSent},
	"commit": {
		prepare: func(c *client) { c.durable("q"); want(c.f, "select", c.ch.SelectTx(), nil) },
		request: func(c *client) error { c.stage(c.ch, "", "q", persistent, "m"); return c.ch.Commit() },
	},
	"prepare":          {prepare: declareQ(nil), request: func(c *client) error { return c.workOf("q", "m").Prepare(branchID("x"), branchOwner) }},
	"one-phase commit": {prepare: declareQ(nil), request: func(c *client) error { return c.workOf("q", "m").Commit() }},
	"decision":         {prepare: holdInQ, request: decideInQ},
	"repeated decision": {
		prepare: holdInQ,
		request: func(c *client) error { return errors.Join(stageDecisionInQ(c), decideInQ(c)) },
	},
	"held message": {
		func(c *client) { c.durable("q"); selectConfirms(c.f, c.ch) },
		func(c *client) error {
			return errors.Join(c.stageHeldAs("m", "", "q", amqp.Properties{}, "m"), c.Flush())
		},
		confirmSent,
	},
	"staged decision": {func(c *client) { holdInQ(c); selectConfirms(c.f, c.ch) }, stageDecisionInQ, confirmSent},
	"repeated staged decision": {
		holdInQ,
		func(c *client) error {
			return errors.Join(stageDecisionInQ(c), c.ch.SelectConfirms(), stageDecisionInQ(c))
		},
		confirmSent,
	},
	"declare": {request: func(c *client) error {
		_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q", Durable: true})
		return err
	}},
	"bind":   {prepare: declareQ(nil), request: func(c *client) error { return c.BindQueue("amq.topic", "q", "k", nil) }},
	"access": {request: func(c *client) error { return c.f.broker.ChangeAccess(host("v")) }},
	"horizon": {
		prepare: func(c *client) { c.durable("q"); c.send("q", "m") },
		request: func(c *client) error {
			defer c.Handled()
			return c.Consume("q", &queue.Consumer{Tag: "c", Session: c.ch.Session}, func() {})
		},
		sent: deliverySent,
	},
	"deliver after sync": {consumeQ(afterSync, nil), publishToQ, deliverySent},
	"get after sync": {
		prepare: func(c *client) { declareQ(afterSync)(c); c.send("q", "first"); c.drain("q") },
		request: func(c *client) error {
			err := publishToQ(c)
			if err == nil {
				_, err = c.Take("q", c.ch, true)
			}
			return err
		},
	},
	"purge": {
		prepare: func(c *client) { c.durable("q"); c.send("q", "m") },
		request: func(c *client) error { _, err := c.Purge("q"); return err },
	},
	"stream": {consumeQ(amqp.Table{"x-queue-type": "stream"}, nil), publishToQ, deliverySent},
	"first place in a stream": {
		prepare: declareQ(amqp.Table{"x-queue-type": "stream"}),
		request: func(c *client) error {
			return c.Consume("q", &queue.Consumer{Tag: "c", Session: c.ch.Session, Limit: 1}, func() {})
		},
	},
	"replay": {consumeQ(nil, amqp.Table{"x-replay-from": "first"}), publishToQ, deliverySent},
	"checkpoint": {
		prepare: declareQ(nil),
		request: func(c *client) error { return errors.Join(publishToQ(c), c.f.broker.Checkpoint()) },
	},
}

// passTime lets everything happen that does not wait for Safe, including the timeouts of a few seconds. It runs in a bubble.
func passTime() {
	time.Sleep(5 * time.Second) // pause: fake time
	synctest.Wait()
}

// whileHeld makes the request with Safe held back, checks that the promise is not made, and calls then.
func (p promise) whileHeld(t *testing.T, level wal.Level, then func(t *testing.T, c *client, release func(), answer <-chan error)) {
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		c := openWith(t, broker.Config{Sync: level, Replicate: gate.Replicate}).client()
		if p.prepare != nil {
			p.prepare(c)
		}
		passTime()
		release := gate.Hold(t)
		answer := make(chan error, 1)
		go func() { answer <- p.request(c) }()
		passTime()
		if b := c.f.broker; b.Log().Synced() <= b.Synced() {
			t.Errorf("the log is synced to %d, not beyond Safe at %d", b.Log().Synced(), b.Synced())
		}
		if p.sent == nil && len(answer) > 0 || p.sent != nil && p.sent(c) {
			t.Fatal("promised before it was safe")
		}
		then(t, c, release, answer)
	})
}

func TestPromisesWaitForSafe(t *testing.T) {
	t.Parallel()
	for name, p := range promises {
		for _, level := range []wal.Level{wal.SyncDisk, wal.SyncOS} {
			t.Run(name+"/"+level.String(), func(t *testing.T) {
				p.whileHeld(t, level, func(t *testing.T, c *client, release func(), answer <-chan error) {
					release()
					want(t, "answer", <-answer, nil)
					passTime()
					want(t, "sent", p.sent == nil || p.sent(c), true)
				})
			})
		}
	}
}

func TestEndedTermPromisesNothing(t *testing.T) {
	t.Parallel()
	for name, p := range promises {
		t.Run(name, func(t *testing.T) {
			p.whileHeld(t, wal.SyncDisk, func(t *testing.T, c *client, release func(), answer <-chan error) {
				b := c.f.broker
				b.EndTerm()
				safe, last := b.Synced(), b.LastInLog()
				release()
				if err := <-answer; p.sent == nil && !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("answer: %v", err)
				}
				passTime()
				want(t, "sent", p.sent != nil && p.sent(c), false)
				want(t, "Safe", b.Synced(), safe)
				want(t, "last record", b.LastInLog(), last)
			})
		})
	}
}

// The log is synced and safe to its end, and still lacks the acknowledgement that the queue reflects.
func TestCheckpointIsGivenUpWhenTheTermHasEnded(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("q")
	c.sendConfirmed("q", "m")
	c.consume("q", queue.Consumer{Tag: "c"})
	tag := c.sinkTag()
	want(t, "first checkpoint", f.broker.Checkpoint(), nil)
	f.broker.EndTerm()
	c.ack(tag, false)
	want(t, "checkpoint", f.broker.Checkpoint(), group.ErrNotLeader)
	f.restart()
	want(t, "after a restart", f.client().drain("q"), "m+")
}

// While the journal waits for a horizon to be safe, it writes no acknowledgements.
func TestCheckpointWaitsForAJournalThatWaitsForSafe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		f := openWith(t, broker.Config{Replicate: gate.Replicate})
		c := f.client()
		c.durable("acked")
		c.durable("q")
		c.sendConfirmed("acked", "m")
		c.sendConfirmed("q", "m")
		c.consume("acked", queue.Consumer{Tag: "a"})
		tag := c.sinkTag()
		release := gate.Hold(t)
		c.consume("q", queue.Consumer{Tag: "c"})
		passTime()
		c.ack(tag, false)
		horizon := f.broker.LastInLog()
		done := make(chan error)
		go func() { done <- f.broker.Checkpoint() }()
		passTime()
		release()
		want(t, "checkpoint", <-done, nil)
		want(t, "the acknowledgement is safe", f.broker.Synced() > horizon, true)
	})
}

func TestCompactionWaitsForSafe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		f := openWith(t, broker.Config{Replicate: gate.Replicate})
		c := f.client()
		c.durable("kept")
		c.durable("q")
		for range 20 {
			c.sendConfirmed("kept", "m")
			c.sendConfirmed("q", strings.Repeat("x", 60<<10))
		}
		c.consume("q", queue.Consumer{Tag: "c", NoAck: true})
		c.received(20)
		passTime()
		want(t, "checkpoint", f.broker.Checkpoint(), nil)
		release := gate.Hold(t)
		c.send("kept", "not safe")
		done := make(chan error)
		go func() { done <- f.broker.Relocate() }()
		passTime()
		want(t, "compactions before Safe", f.broker.CompactionStats().Runs, 0)
		release()
		want(t, "compaction", <-done, nil)
		want(t, "compacted", f.broker.CompactionStats().Runs > 0, true)
	})
}
