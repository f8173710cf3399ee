package past_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

var withPins = broker.Config{SegmentSize: 64 << 10, RetainBytes: 64 << 10, UndoTime: 24 * time.Hour, KeepsAudit: true}

// flood sends other traffic until everything logged so far has been compacted.
func flood(f *coretest.Fixture) {
	f.Helper()
	f.FlushJournal()
	for i, last := 0, f.Broker.Log().Last(); f.Broker.Log().TotalsFrom(0).LastOld < last; i++ {
		if i == 20 {
			f.Fatalf("record %d is not compacted", last)
		}
		f.Traffic(150)
		f.Pass()
	}
}

// discard removes every second message of a durable queue, starting with the first.
func discard(c *coretest.Client, name string) {
	contents, err := c.F.Contents()
	c.F.Succeeds(err)
	var chosen []segment.LSN
	for i, lsn := range contents[c.VHost().QueueNamed(name).ID] {
		if i%2 == 0 {
			chosen = append(chosen, lsn)
		}
	}
	triage, err := c.Ch.Discarding(name)
	c.F.Succeeds(err)
	c.F.Succeeds(triage.Take(chosen))
}

var interruptions = map[string]func(*coretest.Fixture){
	"running":  func(*coretest.Fixture) {},
	"restart":  (*coretest.Fixture).Restart,
	"crash":    func(f *coretest.Fixture) { f.Crash(f.Verifies()) },
	"no index": func(f *coretest.Fixture) { f.Crash(coretest.LoseIndex) },
}

// afterFloods runs a scenario once for each interruption. pass floods the broker before and after it, and returns a new client.
func afterFloods(t *testing.T, scenario func(c *coretest.Client, pass func() *coretest.Client)) {
	t.Parallel()
	for name, interrupt := range interruptions {
		if testing.Short() && name != "no index" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			f := coretest.OpenWith(t, withPins)
			scenario(f.Client(), func() *coretest.Client {
				flood(f)
				interrupt(f)
				flood(f)
				return f.Client()
			})
		})
	}
}

func TestLossesCanBeUndoneAfterAFlood(t *testing.T) {
	for kind, lose := range map[past.Kind]func(*coretest.Client){
		past.Purge:    func(c *coretest.Client) { c.MustPurge("q") },
		past.Deletion: func(c *coretest.Client) { c.DiscardQueue("q") },
		past.Discard:  func(c *coretest.Client) { discard(c, "q") },
		past.Seek:     func(c *coretest.Client) { c.MustSeek("q", coretest.FarAhead) },
	} {
		t.Run(string(kind), func(t *testing.T) {
			afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
				c.DurableBound("amq.direct", "q", "key")
				c.Send("q", "acked", "a", "b")
				c.GiveBack("q", queue.Acked)
				c = pass()
				c.Send("q", "c")
				for range 2 { // the second time, the messages' records no longer name the queue
					lose(c)
					c = pass()
					if c.Exists("q") && c.Ready("q") > 1 {
						c.F.Fatal("the messages came back by themselves")
					}
					coretest.Want(c.F, "partial", c.UndoLast("q", kind).Partial, false)
					c = pass()
				}
				_, err := c.Undo(past.Query{Queue: "q", Kind: kind}, false)
				coretest.Want(c.F, fmt.Sprint("the refusal ", err), err != nil && strings.Contains(err.Error(), "already undone"), true)
				c.SendNow("amq.direct", "key", coretest.Persistent, "d")
				coretest.Want(c.F, "messages", c.Empty("q"), "a b c d")
				coretest.Want(c.F, "messages after their acks", pass().Ready("q"), 0)
			})
		})
	}
}

func TestDeletedStreamKeepsItsOffsetsAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.Stream("s", nil)
		c.Send("s", "a", "b", "c")
		c.DiscardQueue("s")
		pass().UndoLast("s", past.Deletion)
		pass().Send("s", "d")
		coretest.Want(c.F, "messages", c.F.ReadStream("s", "reader", int64(1)).Received(3), "b c d")
	})
}

func TestMessageCommittedAfterADeletionComesBackAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.HoldEach(c.Durable("q"), "late")
		c.DiscardQueue("q")
		pass().CommitEach("late")
		coretest.Want(c.F, "restored messages", pass().UndoLast("q", past.Deletion).Count, 1)
	})
}

func TestDeletedRoutesComeBackAfterAFlood(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.DelayedExchange("shop", "direct", "q", "paid")
		c.Bind("shop", "q", "sent")
		c.SendNow("shop", "paid", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-delay": int32(3_600_000)}}, "later")
		c = pass()
		c.F.Succeeds(c.UnbindQueue("shop", "q", "sent", nil), c.DeleteExchange("shop", false))
		for _, want := range []string{"paid", "paid sent"} {
			c = pass()
			_, err := c.UndoRoutes("shop", 0, false, false)
			c.F.Succeeds(err)
			for _, key := range []string{"paid", "sent"} {
				c.SendNow("shop", key, coretest.Persistent, key)
			}
			coretest.Want(c.F, "messages", c.Empty("q"), want)
		}
		coretest.Want(c.F, "queues that get the delayed message", len(c.RescueAll().ByQueue), 1)
		coretest.Want(c.F, "queues that get it again", len(pass().RescueAll().ByQueue), 0)
	})
}

func TestRetriedMessageIsOneMessageInTheHistoryOfItsQueue(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.F.Policy("^orders$", amqp.Table{"history-time": "7d"})
		c.DeadLettering("orders", "", amqp.Table{"x-dead-letter-routing-key": "wait"})
		c.DeadLettering("wait", "", amqp.Table{"x-dead-letter-routing-key": "orders"})
		c.Send("orders", "retried")
		for _, hop := range [][2]string{{"orders", "wait"}, {"wait", "orders"}, {"orders", "wait"}, {"wait", "orders"}} {
			c.GiveBack(hop[0], queue.Rejected)
			c.AwaitReady(hop[1], 1)
			c = pass()
			planned, err := c.Seek("orders", coretest.LongAgo, true)
			c.F.Succeeds(err)
			coretest.Want(c.F, "the dry run names the waiting copy", planned.CopiesIn["wait"] == 1, hop[1] == "wait")
		}
		c.SendTransient("orders", "transient")
		c.Empty("orders")
		c = pass()
		coretest.Want(c.F, "messages that came back by themselves", c.Ready("orders")+c.Ready("wait"), 0)
		c.MustSeek("orders", coretest.LongAgo)
		coretest.Want(c.F, "messages", c.Empty("orders"), "retried transient")
	})
}

func TestUndoOfOldRejectionsSkipsFinishedMessages(t *testing.T) {
	afterFloods(t, func(c *coretest.Client, pass func() *coretest.Client) {
		c.F.Policy("^orders$", amqp.Table{"history-time": "7d"})
		c.DeadLettering("orders", "", amqp.Table{"x-dead-letter-routing-key": c.Durable("dead")})
		c.Send("orders", "finished", "failed")
		c.GiveBack("orders", queue.Rejected)
		c.AwaitReady("dead", 1)
		c.MoveTo("dead", c.Durable("manual"))
		c.Empty("manual")
		c.GiveBack("orders", queue.Rejected)
		c.AwaitReady("dead", 1)
		c = pass()
		c.UndoLast("orders", past.Rejection)
		coretest.Want(c.F, "messages", []string{c.InOrder("orders"), c.InOrder("dead")}, []string{"failed", ""})
	})
}

func TestUndoSkipsACopyWhoseDistantOriginalHasComeBack(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "a")
	c.MoveTo("q", c.Durable("other"))
	c.MoveTo("other", "q")
	c.MustPurge("q")
	c.MustSeek("q", coretest.LongAgo)
	c.UndoLast("q", past.Purge)
	coretest.Want(t, "messages", c.InOrder("q"), "a")
}

// The oracle is a broker that keeps its whole log.
func TestPinsGiveTheSameResultsAsAWholeLog(t *testing.T) {
	for seed := range uint64(testsize.Pick(1, 12, 500)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			pinned, whole := playIncidents(coretest.OpenWith(t, withPins), seed, flood), playIncidents(coretest.OpenKeeping(t), seed, func(*coretest.Fixture) {})
			for i := range whole {
				if pinned[i] != whole[i] {
					t.Fatalf("%s\nwith pins: %s", strings.Join(whole[:i+1], "\n"), pinned[i])
				}
			}
		})
	}
}

// playIncidents applies random operations, and returns what a user saw of each.
func playIncidents(f *coretest.Fixture, seed uint64, flood func(*coretest.Fixture)) (seen []string) {
	random, c, names := rand.New(rand.NewPCG(seed, 0)), f.Client(), []string{"orders", "mail"}
	f.Policy("^orders$", amqp.Table{"history-time": "7d"})
	for _, name := range names {
		c.DurableBound("amq.fanout", name, "")
	}
	undo := func(name string, kind past.Kind) string {
		u, err := c.Undo(past.Query{Queue: name, Kind: kind}, false)
		if err != nil {
			return fmt.Sprint("undo of ", kind, " refused")
		}
		return fmt.Sprint("undo of ", kind, ": ", u.Count, " messages, partial ", u.Partial)
	}
	for step := range 80 {
		which, op := random.IntN(2), random.IntN(16)
		name, did := names[which], ""
		switch {
		case op < 3:
			did = "flood"
			flood(f)
		case op == 3:
			did = []string{"restart", "crash", "no index"}[random.IntN(3)]
			interruptions[did](f)
			c = f.Client()
		case !c.Exists(name):
			did = undo(name, past.Deletion)
		case op < 7:
			did = fmt.Sprint("send-", step)
			c.Send(name, did)
			c.SendNow("amq.fanout", "", coretest.Persistent, did+"-all")
		case op < 9:
			did = "consume " + c.Empty(name)
		case op == 9:
			did = "purge"
			c.MustPurge(name)
		case op == 10:
			did = "discard"
			discard(c, name)
		case op == 11:
			did = "delete"
			f.Checkpoint() // a queue gets its pin at its first one
			c.DiscardQueue(name)
		case op == 12 && c.Exists(names[1-which]):
			did = "move"
			c.MoveTo(name, names[1-which])
		case op == 13 && name == "orders":
			s, err := c.Seek(name, coretest.LongAgo, false)
			if did = fmt.Sprint("seek: ", err); err == nil {
				did = fmt.Sprint("seek: ", s.Count)
			}
		default:
			did = undo(name, []past.Kind{past.Purge, past.Discard}[op%2])
		}
		f.FlushJournal()
		seen = append(seen, name+": "+did)
	}
	return seen
}
