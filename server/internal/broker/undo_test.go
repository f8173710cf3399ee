package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func (c *client) planUndo(name string) topology.Undone {
	c.f.Helper()
	u, err := c.Undo(past.Query{Queue: name}, true)
	if err != nil {
		c.f.Fatalf("dry run in %s: %v", name, err)
	}
	return u
}

func (c *client) wantUndoRefused(name, text string) {
	c.f.Helper()
	if _, err := c.Undo(past.Query{Queue: name}, false); err == nil || !strings.Contains(err.Error(), text) {
		c.f.Errorf("undo in %s: got %v, want %q", name, err, text)
	}
}

func TestUndoReversesTheLastCancellation(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{true, false} {
		t.Run(fmt.Sprint("durable ", durable), func(t *testing.T) {
			c := withHistory(t)
			c.queue(topology.QueueDeclaration{Name: "q", Durable: durable})
			c.send("q", "junk")
			c.purge("q")
			c.post("", "q", dueIn(time.Hour), "unwanted")
			c.cancelWaiting("q")
			first := c.f.broker.LastInLog()
			c.post("", "q", amqp.Properties{Headers: dueIn(time.Hour).Headers}, "transient")
			c.post("", "q", dueIn(time.Hour), "persistent")
			c.cancelWaiting("q")

			u := c.undoLast("q", "")
			want(t, "kind, ready messages and other losses", []any{u.Kind, c.ready("q"), len(u.Others)}, []any{past.Cancellation, 0, 2})
			c.wantUndoRefused("q", "already undone")
			_, err := c.ReleaseWaiting(t.Context(), "q", broker.WaitingQuery{States: broker.Scheduled})
			want(t, "release", err, nil)
			want(t, "messages", c.inOrder("q"), "transient persistent")
			if u, err = c.Undo(past.Query{Record: first}, false); err != nil || u.Count != 1 {
				t.Errorf("undo by the operator's record: %+v, %v", u.Lost, err)
			}
		})
	}
}

func TestUndoOfAnExpiryStartsTheTTLAgain(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]amqp.Table{"dropped": nil, "dead-lettered": deadLetters, "unroutable": {"x-dead-letter-exchange": "missing"}} {
		t.Run(name, func(t *testing.T) {
			c := withHistory(t)
			f := c.f
			c.durableBound("amq.fanout", "dead", "")
			c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
			c.sendAged("q", time.Hour, amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "600000"}, "m")
			f.eventually("the expiry", func() bool { _, err := c.Undo(past.Query{Queue: "q"}, true); return err == nil })
			want(t, "kind", c.undoLast("q", "").Kind, past.Expiry)
			want(t, "ready and dead", []int{c.ready("q"), c.ready("dead")}, []int{1, 0})
			f.restart()
			f.crash(f.verifies(), loseIndex)

			c = f.client()
			host := c.VHost()
			q := host.QueueNamed("q")
			host.LockQueues()
			q.Retime() // as after a change of policy
			host.UnlockAndDispatch()
			f.eventually("new deadlines", func() bool { return !q.Untimed() })
			want(t, "messages", c.inOrder("q"), "m")
		})
	}
}

func TestUndoRestoresOnlyWhatFitsAndCanBeRepeated(t *testing.T) {
	c := withHistory(t)
	c.durableBound("amq.fanout", "dead", "")
	c.deadLettering("q", "amq.fanout", amqp.Table{"x-max-length": int32(2)})
	c.send("q", "a", "b", "c", "d", "e")
	c.f.eventually("dead letters", func() bool { return c.ready("dead") == 3 })
	c.wantUndoRefused("q", "no room")
	c.eat("q", 1)
	u := c.undoLast("q", "")
	want(t, "restored, left out and still dead", []int{u.Count, u.Forecast.NoRoom, c.ready("dead")}, []int{1, 2, 2})
	c.f.crash(loseIndex)
	c = c.f.client()
	want(t, "first part", c.inOrder("q"), "c e")
	c.undoLast("q", past.Overflow)
	want(t, "second part", c.inOrder("q"), "a b")
	c.wantUndoRefused("q", "already undone")
	c.wantUndoRefused("dead", "the log has no")
}

func TestUndoOfADeletionKeepsToTheLengthLimit(t *testing.T) {
	t.Parallel()
	for _, overflow := range []string{"drop-head", "reject-publish"} {
		t.Run(overflow, func(t *testing.T) {
			c := withHistory(t)
			c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-max-length": int32(1), "x-overflow": overflow}})
			c.send("q", "unacked")
			c.drain("q")
			c.send("q", "ready")
			c.discardQueue("q")
			for _, body := range []string{"ready", "unacked"} {
				want(t, "dry run", c.planUndo("q").Forecast.Staying, 1)
				c.undoLast("q", "")
				want(t, "messages", c.inOrder("q"), body)
			}
		})
	}
}

func TestUndoOfAReplacementWaitsForTheNewerValueToLeave(t *testing.T) {
	c := withHistory(t)
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-last-value-key": "k"}})
	for _, body := range []string{"old", "good", "bad"} {
		c.post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"k": "v"}}, body)
	}
	c.wantUndoRefused("q", "would replace")
	c.eat("q", 1)
	want(t, "left out", c.undoLast("q", past.Replacement).Forecast.Replaced, 1)
	want(t, "messages", c.inOrder("q"), "good")
}

func TestUndoOfAMoveTakesItsCopiesBack(t *testing.T) {
	c := withHistory(t)
	c.durable("wrong")
	c.durableBound("amq.fanout", "other", "")
	c.durableBound("amq.fanout", "q", "")
	c.post("amq.fanout", "", persistent, "shared")
	c.sendTransient("q", "transient")
	toWrong := func(*message.Message) (broker.Address, bool) { return broker.Address{Queue: "wrong"}, true }
	for _, name := range []string{"other", "q"} {
		_, err := c.ch.Move(name, 10, toWrong, func() error { return nil })
		want(t, "move", err, nil)
	}
	want(t, "kind", c.undoLast("q", "").Kind, past.Move)
	want(t, "messages", []string{c.inOrder("q"), c.inOrder("wrong")}, []string{"shared transient", "shared"})
}

func TestSteadyExpiryDoesNotHideAPurge(t *testing.T) {
	c := withHistory(t)
	stale := amqp.Properties{DeliveryMode: amqp.Persistent, Expiration: "1"}
	c.sendAged(c.durable("q"), time.Hour, stale, "before")
	expired := func() bool { return c.ready("q") == 0 }
	c.f.eventually("the first expiry", expired)
	c.send("q", "purged")
	c.f.broker.FlushJournal()
	c.purge("q")
	c.sendAged("q", time.Hour, stale, "after")
	c.f.eventually("the second expiry", expired)
	want(t, "kind", c.planUndo("q").Kind, past.Purge)
}

func TestUndoKeepsToItsDryRun(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "purged")
	c.purge("q")
	c.planUndo("q")
	reject := func(body string) {
		c.send("q", body)
		c.settleNext("q", queue.Rejected)
	}
	reject("shown")
	c.wantUndoRefused("q", "the dry run showed")
	c.planUndo("q")
	reject("later")
	for _, body := range []string{"shown", "later"} {
		c.undoLast("q", "")
		want(t, "messages", c.inOrder("q"), body)
	}
}

func TestSeekKeepsToTheTimeOfItsDryRun(t *testing.T) {
	c := withHistory(t)
	seekToNow := func(dryRun bool) int {
		s, err := c.SeekAsAsked("q", "now", c.f.nextMillisecond(), dryRun)
		want(t, "seek", err, nil)
		return s.Removed.Count
	}
	c.send(c.durable("q"), "shown")
	seekToNow(true)
	c.send("q", "later", "still later")
	want(t, "removed after the dry run", seekToNow(false), 1)
	want(t, "removed without one", seekToNow(false), 2)
}

func TestRescueKeepsToItsDryRun(t *testing.T) {
	c := withHistory(t)
	c.sendAged("q", time.Hour, amqp.Properties{Expiration: "1"}, "expired")
	c.sendTransient("q", "fresh")
	c.sendTransient("other", "m")
	c.durable("q")
	all := func(_, _ []byte) bool { return true }
	found, err := c.Rescue(topology.RescueRequest{Wanted: all, DryRun: true})
	want(t, "dry run", err, nil)
	f := found.Forecasts[c.VHost().QueueNamed("q")]
	want(t, "staying and expired", []int{f.Staying, f.Expired}, []int{1, 1})
	c.durable("other")
	if _, err := c.Rescue(topology.RescueRequest{Wanted: all}); err == nil || c.ready("q") != 0 {
		t.Errorf("a rescue into a queue that the dry run did not show: %v", err)
	}
}

func TestRemovalJustBeforeADeletionCanBeUndone(t *testing.T) {
	c := withHistory(t)
	for i := range 10 {
		name := c.durable(fmt.Sprint("q", i))
		c.send(name, "m")
		c.settleNext(name, queue.Rejected)
		c.discardQueue(name)
		c.undoLast(name, past.Deletion)
		want(t, "restored", c.undoLast(name, past.Rejection).Count, 1)
	}
}

func (c *client) moveTo(from, to string) {
	c.f.Helper()
	_, err := c.moveAll(from, broker.Address{Queue: to}, nil)
	c.f.succeeds(err)
}

func TestUndoOfAMoveKeepsCopiesThatWouldExpireInTheSource(t *testing.T) {
	withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, _ *fixture, c *client) {
		c.durableWith("q", amqp.Table{"x-message-ttl": int32(1000)})
		c.send("q", "stale")
		c.moveTo("q", c.durable("target"))
		elapse(2 * time.Second)
		c.wantUndoRefused("q", "TTL")
		c.send("q", "fresh")
		c.moveTo("q", "target")
		want(t, "skipped", c.undoLast("q", past.Move).Forecast.Stale, 1)
		want(t, "messages", []string{c.inOrder("q"), c.inOrder("target")}, []string{"fresh", "stale"})
	})
}

func TestUndoOfChainedMovesLeavesOneMessage(t *testing.T) {
	t.Parallel()
	for _, story := range []string{"a", "a b", "b a", "purge a c b", "reject a c"} { // a name undoes that queue's loss
		t.Run(story, func(t *testing.T) {
			c := withHistory(t)
			c.durableBound("amq.fanout", "dead", "")
			c.durableWith("c", deadLetters)
			c.send(c.durable("a"), "m")
			c.moveTo("a", c.durable("b"))
			c.moveTo("b", "c")
			for step := range strings.FieldsSeq(story) {
				switch step {
				case "purge":
					c.purge("c")
				case "reject":
					c.settleNext("c", queue.Rejected)
					c.f.eventually("the dead letter", func() bool { return c.ready("dead") == 1 })
				default:
					c.undoLast(step, "")
				}
			}
			want(t, "ready", []int{c.ready("a"), c.ready("b"), c.ready("c"), c.ready("dead")}, []int{1, 0, 0, 0})
		})
	}
}

func TestUndoTakesBackACopyThatIsMovingOn(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("a"), "1")
	c.send("a", "2")
	c.moveTo("a", c.durable("b"))
	c.durable("c")
	operator, undone, addressed := c.f.client(), make(chan error, 1), 0
	_, err := c.ch.Move("b", 2, func(*message.Message) (broker.Address, bool) {
		if addressed++; addressed == 2 { // the move has taken the first message
			go func() {
				_, err := operator.Undo(past.Query{Queue: "a"}, false)
				undone <- err
			}()
			c.f.eventually("an undo that waits or is done", func() bool {
				transfers := &c.f.broker.VHost("/").Transfers
				if !transfers.TryRLock() {
					return true
				}
				transfers.RUnlock()
				return len(undone) > 0
			})
		}
		return broker.Address{Queue: "c"}, true
	}, func() error { return nil })
	c.f.succeeds(err, <-undone)
	want(t, "ready", []int{c.ready("a"), c.ready("b"), c.ready("c")}, []int{2, 0, 0})
}

func TestUndoOfAMoveLeavesTheLostCopiesOfOtherQueuesRestorable(t *testing.T) {
	c := withHistory(t)
	c.durableBound("amq.fanout", "a", "")
	c.durableBound("amq.fanout", "b", "")
	c.post("amq.fanout", "", persistent, "m")
	c.moveTo("a", c.durable("target"))
	c.moveTo("b", "target")
	c.purge("target")
	c.undoLast("a", past.Move)
	want(t, "restored", c.undoLast("target", past.Purge).Count, 1)
}

func TestRestoredParkedMessageOutlastsItsTTL(t *testing.T) {
	for name, remove := range map[string]func(*client){
		"purge": func(c *client) { c.purge("q") }, "cancel": func(c *client) { c.cancelWaiting("q") }, "delete": func(c *client) { c.discardQueue("q") },
	} {
		t.Run(name, func(t *testing.T) {
			withCheckBacks(t, broker.Config{RetainBytes: 1 << 20}, func(t *testing.T, f *fixture, c *client) {
				c.durableWith("q", amqp.Table{"x-message-ttl": int32(1000), "x-retry-delays": "10ms"})
				c.sendWith("q", "m", nil)
				c.giveBack("q", queue.Rejected)
				elapse(2 * time.Second)
				remove(c)
				want(t, "staying", c.undoLast("q", "").Forecast.Staying, 1)
				elapse(2 * time.Second)
				f.crash(loseIndex)
				c = f.client()
				c.releaseWaiting("q", "m")
				want(t, "messages", c.inOrder("q"), "m")
			})
		})
	}
}

func TestUndoInPartsKeepsTheOrderOfAGroup(t *testing.T) {
	c := withHistory(t)
	c.durableWith("q", amqp.Table{"x-message-groups": true, "x-max-length-bytes": int32(6)})
	for _, body := range []string{"a", "bbbb", "c"} {
		c.sendWith("q", body, amqp.Table{"x-group-id": "g"})
	}
	c.purge("q")
	c.send("q", "new")
	for _, part := range [][]string{{"a", "new"}, {"bbbb", "c"}} {
		c.undoLast("q", past.Purge)
		want(t, "messages", []string{c.settleNext("q", queue.Acked), c.settleNext("q", queue.Acked)}, part)
	}
}

func TestMoveReportsAnOverflowWhichUndoReverses(t *testing.T) {
	c := withHistory(t)
	c.durableWith("short", amqp.Table{"x-max-length": int32(2)})
	c.send("short", "x", "y")
	c.send(c.durable("q"), "a", "b", "c", "d")
	c.wantMove("q", broker.Address{Queue: "short"}, nil, broker.MoveResult{Moved: 4, Overflowed: []string{"short"}})
	c.undoLast("q", past.Move)
	c.undoLast("short", past.Overflow)
	want(t, "messages", []string{c.inOrder("q"), c.inOrder("short")}, []string{"a b c d", "x y"})
}
