package broker_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// promise is something that must wait for Safe. It is made once request has returned nil and, if set, sent reports true.
type promise struct {
	prepare func(c *coretest.Client)
	request func(c *coretest.Client) error
	sent    func(c *coretest.Client) bool
}

func publishToQ(c *coretest.Client) error {
	c.Stage(c.Ch, "", "q", coretest.Persistent, "m")
	return c.Flush()
}

func holdInQ(c *coretest.Client) { c.HoldEach(c.Durable("q"), "m") }

func decideInQ(c *coretest.Client) error {
	_, err := c.VHost().Decide(coretest.BranchID("m"), true, broker.Decider{})
	return err
}

func stageDecisionInQ(c *coretest.Client) error {
	return errors.Join(c.Ch.StageDecision(coretest.BranchID("m"), true), c.Flush())
}

func confirmSent(c *coretest.Client) bool  { return len(c.Sink.Confirms()) > 0 }
func deliverySent(c *coretest.Client) bool { return len(c.Sink.Take()) > 0 }

func declareQ(arguments amqp.Table) func(c *coretest.Client) {
	return func(c *coretest.Client) {
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
	}
}

// consumeQ leaves a consumer whose horizon is safe, so that only the next message itself is waited for.
func consumeQ(declared, consumed amqp.Table) func(c *coretest.Client) {
	return func(c *coretest.Client) {
		declareQ(declared)(c)
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 10, Arguments: consumed})
		c.Send("q", "first")
		c.Received(1)
	}
}

var promises = map[string]promise{
	"confirm": {func(c *coretest.Client) { c.Durable("q"); coretest.SelectConfirms(c.F, c.Ch) }, publishToQ, confirmSent},
	"commit": {
		prepare: func(c *coretest.Client) { c.Durable("q"); coretest.Want(c.F, "select", c.Ch.SelectTx(), nil) },
		request: func(c *coretest.Client) error { c.Stage(c.Ch, "", "q", coretest.Persistent, "m"); return c.Ch.Commit() },
	},
	"prepare": {prepare: declareQ(nil), request: func(c *coretest.Client) error {
		return c.WorkOf("q", "m").Prepare(coretest.BranchID("x"), coretest.BranchOwner)
	}},
	"one-phase commit": {prepare: declareQ(nil), request: func(c *coretest.Client) error { return c.WorkOf("q", "m").Commit() }},
	"decision":         {prepare: holdInQ, request: decideInQ},
	"repeated decision": {
		prepare: holdInQ,
		request: func(c *coretest.Client) error { return errors.Join(stageDecisionInQ(c), decideInQ(c)) },
	},
	"held message": {
		func(c *coretest.Client) { c.Durable("q"); coretest.SelectConfirms(c.F, c.Ch) },
		func(c *coretest.Client) error {
			return errors.Join(c.StageHeldAs("m", "", "q", amqp.Properties{}, "m"), c.Flush())
		},
		confirmSent,
	},
	"staged decision": {func(c *coretest.Client) { holdInQ(c); coretest.SelectConfirms(c.F, c.Ch) }, stageDecisionInQ, confirmSent},
	"repeated staged decision": {
		holdInQ,
		func(c *coretest.Client) error {
			return errors.Join(stageDecisionInQ(c), c.Ch.SelectConfirms(), stageDecisionInQ(c))
		},
		confirmSent,
	},
	"declare": {request: func(c *coretest.Client) error {
		_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q", Durable: true})
		return err
	}},
	"bind":   {prepare: declareQ(nil), request: func(c *coretest.Client) error { return c.BindQueue("amq.topic", "q", "k", nil) }},
	"access": {request: func(c *coretest.Client) error { return c.F.Broker.ChangeAccess(coretest.PutHost("v")) }},
	"horizon": {
		prepare: func(c *coretest.Client) { c.Durable("q"); c.Send("q", "m") },
		request: func(c *coretest.Client) error {
			defer c.Handled()
			return c.Consume("q", &queue.Consumer{Tag: "c", Session: c.Ch.Session}, func() {})
		},
		sent: deliverySent,
	},
	"deliver after sync": {consumeQ(afterSync, nil), publishToQ, deliverySent},
	"get after sync": {
		prepare: func(c *coretest.Client) { declareQ(afterSync)(c); c.Send("q", "first"); c.Drain("q") },
		request: func(c *coretest.Client) error {
			err := publishToQ(c)
			if err == nil {
				_, err = c.Take("q", c.Ch, true)
			}
			return err
		},
	},
	"purge": {
		prepare: func(c *coretest.Client) { c.Durable("q"); c.Send("q", "m") },
		request: func(c *coretest.Client) error { _, err := c.Purge("q"); return err },
	},
	"stream": {consumeQ(amqp.Table{"x-queue-type": "stream"}, nil), publishToQ, deliverySent},
	"first place in a stream": {
		prepare: declareQ(amqp.Table{"x-queue-type": "stream"}),
		request: func(c *coretest.Client) error {
			return c.Consume("q", &queue.Consumer{Tag: "c", Session: c.Ch.Session, Limit: 1}, func() {})
		},
	},
	"replay": {consumeQ(nil, amqp.Table{"x-replay-from": "first"}), publishToQ, deliverySent},
	"checkpoint": {
		prepare: declareQ(nil),
		request: func(c *coretest.Client) error {
			return errors.Join(publishToQ(c), c.F.Broker.Internals().Store.Checkpoints.Write())
		},
	},
}

// passTime lets everything happen that does not wait for Safe, including the timeouts of a few seconds. It runs in a bubble.
func passTime() {
	time.Sleep(5 * time.Second) // pause: fake time
	synctest.Wait()
}

// whileHeld makes the request with Safe held back, checks that the promise is not made, and calls then.
func (p promise) whileHeld(t *testing.T, level wal.Level, then func(t *testing.T, c *coretest.Client, release func(), answer <-chan error)) {
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		c := coretest.OpenWith(t, broker.Config{Sync: level, Replicate: gate.Replicate}).Client()
		if p.prepare != nil {
			p.prepare(c)
		}
		passTime()
		release := gate.Hold(t)
		answer := make(chan error, 1)
		go func() { answer <- p.request(c) }()
		passTime()
		if b := c.F.Broker; b.Log().Synced() <= b.Synced() {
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
				p.whileHeld(t, level, func(t *testing.T, c *coretest.Client, release func(), answer <-chan error) {
					release()
					coretest.Want(t, "answer", <-answer, nil)
					passTime()
					coretest.Want(t, "sent", p.sent == nil || p.sent(c), true)
				})
			})
		}
	}
}

func TestEndedTermPromisesNothing(t *testing.T) {
	t.Parallel()
	for name, p := range promises {
		t.Run(name, func(t *testing.T) {
			p.whileHeld(t, wal.SyncDisk, func(t *testing.T, c *coretest.Client, release func(), answer <-chan error) {
				b := c.F.Broker
				b.EndTerm()
				safe, last := b.Synced(), b.Log().Last()
				release()
				if err := <-answer; p.sent == nil && !errors.Is(err, group.ErrNotLeader) {
					t.Errorf("answer: %v", err)
				}
				passTime()
				coretest.Want(t, "sent", p.sent != nil && p.sent(c), false)
				coretest.Want(t, "Safe", b.Synced(), safe)
				coretest.Want(t, "last record", b.Log().Last(), last)
			})
		})
	}
}

// The log is synced and safe to its end, and still lacks the acknowledgement that the queue reflects.
func TestCheckpointIsGivenUpWhenTheTermHasEnded(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	c.SendConfirmed("q", "m")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	tag := sinkTag(c)
	coretest.Want(t, "first checkpoint", f.Broker.Internals().Store.Checkpoints.Write(), nil)
	f.Broker.EndTerm()
	c.Ack(tag, false)
	coretest.Want(t, "checkpoint", f.Broker.Internals().Store.Checkpoints.Write(), group.ErrNotLeader)
	f.Restart()
	coretest.Want(t, "after a restart", f.Client().Drain("q"), "m+")
}

// While the journal waits for a horizon to be safe, it writes no acknowledgements.
func TestCheckpointWaitsForAJournalThatWaitsForSafe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		f := coretest.OpenWith(t, broker.Config{Replicate: gate.Replicate})
		c := f.Client()
		c.Durable("acked")
		c.Durable("q")
		c.SendConfirmed("acked", "m")
		c.SendConfirmed("q", "m")
		c.MustConsume("acked", queue.Consumer{Tag: "a"})
		tag := sinkTag(c)
		release := gate.Hold(t)
		c.MustConsume("q", queue.Consumer{Tag: "c"})
		passTime()
		c.Ack(tag, false)
		horizon := f.Broker.Log().Last()
		done := make(chan error)
		go func() { done <- f.Broker.Internals().Store.Checkpoints.Write() }()
		passTime()
		release()
		coretest.Want(t, "checkpoint", <-done, nil)
		coretest.Want(t, "the acknowledgement is safe", f.Broker.Synced() > horizon, true)
	})
}

func TestCompactionWaitsForSafe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var gate grouptest.Gate
		f := coretest.OpenWith(t, broker.Config{Replicate: gate.Replicate})
		c := f.Client()
		c.Durable("kept")
		c.Durable("q")
		for range 20 {
			c.SendConfirmed("kept", "m")
			c.SendConfirmed("q", strings.Repeat("x", 60<<10))
		}
		c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
		c.Received(20)
		passTime()
		coretest.Want(t, "checkpoint", f.Broker.Internals().Store.Checkpoints.Write(), nil)
		release := gate.Hold(t)
		c.Send("kept", "not safe")
		done := make(chan error)
		go func() { done <- f.Compact() }()
		passTime()
		coretest.Want(t, "compactions before Safe", f.Broker.CompactionStats().Runs, 0)
		release()
		coretest.Want(t, "compaction", <-done, nil)
		coretest.Want(t, "compacted", f.Broker.CompactionStats().Runs > 0, true)
	})
}
