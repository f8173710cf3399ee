package broker_test

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// lead starts a broker as the leader of a fake cluster. A restart of the fixture is a change of leader.
func lead(t testing.TB, cfg broker.Config) (*fixture, *grouptest.Cluster) {
	t.Helper()
	cluster := new(grouptest.Cluster)
	cfg.Cluster = cluster
	return openWith(t, cfg), cluster
}

// inBubble runs a test with fake time, on a leader that has one client.
func inBubble(t *testing.T, test func(t *testing.T, c *client, cluster *grouptest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, cluster := lead(t, broker.Config{})
		test(t, f.client(), cluster)
	})
}

// warnings returns a logger for warnings and errors, and its lines.
func warnings() (*slog.Logger, tellings) {
	lines := make(tellings, 100)
	return slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn})), lines
}

// inBackground runs a request in its own goroutine.
func inBackground(request func() error) <-chan error {
	answer := make(chan error, 1)
	go func() { answer <- request() }()
	return answer
}

func (c *client) get(name string) error {
	found, err := c.Take(name, c.ch, false)
	if err == nil && !found {
		return errors.New("the queue is empty")
	}
	return err
}

// ask is a promise that only needs its request to return.
func ask(request func(c *client) error) promise {
	return promise{prepare: func(c *client) { c.durable("q"); c.send("q", "first"); c.drain("q") }, request: request}
}

// leaderPromises wait for Safe only in a cluster.
var leaderPromises = map[string]promise{
	"delivery": {consumeQ(nil, nil), publishToQ, deliverySent},
	"get":      ask(func(c *client) error { return errors.Join(publishToQ(c), c.get("q")) }),
	"non-durable exchange": ask(func(c *client) error {
		return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout"})
	}),
	"browse by API": ask(func(c *client) error {
		next, err := c.Browse("q", new(queue.Browsing))
		if err = errors.Join(err, publishToQ(c)); err == nil {
			_, err = next(nil)
		}
		return err
	}),
	"browse": {
		prepare: declareQ(nil),
		request: func(c *client) error {
			browser := &queue.Consumer{Tag: "c", Session: c.ch.Session, Arguments: amqp.Table{"x-browse": true}}
			return errors.Join(publishToQ(c), c.Consume("q", browser, func() {}))
		},
		sent: deliverySent,
	},
	"deletion of a missing queue": ask(func(c *client) error {
		published := publishToQ(c) // stands for another client's deletion
		_, err := c.DeleteQueue("missing", false, false)
		return errors.Join(published, err)
	}),
}

// eachLeaderPromise makes each request while nothing is committed, checks that no promise is made, and calls then.
func eachLeaderPromise(t *testing.T, then func(t *testing.T, p promise, c *client, cluster *grouptest.Cluster, release func(), answer <-chan error)) {
	t.Parallel()
	for _, all := range []map[string]promise{promises, leaderPromises} {
		for name, p := range all {
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
					if p.prepare != nil {
						p.prepare(c)
					}
					passTime()
					release := cluster.Hold(t)
					answer := inBackground(func() error { return p.request(c) })
					passTime()
					if p.sent == nil && len(answer) > 0 || p.sent != nil && p.sent(c) {
						t.Fatal("promised before it was committed")
					}
					then(t, p, c, cluster, release, answer)
				})
			})
		}
	}
}

func TestLeaderPromisesOnlyWhatIsCommitted(t *testing.T) {
	eachLeaderPromise(t, func(t *testing.T, p promise, c *client, _ *grouptest.Cluster, release func(), answer <-chan error) {
		release()
		want(t, "answer", <-answer, nil)
		passTime()
		want(t, "sent", p.sent == nil || p.sent(c), true)
	})
}

func TestDeposedLeaderPromisesNothing(t *testing.T) {
	eachLeaderPromise(t, func(t *testing.T, p promise, c *client, cluster *grouptest.Cluster, release func(), answer <-chan error) {
		cluster.EndTerm()
		if err := <-answer; p.sent == nil && !errors.Is(err, broker.ErrNotLeader) {
			t.Errorf("answer: %v", err)
		}
		release()
		passTime()
		want(t, "sent", p.sent != nil && p.sent(c), false)
	})
}

// Neither answer needs a record, but the next leader might have given another.
func TestDeposedLeaderNeitherConfirmsUnroutableMessagesNorRefuses(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		c.refusing("full", 0)
		selectConfirms(t, c.ch)
		cluster.EndTerm()
		c.stage(c.ch, "", "nowhere", persistent, "m")
		c.stage(c.ch, "", "full", persistent, "m")
		want(t, "flush", c.Flush(), broker.ErrNotLeader)
		want(t, "answers", len(c.sink.confirms())+len(c.sink.mu.refusals), 0)
	})
}

func TestQueueThatIsNotDurableDeliversBeforeTheCommit(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		c.consume(c.queue(topology.QueueDeclaration{Name: "q"}), queue.Consumer{Tag: "c"})
		cluster.Hold(t)
		c.send("q", "m")
		want(t, "delivery", c.received(1), "m")
	})
}

func TestGetOnALeaderSeesThePriorityOfItsOwnLastPublish(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		declareQ(amqp.Table{"x-max-priority": int32(5)})(c)
		c.send("q", "opens the horizon", "low")
		want(t, "get", c.get("q"), nil)
		c.received(1)
		release := cluster.Hold(t)
		c.post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Priority: 5}, "high")
		answer := inBackground(func() error { return c.get("q") })
		passTime()
		release()
		want(t, "get", <-answer, nil)
		want(t, "message", c.received(1), "high")
	})
}

func TestWaitForTheCommitLetsNoMessageExpireThatAConsumerCouldTake(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		declareQ(amqp.Table{"x-message-ttl": int32(0)})(c)
		c.send("q", "has no consumer")
		c.consume("q", queue.Consumer{Tag: "c", Limit: 2})
		release := cluster.Hold(t)
		for _, body := range []string{"1", "2", "exceeds the prefetch"} {
			c.send("q", body)
			passTime()
		}
		release()
		passTime()
		want(t, "delivered", c.received(2), "1 2")
		want(t, "ready", c.ready("q"), 0)

		release = cluster.Hold(t)
		c.ack(1, false)
		c.send("q", "3")
		passTime()
		c.ch.Settle(0, 2, false, queue.Returned) // it has expired, although the queue is waiting
		c.flush()
		release()
		passTime()
		want(t, "delivered", c.received(1), "3")
	})
}

func TestLeaderDeliversOnlyWithTheLease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		c.stream("stream", nil)
		queues := []string{c.durable("durable"), c.queue(topology.QueueDeclaration{Name: "transient"}), "stream"}
		for _, name := range queues {
			c.consume(name, queue.Consumer{Tag: name, Limit: 1})
		}
		cluster.SetLease(false)
		c.sendConfirmed(c.durable("got"), "m") // confirms do not depend on the lease
		for _, name := range queues {
			c.sendConfirmed(name, "m")
		}
		getter := c.f.client()
		answer := inBackground(func() error { return getter.get("got") })
		passTime()
		want(t, "deliveries and answers", len(c.sink.take())+len(answer), 0)
		cluster.SetLease(true)
		want(t, "get", <-answer, nil)
		want(t, "deliveries", c.received(3), "m m m")

		cluster.SetLease(false)
		c.sendConfirmed("transient", "again")
		c.ack(0, true)
		passTime()
		cluster.SetLease(true) // nothing else happens
		want(t, "delivery", c.received(1), "again")

		cluster.SetLease(false)
		answer = inBackground(func() error { return getter.get("got") })
		passTime()
		cluster.EndTerm()
		want(t, "get", <-answer, broker.ErrNotLeader)
	})
}

func TestLeaderContinuesTheTimeOfItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now().Add(-24 * time.Hour)
		f, _ := lead(t, broker.Config{Clock: broker.Clock{Start: start}})
		want(t, "time", time.UnixMilli(f.broker.Now()).Sub(start).Round(time.Hour), time.Duration(0))
	})
}

func TestEventsNameTheNode(t *testing.T) {
	t.Parallel()
	want(t, "single node", open(t).broker.NodeName(), "millrace@localhost")
	f, _ := lead(t, broker.Config{Node: "a"})
	c := f.client()
	c.durableBound("amq.rabbitmq.event", "events", "vhost.created")
	c.consume("events", queue.Consumer{Tag: "c"})
	want(t, "new host", f.broker.ChangeAccess(host("v")), nil)
	c.sink.await(t, "event", func() bool { return len(c.sink.mu.deliveries) > 0 })
	record, err := c.view.Record(c.sink.take()[0].LSN)
	if err != nil || !strings.Contains(string(record), "millrace@a") {
		t.Errorf("event %q, %v", record, err)
	}
}

// The bubble ends only if all goroutines of the broker have.
func TestDeposedLeaderClosesQuietlyAndWritesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logger, lines := warnings()
		f, cluster := lead(t, broker.Config{Logger: logger, CheckpointEvery: time.Second})
		c := f.client()
		c.durableBound("amq.rabbitmq.event", "events", "#")
		c.durableBound("amq.fanout", "dead", "")
		c.queue(topology.QueueDeclaration{Name: "exclusive", Exclusive: true})
		c.queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true, Arguments: deadLetters})
		c.consume("q", queue.Consumer{Tag: "c"})
		c.sendConfirmed("q", "acked late", "rejected late")
		c.received(2)
		passTime()
		release := cluster.Hold(t)
		c.send("dead", "not committed")
		passTime() // a checkpoint is waiting now
		checkpointed, last := f.broker.Checkpointed(), f.broker.LastInLog()
		cluster.OnAppend = func(wal.Stored) { t.Error("appended after the end of the term") }
		cluster.EndTerm()
		c.ack(1, false)
		c.reject(2)
		want(t, "handing over", f.broker.HandingOver(), true)
		f.stop()
		for len(lines) > 0 {
			t.Errorf("logged: %s", <-lines)
		}
		cluster.OnAppend = nil
		release()
		f.start()
		want(t, "checkpoint", f.broker.Checkpointed(), checkpointed)
		want(t, "records to replay", checkpointed < last, true)
		want(t, "the next leader", f.client().ready("q"), 2)
	})
}

func TestClosedLeaderIsCollected(t *testing.T) {
	t.Parallel()
	f, _ := lead(t, broker.Config{})
	c := f.client()
	c.consume(c.durable("q"), queue.Consumer{Tag: "c"})
	c.sendConfirmed("q", "m")
	c.received(1)
	c.close()
	c.Gone()
	closed := weak.Make(f.broker)
	f.restart()
	f.eventually("collection", func() bool { runtime.GC(); return closed.Value() == nil })
}

func TestOpenFailsCleanlyIfTheTermEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := new(grouptest.Cluster)
		cfg := withoutSyncs(broker.Config{Data: t.TempDir(), SegmentSize: 256 << 10, Cluster: cluster})
		release := cluster.Hold(t)
		answer := inBackground(func() error { _, err := broker.Open(cfg); return err }) // waits for its first user
		passTime()
		want(t, "a term had begun", cluster.EndTerm(), true)
		want(t, "not the leader", errors.Is(<-answer, broker.ErrNotLeader), true)
		release()
		openAt(t, cfg.Data, cfg).client().durable("q")
	})
}

func TestTakeoverWaitsForNoCommitAndAppendsFewBatches(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		const transient = 100
		for i := range transient {
			name := fmt.Sprint("t", i)
			c.exchange(topology.ExchangeDeclaration{Name: name, Type: "fanout", AutoDelete: i%2 == 0})
			c.bind(name, c.queue(topology.QueueDeclaration{Name: name}), "")
		}
		f := c.f
		want(t, "new hosts", f.broker.ChangeAccess(host("v"), host("w")), nil)
		exchanges := f.broker.Recovery().Exchanges
		f.stop()
		var batches atomic.Int32
		cluster.OnAppend = func(wal.Stored) { batches.Add(1) }
		cluster.Hold(t)
		f.start()
		if n := batches.Load(); n > 4 {
			t.Errorf("%d batches", n)
		}
		want(t, "queues", f.broker.Recovery().Queues, 0)
		want(t, "exchanges", f.broker.VHost("/").ExchangeCount.Load(), int64(exchanges+transient/2)) // the others were auto-delete
		f.restart()                                                                                  // the deletions can be replayed
	})
}

func TestLeaderKeepsADamagedDeadLetter(t *testing.T) {
	for alone, left := range map[bool]int{false: 1, true: 0} {
		t.Run(fmt.Sprint("alone ", alone), func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
				cluster.Alone = alone
				c.durableBound("amq.fanout", "dead", "")
				declareQ(deadLetters)(c)
				c.sendConfirmed("q", "payload")
				c.drain("q")
				c.f.flipBitIn("payload")
				c.reject(1)
				passTime()
				want(t, "reported", len(cluster.Damage()) > 0, true)
				c.f.flipBitIn("qayload") // as on another node
				c.f.restart()
				passTime()
				want(t, "dead letters of the next leader", c.f.client().ready("dead"), left)
			})
		})
	}
}

func TestLeaderReportsOnlyDamageToItsOwnCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
		b := c.f.broker
		c.sendConfirmed(c.durable("q"), "payload")
		lsn := b.LastInLog()
		want(t, "a sound record awaits repair", b.AwaitsRepair(lsn), false)
		mend := c.f.cutLog()
		want(t, "an unreadable record awaits repair", b.AwaitsRepair(lsn), true)
		mend()
		want(t, "handovers", cluster.HandOvers(), []string{"its disk cannot read the log"})
		want(t, "damage", cluster.Damage(), nil)
	})
}

func TestReadersOfADamagedRecordAreSentToAnotherNode(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{"browse": {"x-browse": true}, "replay": {"x-replay-from": "first"}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *client, cluster *grouptest.Cluster) {
				c.sendConfirmed(c.durable("q"), "payload", "later")
				c.f.flipBitIn("payload")
				defer c.f.flipBitIn("qayload")
				c.consume("q", queue.Consumer{Tag: "c", Arguments: arguments})
				passTime()
				want(t, "deliveries", len(c.sink.take()), 0)
				want(t, "closes", c.sink.mu.closes, []string{"this node's copy of a message is damaged; reconnect to read it from another node"})
				want(t, "reports by the reader and the background check", len(cluster.Damage()), 2)
			})
		})
	}
}

func TestUndoThatMeetsDamageIsLeftToAnotherNode(t *testing.T) {
	t.Parallel()
	f, cluster := lead(t, shortHistory)
	c := f.client()
	c.sendConfirmed(c.durable("q"), "payload", "later")
	c.purge("q")
	f.flipBitIn("payload")
	_, err := c.Undo(past.Query{Queue: "q"}, false)
	want(t, "undo", err, broker.ErrNotLeader)
	want(t, "reported", len(cluster.Damage()) > 0, true) // the background check may report it too
	f.flipBitIn("qayload")
	f.restart()
	_, err = f.client().Undo(past.Query{Queue: "q"}, false)
	want(t, "undo by the next leader", err, nil)
	want(t, "restored", f.client().ready("q"), 2)
}

func TestLeaderKeepsDamagedClientState(t *testing.T) {
	t.Parallel()
	f, cluster := lead(t, broker.Config{})
	c := f.holdState()
	c.ch.Remember("key", []byte("payload"))
	c.flush()
	c.awaitConfirm(1)
	before := f.clientState()
	f.flipBitIn("payload")
	err := c.VHost().RecoverClientStateAgain()
	if !errors.Is(err, broker.ErrNotLeader) || !errors.Is(err, segment.ErrCorrupt) || len(cluster.Damage()) == 0 {
		t.Errorf("recovery: %v; reported: %v", err, cluster.Damage())
	}
	f.broker.FlushJournal()
	f.flipBitIn("qayload")
	f.restart()
	want(t, "state of the next leader", f.clientState(), before)
}

func TestOnlyItsOwnFullDiskMakesALeaderHandOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg, free := withFreeSpace(broker.Config{})
		f, cluster := lead(t, cfg)
		cluster.SetFull(true)
		passTime()
		want(t, "alarms while the others are full", f.broker.Alarms().Active(), alarm.Disk)
		cluster.SetFull(false)
		passTime()
		want(t, "alarms once they have room", f.broker.Alarms().Active(), alarm.Set(0))
		want(t, "handovers", cluster.HandOvers(), nil)
		free.Store(0)
		passTime()
		passTime()
		want(t, "it keeps asking", len(cluster.HandOvers()) > 1, true)
	})
}

func TestLeaderWritesNoCheckpointWithoutItsJournal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		f, cluster := lead(t, broker.Config{Disk: wal.Disk{WriteAt: failWrites(&full, "", unix.ENOSPC)}})
		c := f.client()
		c.sendConfirmed(c.durable("q"), "acked", "kept")
		c.drain("q")
		passTime()
		full.Store(true)
		c.ack(1, false)
		answer := inBackground(f.broker.Checkpoint)
		passTime()
		want(t, "checkpoints", len(answer), 0)
		want(t, "asked to hand over", len(cluster.HandOvers()) > 0, true)
		full.Store(false)
		want(t, "checkpoint", <-answer, nil)
		f.restart()
		want(t, "left", f.client().drain("q"), "kept+")
	})
}

func TestLeaderRetiresNothingByAFloorThatItCouldNotLog(t *testing.T) {
	t.Parallel()
	cfg, free := withFreeSpace(shortHistory)
	var full atomic.Bool
	cfg.Disk.WriteAt = failWrites(&full, schema.RaiseFloor, unix.ENOSPC)
	f, cluster := lead(t, cfg)
	f.oldBacklog(nil).purge("q")
	f.pass()
	first := f.broker.FirstInLog()
	full.Store(true)
	free.Store(0)
	f.checkpoint()
	want(t, "first record", f.broker.FirstInLog(), first)
	want(t, "asked to hand over", len(cluster.HandOvers()) > 0, true)
	full.Store(false)
}

func TestHistoryShrinksForTheVoterWithTheLeastRoom(t *testing.T) {
	t.Parallel()
	cfg, _ := withFreeSpace(shortHistory)
	cfg.CheckpointEvery, cfg.Alarms.Every = 5*time.Millisecond, 5*time.Millisecond
	f, cluster := lead(t, cfg)
	c := f.client()
	c.durable("q")
	for range backlog / 2 {
		c.send("q", strings.Repeat("x", 10_000))
	}
	c.purge("q")
	f.eventually("a checkpoint", func() bool { return f.broker.Sealed() && f.broker.Checkpointed() == f.broker.LastInLog() })
	want(t, "first record", f.broker.FirstInLog(), 1)
	cluster.SetRoom(0)
	f.eventually("a higher floor", func() bool { return f.broker.Store().History().Floor > 1 })
}

func TestReplayOnALeaderBeginsAtTheFloor(t *testing.T) {
	t.Parallel()
	f, _ := lead(t, shortHistory)
	c := f.oldBacklog(nil) // the queue keeps files below the floor on this node
	c.sendConfirmed("q", "recent")
	c.consume("q", queue.Consumer{Tag: "c", Arguments: amqp.Table{"x-replay-from": "first"}})
	want(t, "replayed", c.received(1), "recent")
}
