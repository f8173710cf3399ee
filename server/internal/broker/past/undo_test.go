package past_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func planUndo(c *coretest.Client, name string) topology.Undone {
	c.F.Helper()
	u, err := c.Undo(past.Query{Queue: name}, true)
	if err != nil {
		c.F.Fatalf("dry run in %s: %v", name, err)
	}
	return u
}

func wantUndoRefused(c *coretest.Client, name, text string) {
	c.F.Helper()
	if _, err := c.Undo(past.Query{Queue: name}, false); err == nil || !strings.Contains(err.Error(), text) {
		c.F.Errorf("undo in %s: got %v, want %q", name, err, text)
	}
}

func TestUndoReversesTheLastCancellation(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{true, false} {
		t.Run(fmt.Sprint("durable ", durable), func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.Queue(topology.QueueDeclaration{Name: "q", Durable: durable})
			c.Send("q", "junk")
			c.MustPurge("q")
			c.Post("", "q", dueIn(time.Hour), "unwanted")
			cancelWaiting(c, "q")
			first := c.F.Broker.Log().Last()
			c.Post("", "q", amqp.Properties{Headers: dueIn(time.Hour).Headers}, "transient")
			c.Post("", "q", dueIn(time.Hour), "persistent")
			cancelWaiting(c, "q")

			u := c.UndoLast("q", "")
			coretest.Want(t, "kind, ready messages and other losses", []any{u.Kind, c.Ready("q"), len(u.Others)}, []any{past.Cancellation, 0, 2})
			wantUndoRefused(c, "q", "already undone")
			_, err := c.ReleaseWaiting(t.Context(), "q", broker.WaitingQuery{States: broker.Scheduled})
			coretest.Want(t, "release", err, nil)
			coretest.Want(t, "messages", c.InOrder("q"), "transient persistent")
			if u, err = c.Undo(past.Query{Record: first}, false); err != nil || u.Count != 1 {
				t.Errorf("undo by the operator's record: %+v, %v", u.Lost, err)
			}
		})
	}
}

func TestUndoOfAnExpiryStartsTheTTLAgain(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]amqp.Table{"dropped": nil, "dead-lettered": coretest.DeadLetters, "unroutable": {"x-dead-letter-exchange": "missing"}} {
		t.Run(name, func(t *testing.T) {
			c := coretest.WithHistory(t)
			f := c.F
			c.DurableBound("amq.fanout", "dead", "")
			c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
			c.SendAged("q", time.Hour, amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "600000"}, "m")
			f.Eventually("the expiry", func() bool { _, err := c.Undo(past.Query{Queue: "q"}, true); return err == nil })
			coretest.Want(t, "kind", c.UndoLast("q", "").Kind, past.Expiry)
			coretest.Want(t, "ready and dead", []int{c.Ready("q"), c.Ready("dead")}, []int{1, 0})
			f.Restart()
			f.Crash(f.Verifies(), coretest.LoseIndex)

			c = f.Client()
			host := c.VHost()
			q := host.QueueNamed("q")
			host.LockQueues()
			q.Retime() // as after a change of policy
			host.UnlockAndDispatch()
			f.Eventually("new deadlines", func() bool { return !q.Untimed() })
			coretest.Want(t, "messages", c.InOrder("q"), "m")
		})
	}
}

func TestUndoRestoresOnlyWhatFitsAndCanBeRepeated(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableBound("amq.fanout", "dead", "")
	c.DeadLettering("q", "amq.fanout", amqp.Table{"x-max-length": int32(2)})
	c.Send("q", "a", "b", "c", "d", "e")
	c.F.Eventually("dead letters", func() bool { return c.Ready("dead") == 3 })
	wantUndoRefused(c, "q", "no room")
	eat(c, "q", 1)
	u := c.UndoLast("q", "")
	coretest.Want(t, "restored, left out and still dead", []int{u.Count, u.Forecast.NoRoom, c.Ready("dead")}, []int{1, 2, 2})
	c.F.Crash(coretest.LoseIndex)
	c = c.F.Client()
	coretest.Want(t, "first part", c.InOrder("q"), "c e")
	c.UndoLast("q", past.Overflow)
	coretest.Want(t, "second part", c.InOrder("q"), "a b")
	wantUndoRefused(c, "q", "already undone")
	wantUndoRefused(c, "dead", "the log has no")
}

func TestUndoOfADeletionKeepsToTheLengthLimit(t *testing.T) {
	t.Parallel()
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		t.Run(overflow, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int32(1), "x-overflow": overflow}})
			c.Send("q", "unacked")
			c.Drain("q")
			c.Send("q", "ready")
			c.DiscardQueue("q")
			for _, body := range []string{"ready", "unacked"} {
				coretest.Want(t, "dry run", planUndo(c, "q").Forecast.Staying, 1)
				c.UndoLast("q", "")
				coretest.Want(t, "messages", c.InOrder("q"), body)
			}
		})
	}
}

func TestUndoOfAReplacementWaitsForTheNewerValueToLeave(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-last-value-key": "k"}})
	for _, body := range []string{"old", "good", "bad"} {
		c.Post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"k": "v"}}, body)
	}
	wantUndoRefused(c, "q", "would replace")
	eat(c, "q", 1)
	coretest.Want(t, "left out", c.UndoLast("q", past.Replacement).Forecast.Replaced, 1)
	coretest.Want(t, "messages", c.InOrder("q"), "good")
}

func TestUndoOfAMoveTakesItsCopiesBack(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Durable("wrong")
	c.DurableBound("amq.fanout", "other", "")
	c.DurableBound("amq.fanout", "q", "")
	c.Post("amq.fanout", "", coretest.Persistent, "shared")
	c.SendTransient("q", "transient")
	toWrong := func(*message.Message) (broker.Address, bool) { return broker.Address{Queue: "wrong"}, true }
	for _, name := range []string{"other", "q"} {
		_, err := c.Ch.Move(name, broker.MoveLimits{Most: 10}, toWrong, func() error { return nil })
		coretest.Want(t, "move", err, nil)
	}
	coretest.Want(t, "kind", c.UndoLast("q", "").Kind, past.Move)
	coretest.Want(t, "messages", []string{c.InOrder("q"), c.InOrder("wrong")}, []string{"shared transient", "shared"})
}

func TestSteadyExpiryDoesNotHideAPurge(t *testing.T) {
	c := coretest.WithHistory(t)
	stale := amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "1"}
	c.SendAged(c.Durable("q"), time.Hour, stale, "before")
	expired := func() bool { return c.Ready("q") == 0 }
	c.F.Eventually("the first expiry", expired)
	c.Send("q", "purged")
	c.F.FlushJournal()
	c.MustPurge("q")
	c.SendAged("q", time.Hour, stale, "after")
	c.F.Eventually("the second expiry", expired)
	coretest.Want(t, "kind", planUndo(c, "q").Kind, past.Purge)
}

func TestUndoKeepsToItsDryRun(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "purged")
	c.MustPurge("q")
	planUndo(c, "q")
	reject := func(body string) {
		c.Send("q", body)
		c.SettleNext("q", queue.Rejected)
	}
	reject("shown")
	wantUndoRefused(c, "q", "the dry run showed")
	planUndo(c, "q")
	reject("later")
	for _, body := range []string{"shown", "later"} {
		c.UndoLast("q", "")
		coretest.Want(t, "messages", c.InOrder("q"), body)
	}
}

func TestSeekKeepsToTheTimeOfItsDryRun(t *testing.T) {
	c := coretest.WithHistory(t)
	seekToNow := func(dryRun bool) int {
		s, err := c.SeekAsAsked("q", "now", nextMillisecond(c.F), dryRun)
		coretest.Want(t, "seek", err, nil)
		return s.Removed.Count
	}
	c.Send(c.Durable("q"), "shown")
	seekToNow(true)
	c.Send("q", "later", "still later")
	coretest.Want(t, "removed after the dry run", seekToNow(false), 1)
	coretest.Want(t, "removed without one", seekToNow(false), 2)
}

func TestRescueKeepsToItsDryRun(t *testing.T) {
	c := coretest.WithHistory(t)
	c.SendAged("q", time.Hour, amqp.Properties{Expiration: "1"}, "expired")
	c.SendTransient("q", "fresh")
	c.SendTransient("other", "m")
	c.Durable("q")
	all := func(_, _ []byte) bool { return true }
	found, err := c.Rescue(topology.RescueRequest{Wanted: all, DryRun: true})
	coretest.Want(t, "dry run", err, nil)
	f := found.Forecasts[c.VHost().QueueNamed("q")]
	coretest.Want(t, "staying and expired", []int{f.Staying, f.Expired}, []int{1, 1})
	c.Durable("other")
	if _, err := c.Rescue(topology.RescueRequest{Wanted: all}); err == nil || c.Ready("q") != 0 {
		t.Errorf("a rescue into a queue that the dry run did not show: %v", err)
	}
}

func TestRemovalJustBeforeADeletionCanBeUndone(t *testing.T) {
	c := coretest.WithHistory(t)
	for i := range 10 {
		name := c.Durable(fmt.Sprint("q", i))
		c.Send(name, "m")
		c.SettleNext(name, queue.Rejected)
		c.DiscardQueue(name)
		c.UndoLast(name, past.Deletion)
		coretest.Want(t, "restored", c.UndoLast(name, past.Rejection).Count, 1)
	}
}

func TestUndoOfAMoveKeepsCopiesThatWouldExpireInTheSource(t *testing.T) {
	coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, _ *coretest.Fixture, c *coretest.Client) {
		c.DurableWith("q", amqp.Table{"x-message-ttl": int32(1000)})
		c.Send("q", "stale")
		c.MoveTo("q", c.Durable("target"))
		coretest.Elapse(2 * time.Second)
		wantUndoRefused(c, "q", "TTL")
		c.Send("q", "older")
		coretest.Elapse(600 * time.Millisecond)
		c.Send("q", "fresh")
		c.MoveTo("q", "target")
		coretest.Elapse(600 * time.Millisecond)
		coretest.Want(t, "skipped", c.UndoLast("q", past.Move).Forecast.Stale, 1)
		coretest.Want(t, "messages", []string{c.InOrder("q"), c.InOrder("target")}, []string{"fresh", "stale older"})
	})
}

func TestUndoOfChainedMovesLeavesOneMessage(t *testing.T) {
	t.Parallel()
	for _, story := range []string{"a", "a b", "b a", "purge a c b", "reject a c"} { // a name undoes that queue's loss
		t.Run(story, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.DurableBound("amq.fanout", "dead", "")
			c.DurableWith("c", coretest.DeadLetters)
			c.Send(c.Durable("a"), "m")
			c.MoveTo("a", c.Durable("b"))
			c.MoveTo("b", "c")
			for step := range strings.FieldsSeq(story) {
				switch step {
				case "purge":
					c.MustPurge("c")
				case "reject":
					c.SettleNext("c", queue.Rejected)
					c.F.Eventually("the dead letter", func() bool { return c.Ready("dead") == 1 })
				default:
					c.UndoLast(step, "")
				}
			}
			coretest.Want(t, "ready", []int{c.Ready("a"), c.Ready("b"), c.Ready("c"), c.Ready("dead")}, []int{1, 0, 0, 0})
		})
	}
}

func TestUndoTakesBackACopyThatIsMovingOn(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("a"), "1")
	c.Send("a", "2")
	c.MoveTo("a", c.Durable("b"))
	c.Durable("c")
	operator, undone, addressed := c.F.Client(), make(chan error, 1), 0
	_, err := c.Ch.Move("b", broker.MoveLimits{Most: 2}, func(*message.Message) (broker.Address, bool) {
		if addressed++; addressed == 2 { // the move has taken the first message
			go func() {
				_, err := operator.Undo(past.Query{Queue: "a"}, false)
				undone <- err
			}()
			c.F.Eventually("an undo that waits or is done", func() bool {
				transfers := &c.F.Broker.VHost("/").Transfers
				if !transfers.TryRLock() {
					return true
				}
				transfers.RUnlock()
				return len(undone) > 0
			})
		}
		return broker.Address{Queue: "c"}, true
	}, func() error { return nil })
	c.F.Succeeds(err, <-undone)
	coretest.Want(t, "ready", []int{c.Ready("a"), c.Ready("b"), c.Ready("c")}, []int{2, 0, 0})
}

func TestUndoOfAMoveLeavesTheLostCopiesOfOtherQueuesRestorable(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableBound("amq.fanout", "a", "")
	c.DurableBound("amq.fanout", "b", "")
	c.Post("amq.fanout", "", coretest.Persistent, "m")
	c.MoveTo("a", c.Durable("target"))
	c.MoveTo("b", "target")
	c.MustPurge("target")
	c.UndoLast("a", past.Move)
	coretest.Want(t, "restored", c.UndoLast("target", past.Purge).Count, 1)
}

func TestRestoredParkedMessageOutlastsItsTTL(t *testing.T) {
	for name, remove := range map[string]func(*coretest.Client){
		"purge": func(c *coretest.Client) { c.MustPurge("q") }, "cancel": func(c *coretest.Client) { cancelWaiting(c, "q") }, "delete": func(c *coretest.Client) { c.DiscardQueue("q") },
	} {
		t.Run(name, func(t *testing.T) {
			coretest.WithCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *coretest.Fixture, c *coretest.Client) {
				c.DurableWith("q", amqp.Table{"x-message-ttl": int32(1000), "x-retry-delays": "10ms"})
				c.SendWith("q", "m", nil)
				c.GiveBack("q", queue.Rejected)
				coretest.Elapse(2 * time.Second)
				remove(c)
				coretest.Want(t, "staying", c.UndoLast("q", "").Forecast.Staying, 1)
				coretest.Elapse(2 * time.Second)
				f.Crash(coretest.LoseIndex)
				c = f.Client()
				c.MustRelease("q", "m")
				coretest.Want(t, "messages", c.InOrder("q"), "m")
			})
		})
	}
}

func TestUndoInPartsKeepsTheOrderOfAGroup(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableWith("q", amqp.Table{"x-message-groups": true, "x-max-length-bytes": int32(6)})
	for _, body := range []string{"a", "bbbb", "c"} {
		c.SendWith("q", body, amqp.Table{"x-group-id": "g"})
	}
	c.MustPurge("q")
	c.Send("q", "new")
	for _, part := range [][]string{{"a", "new"}, {"bbbb", "c"}} {
		c.UndoLast("q", past.Purge)
		coretest.Want(t, "messages", []string{c.SettleNext("q", queue.Acked), c.SettleNext("q", queue.Acked)}, part)
	}
}

func TestMoveStopsAtAQueueThatWouldDropItsOldest(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableWith("short", amqp.Table{"x-max-length": int32(3)})
	c.Send("short", "x", "y")
	c.Send(c.Durable("q"), "a", "b", "c", "d")
	c.WantMove("q", broker.Address{Queue: "short"}, nil, broker.MoveResult{Moved: 1, Refused: 3, Full: []string{"short"}})
	c.UndoLast("q", past.Move)
	coretest.Want(t, "messages", []string{c.InOrder("q"), c.InOrder("short")}, []string{"a b c d", "x y"})
}
