package broker_test

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// inBubble runs a test with fake time, on a leader that has one client.
func inBubble(t *testing.T, test func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, cluster := coretest.Lead(t, broker.Config{})
		test(t, f.Client(), cluster)
	})
}

// warnings returns a logger for warnings and errors, and its lines.
func warnings() (*slog.Logger, coretest.LogLines) {
	lines := make(coretest.LogLines, 100)
	return slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn})), lines
}

// inBackground runs a request in its own goroutine.
func inBackground(request func() error) <-chan error {
	answer := make(chan error, 1)
	go func() { answer <- request() }()
	return answer
}

// ask is a promise that only needs its request to return.
func ask(request func(c *coretest.Client) error) promise {
	return promise{prepare: func(c *coretest.Client) { c.Durable("q"); c.Send("q", "first"); c.Drain("q") }, request: request}
}

// leaderPromises wait for Safe only in a cluster.
var leaderPromises = map[string]promise{
	"delivery": {consumeQ(nil, nil), publishToQ, deliverySent},
	"get":      ask(func(c *coretest.Client) error { return errors.Join(publishToQ(c), c.Get("q")) }),
	"non-durable exchange": ask(func(c *coretest.Client) error {
		return c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout"})
	}),
	"browse by API": ask(func(c *coretest.Client) error {
		next, err := c.Browse("q", new(queue.Browsing))
		if err = errors.Join(err, publishToQ(c)); err == nil {
			_, err = next(nil)
		}
		return err
	}),
	"browse": {
		prepare: declareQ(nil),
		request: func(c *coretest.Client) error {
			browser := &queue.Consumer{Tag: "c", Session: c.Ch.Session, Arguments: amqp.Table{"x-browse": true}}
			return errors.Join(publishToQ(c), c.Consume("q", browser, func() {}))
		},
		sent: deliverySent,
	},
	"deletion of a missing queue": ask(func(c *coretest.Client) error {
		published := publishToQ(c) // stands for another client's deletion
		_, err := c.DeleteQueue("missing", false, false)
		return errors.Join(published, err)
	}),
}

// eachLeaderPromise makes each request while nothing is committed, checks that no promise is made, and calls then.
func eachLeaderPromise(t *testing.T, then func(t *testing.T, p promise, c *coretest.Client, cluster *grouptest.Cluster, release func(), answer <-chan error)) {
	t.Parallel()
	for _, all := range []map[string]promise{promises, leaderPromises} {
		for name, p := range all {
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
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
	eachLeaderPromise(t, func(t *testing.T, p promise, c *coretest.Client, _ *grouptest.Cluster, release func(), answer <-chan error) {
		release()
		coretest.Want(t, "answer", <-answer, nil)
		passTime()
		coretest.Want(t, "sent", p.sent == nil || p.sent(c), true)
	})
}

func TestDeposedLeaderPromisesNothing(t *testing.T) {
	eachLeaderPromise(t, func(t *testing.T, p promise, c *coretest.Client, cluster *grouptest.Cluster, release func(), answer <-chan error) {
		cluster.EndTerm()
		if err := <-answer; p.sent == nil && !errors.Is(err, broker.ErrNotLeader) {
			t.Errorf("answer: %v", err)
		}
		release()
		passTime()
		coretest.Want(t, "sent", p.sent != nil && p.sent(c), false)
	})
}

// Neither answer needs a record, but the next leader might have given another.
func TestDeposedLeaderNeitherConfirmsUnroutableMessagesNorRefuses(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		c.Refusing("full", 0)
		coretest.SelectConfirms(t, c.Ch)
		cluster.EndTerm()
		c.Stage(c.Ch, "", "nowhere", coretest.Persistent, "m")
		c.Stage(c.Ch, "", "full", coretest.Persistent, "m")
		coretest.Want(t, "flush", c.Flush(), broker.ErrNotLeader)
		coretest.Want(t, "answers", len(c.Sink.Confirms())+len(c.Sink.Mu.Refusals), 0)
	})
}

func TestQueueThatIsNotDurableDeliversBeforeTheCommit(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		c.MustConsume(c.Queue(topology.QueueDeclaration{Name: "q"}), queue.Consumer{Tag: "c"})
		cluster.Hold(t)
		c.Send("q", "m")
		coretest.Want(t, "delivery", c.Received(1), "m")
	})
}

func TestGetOnALeaderSeesThePriorityOfItsOwnLastPublish(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		declareQ(amqp.Table{"x-max-priority": int32(5)})(c)
		c.Send("q", "opens the horizon", "low")
		coretest.Want(t, "get", c.Get("q"), nil)
		c.Received(1)
		release := cluster.Hold(t)
		c.Post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Priority: 5}, "high")
		answer := inBackground(func() error { return c.Get("q") })
		passTime()
		release()
		coretest.Want(t, "get", <-answer, nil)
		coretest.Want(t, "message", c.Received(1), "high")
	})
}

func TestWaitForTheCommitLetsNoMessageExpireThatAConsumerCouldTake(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		declareQ(amqp.Table{"x-message-ttl": int32(0)})(c)
		c.Send("q", "has no consumer")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 2})
		release := cluster.Hold(t)
		for _, body := range []string{"1", "2", "exceeds the prefetch"} {
			c.Send("q", body)
			passTime()
		}
		release()
		passTime()
		coretest.Want(t, "delivered", c.Received(2), "1 2")
		coretest.Want(t, "ready", c.Ready("q"), 0)

		release = cluster.Hold(t)
		c.Ack(1, false)
		c.Send("q", "3")
		passTime()
		c.Ch.Settle(0, 2, false, queue.Returned) // it has expired, although the queue is waiting
		c.MustFlush()
		release()
		passTime()
		coretest.Want(t, "delivered", c.Received(1), "3")
	})
}

func TestLeaderDeliversOnlyWithTheLease(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		c.Stream("stream", nil)
		queues := []string{c.Durable("durable"), c.Queue(topology.QueueDeclaration{Name: "transient"}), "stream"}
		for _, name := range queues {
			c.MustConsume(name, queue.Consumer{Tag: name, Limit: 1})
		}
		cluster.SetLease(false)
		c.SendConfirmed(c.Durable("got"), "m") // confirms do not depend on the lease
		for _, name := range queues {
			c.SendConfirmed(name, "m")
		}
		getter := c.F.Client()
		answer := inBackground(func() error { return getter.Get("got") })
		passTime()
		coretest.Want(t, "deliveries and answers", len(c.Sink.Take())+len(answer), 0)
		cluster.SetLease(true)
		coretest.Want(t, "get", <-answer, nil)
		coretest.Want(t, "deliveries", c.Received(3), "m m m")

		cluster.SetLease(false)
		c.SendConfirmed("transient", "again")
		c.Ack(0, true)
		passTime()
		cluster.SetLease(true) // nothing else happens
		coretest.Want(t, "delivery", c.Received(1), "again")

		cluster.SetLease(false)
		answer = inBackground(func() error { return getter.Get("got") })
		passTime()
		cluster.EndTerm()
		coretest.Want(t, "get", <-answer, broker.ErrNotLeader)
	})
}

func TestLeaderContinuesTheTimeOfItsCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now().Add(-24 * time.Hour)
		f, _ := coretest.Lead(t, broker.Config{Clock: broker.Clock{Start: start}})
		coretest.Want(t, "time", time.UnixMilli(f.Broker.Now()).Sub(start).Round(time.Hour), time.Duration(0))
	})
}

func TestEventsNameTheNode(t *testing.T) {
	t.Parallel()
	coretest.Want(t, "single node", coretest.Open(t).Broker.NodeName(), "millrace@localhost")
	f, _ := coretest.Lead(t, broker.Config{Node: "a"})
	c := f.Client()
	c.DurableBound("amq.rabbitmq.event", "events", "vhost.created")
	c.MustConsume("events", queue.Consumer{Tag: "c"})
	coretest.Want(t, "new host", f.Broker.ChangeAccess(coretest.PutHost("v")), nil)
	c.Sink.Await(t, "event", func() bool { return len(c.Sink.Mu.Deliveries) > 0 })
	record, err := c.View.Record(c.Sink.Take()[0].LSN)
	if err != nil || !strings.Contains(string(record), "millrace@a") {
		t.Errorf("event %q, %v", record, err)
	}
}

// The bubble ends only if all goroutines of the broker have.
func TestDeposedLeaderClosesQuietlyAndWritesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logger, lines := warnings()
		f, cluster := coretest.Lead(t, broker.Config{Logger: logger, CheckpointEvery: time.Second})
		c := f.Client()
		c.DurableBound("amq.rabbitmq.event", "events", "#")
		c.DurableBound("amq.fanout", "dead", "")
		c.Queue(topology.QueueDeclaration{Name: "exclusive", Exclusive: true})
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true, Arguments: coretest.DeadLetters})
		c.MustConsume("q", queue.Consumer{Tag: "c"})
		c.SendConfirmed("q", "acked late", "rejected late")
		c.Received(2)
		passTime()
		release := cluster.Hold(t)
		c.Send("dead", "not committed")
		passTime() // a checkpoint is waiting now
		checkpointed, last := f.Broker.Checkpointed(), f.Broker.Log().Last()
		cluster.OnAppend = func(wal.Stored) { t.Error("appended after the end of the term") }
		cluster.EndTerm()
		c.Ack(1, false)
		c.Reject(2)
		coretest.Want(t, "handing over", f.Broker.HandingOver(), true)
		f.Stop()
		for len(lines) > 0 {
			t.Errorf("logged: %s", <-lines)
		}
		cluster.OnAppend = nil
		release()
		f.Start()
		coretest.Want(t, "checkpoint", f.Broker.Checkpointed(), checkpointed)
		coretest.Want(t, "records to replay", checkpointed < last, true)
		coretest.Want(t, "the next leader", f.Client().Ready("q"), 2)
	})
}

func TestClosedLeaderIsCollected(t *testing.T) {
	t.Parallel()
	f, _ := coretest.Lead(t, broker.Config{})
	c := f.Client()
	c.MustConsume(c.Durable("q"), queue.Consumer{Tag: "c"})
	c.SendConfirmed("q", "m")
	c.Received(1)
	c.Disconnect()
	c.Gone()
	closed := weak.Make(f.Broker)
	f.Restart()
	f.Eventually("collection", func() bool { runtime.GC(); return closed.Value() == nil })
}

func TestOpenFailsCleanlyIfTheTermEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := new(grouptest.Cluster)
		cfg := coretest.WithoutSyncs(broker.Config{Data: t.TempDir(), SegmentSize: 256 << 10, Cluster: cluster})
		release := cluster.Hold(t)
		answer := inBackground(func() error { _, err := broker.Open(cfg); return err }) // waits for its first user
		passTime()
		coretest.Want(t, "a term had begun", cluster.EndTerm(), true)
		coretest.Want(t, "not the leader", errors.Is(<-answer, broker.ErrNotLeader), true)
		release()
		coretest.OpenAt(t, cfg.Data, cfg).Client().Durable("q")
	})
}

func TestTakeoverWaitsForNoCommitAndAppendsFewBatches(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		const transient = 100
		for i := range transient {
			name := fmt.Sprint("t", i)
			c.Exchange(topology.ExchangeDeclaration{Name: name, Type: "fanout", AutoDelete: i%2 == 0})
			c.Bind(name, c.Queue(topology.QueueDeclaration{Name: name}), "")
		}
		f := c.F
		coretest.Want(t, "new hosts", f.Broker.ChangeAccess(coretest.PutHost("v"), coretest.PutHost("w")), nil)
		exchanges := f.Broker.Recovery().Exchanges
		f.Stop()
		var batches atomic.Int32
		cluster.OnAppend = func(wal.Stored) { batches.Add(1) }
		cluster.Hold(t)
		f.Start()
		if n := batches.Load(); n > 4 {
			t.Errorf("%d batches", n)
		}
		coretest.Want(t, "queues", f.Broker.Recovery().Queues, 0)
		coretest.Want(t, "exchanges", f.Broker.VHost("/").ExchangeCount.Load(), int64(exchanges+transient/2)) // the others were auto-delete
		f.Restart()                                                                                           // the deletions can be replayed
	})
}

func TestLeaderKeepsADamagedDeadLetter(t *testing.T) {
	for alone, left := range map[bool]int{false: 1, true: 0} {
		t.Run(fmt.Sprint("alone ", alone), func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
				cluster.Alone = alone
				c.DurableBound("amq.fanout", "dead", "")
				declareQ(coretest.DeadLetters)(c)
				c.SendConfirmed("q", "payload")
				c.Drain("q")
				flipBitIn(c.F, "payload")
				c.Reject(1)
				passTime()
				coretest.Want(t, "reported", len(cluster.Damage()) > 0, true)
				flipBitIn(c.F, "qayload") // as on another node
				c.F.Restart()
				passTime()
				coretest.Want(t, "dead letters of the next leader", c.F.Client().Ready("dead"), left)
			})
		})
	}
}

func TestLeaderReportsOnlyDamageToItsOwnCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
		b := c.F.Broker
		c.SendConfirmed(c.Durable("q"), "payload")
		lsn := b.Log().Last()
		coretest.Want(t, "a sound record awaits repair", b.AwaitsRepair(lsn), false)
		mend := cutLog(c.F)
		coretest.Want(t, "an unreadable record awaits repair", b.AwaitsRepair(lsn), true)
		mend()
		coretest.Want(t, "handovers", cluster.HandOvers(), []string{"its disk cannot read the log"})
		coretest.Want(t, "damage", cluster.Damage(), nil)
	})
}

func TestReadersOfADamagedRecordAreSentToAnotherNode(t *testing.T) {
	for name, arguments := range map[string]amqp.Table{"browse": {"x-browse": true}, "replay": {"x-replay-from": "first"}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *coretest.Client, cluster *grouptest.Cluster) {
				c.SendConfirmed(c.Durable("q"), "payload", "later")
				flipBitIn(c.F, "payload")
				defer flipBitIn(c.F, "qayload")
				c.MustConsume("q", queue.Consumer{Tag: "c", Arguments: arguments})
				passTime()
				coretest.Want(t, "deliveries", len(c.Sink.Take()), 0)
				coretest.Want(t, "closes", c.Sink.Mu.Closes, []string{"this node's copy of a message is damaged; reconnect to read it from another node"})
				coretest.Want(t, "reports by the reader and the background check", len(cluster.Damage()), 2)
			})
		})
	}
}

func TestUndoThatMeetsDamageIsLeftToAnotherNode(t *testing.T) {
	t.Parallel()
	f, cluster := coretest.Lead(t, coretest.ShortHistory)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "payload", "later")
	c.MustPurge("q")
	flipBitIn(f, "payload")
	_, err := c.Undo(past.Query{Queue: "q"}, false)
	coretest.Want(t, "undo", err, broker.ErrNotLeader)
	coretest.Want(t, "reported", len(cluster.Damage()) > 0, true) // the background check may report it too
	flipBitIn(f, "qayload")
	f.Restart()
	_, err = f.Client().Undo(past.Query{Queue: "q"}, false)
	coretest.Want(t, "undo by the next leader", err, nil)
	coretest.Want(t, "restored", f.Client().Ready("q"), 2)
}

func TestLeaderKeepsDamagedClientState(t *testing.T) {
	t.Parallel()
	f, cluster := coretest.Lead(t, broker.Config{})
	c := holdState(f)
	c.Ch.Remember("key", []byte("payload"))
	c.MustFlush()
	awaitConfirm(c, 1)
	before := clientState(f)
	flipBitIn(f, "payload")
	err := c.VHost().RecoverClientStateAgain()
	if !errors.Is(err, broker.ErrNotLeader) || !errors.Is(err, segment.ErrCorrupt) || len(cluster.Damage()) == 0 {
		t.Errorf("recovery: %v; reported: %v", err, cluster.Damage())
	}
	f.FlushJournal()
	flipBitIn(f, "qayload")
	f.Restart()
	coretest.Want(t, "state of the next leader", clientState(f), before)
}

func TestOnlyItsOwnFullDiskMakesALeaderHandOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg, free := coretest.WithFreeSpace(broker.Config{})
		f, cluster := coretest.Lead(t, cfg)
		cluster.SetFull(true)
		passTime()
		coretest.Want(t, "alarms while the others are full", f.Broker.Alarms().Active(), alarm.Disk)
		cluster.SetFull(false)
		passTime()
		coretest.Want(t, "alarms once they have room", f.Broker.Alarms().Active(), alarm.Set(0))
		coretest.Want(t, "handovers", cluster.HandOvers(), nil)
		free.Store(0)
		passTime()
		passTime()
		coretest.Want(t, "it keeps asking", len(cluster.HandOvers()) > 1, true)
		coretest.Want(t, "its reasons", slices.Compact(cluster.HandOvers()), []string{grouptest.LowOnDisk})
	})
}

func TestLeaderWritesNoCheckpointWithoutItsJournal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		f, cluster := coretest.Lead(t, broker.Config{Disk: wal.Disk{WriteAt: coretest.FailWrites(&full, "", unix.ENOSPC)}})
		c := f.Client()
		c.SendConfirmed(c.Durable("q"), "acked", "kept")
		c.Drain("q")
		passTime()
		full.Store(true)
		c.Ack(1, false)
		answer := inBackground(f.Broker.Internals().Store.Checkpoints.Write)
		passTime()
		coretest.Want(t, "checkpoints", len(answer), 0)
		coretest.Want(t, "asked to hand over", slices.Contains(cluster.HandOvers(), grouptest.OutOfSpace), true)
		full.Store(false)
		coretest.Want(t, "checkpoint", <-answer, nil)
		f.Restart()
		coretest.Want(t, "left", f.Client().Drain("q"), "kept+")
	})
}

func TestLeaderRetiresNothingByAFloorThatItCouldNotLog(t *testing.T) {
	t.Parallel()
	cfg, free := coretest.WithFreeSpace(coretest.ShortHistory)
	var full atomic.Bool
	cfg.Disk.WriteAt = coretest.FailWrites(&full, schema.RaiseFloor, unix.ENOSPC)
	f, cluster := coretest.Lead(t, cfg)
	f.OldBacklog(nil).MustPurge("q")
	f.Pass()
	first := f.Broker.Log().First()
	full.Store(true)
	free.Store(0)
	f.Pass()
	f.Checkpoint()
	coretest.Want(t, "first record", f.Broker.Log().First(), first)
	coretest.Want(t, "asked to hand over", slices.Contains(cluster.HandOvers(), grouptest.OutOfSpace), true)
	full.Store(false)
}

func TestHistoryShrinksForAShortMajorityAtOnceAndForOneVoterAfterItsGrace(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		other group.Disk
		grace time.Duration
	}{
		"one voter":  {group.Disk{Node: "c", Free: 1 << 40}, store.ShortVoterGrace},
		"a majority": {group.Disk{Node: "c"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg, _ := coretest.WithFreeSpace(coretest.WithoutSyncs(coretest.ShortHistory))
				f, cluster := coretest.Lead(t, cfg)
				c := f.Client()
				c.Durable("q")
				for range coretest.Backlog / 2 {
					c.Send("q", strings.Repeat("x", 10_000))
				}
				c.MustPurge("q")
				floor := func() segment.LSN { return f.Broker.Internals().Store.History().Floor }
				cluster.SetDisks(group.Disks{Up: []group.Disk{{Node: "b"}, test.other}})
				if test.grace > 0 {
					coretest.Elapse(test.grace - time.Second)
					coretest.Want(t, "the floor near the end of the grace", floor(), 0)
					coretest.Want(t, "voters that are announced", len(f.Broker.HistoryReach().ShortVoters), 1)
				}
				coretest.Elapse(15 * time.Second)
				coretest.Want(t, "the floor has risen", floor() > 1, true)
			})
		})
	}
}

func TestReplayOnALeaderBeginsAtTheFloor(t *testing.T) {
	t.Parallel()
	f, _ := coretest.Lead(t, coretest.ShortHistory)
	c := f.OldBacklog(nil) // the queue keeps files below the floor on this node
	c.SendConfirmed("q", "recent")
	c.MustConsume("q", queue.Consumer{Tag: "c", Arguments: amqp.Table{"x-replay-from": "first"}})
	coretest.Want(t, "replayed", c.Received(1), "recent")
}
