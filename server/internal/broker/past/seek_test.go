package past_test

import (
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// nextMillisecond returns a time after all records so far, and not after any later one.
func nextMillisecond(f *coretest.Fixture) time.Time {
	next := f.Broker.Now() + 1
	for f.Broker.Now() < next {
		runtime.Gosched()
	}
	return time.UnixMilli(next)
}

// eat gets and acks the next n messages.
func eat(c *coretest.Client, name string, n int) string {
	c.F.Helper()
	for range n {
		_, err := c.Take(name, c.Ch, true)
		coretest.Want(c.F, "get", err, nil)
	}
	return c.Received(n)
}

// Priorities let a consumer take a newer message and leave an older one, so that one seek has work in both directions.
func TestSeekAndItsUndoSurviveRestarts(t *testing.T) {
	t.Parallel()
	for kind, arguments := range map[string]amqp.Table{"classic": {"x-max-priority": int32(9)}, "quorum": {"x-queue-type": "quorum"}} {
		for name, reopen := range map[string]func(*coretest.Fixture){
			"running": func(*coretest.Fixture) {}, "restart": (*coretest.Fixture).Restart, "no index": func(f *coretest.Fixture) { f.Crash(coretest.LoseIndex) },
		} {
			t.Run(kind+", "+name, func(t *testing.T) {
				c := coretest.WithHistory(t)
				f, urgent := c.F, coretest.Persistent
				urgent.Priority = 9
				c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
				c.Send("q", "old1")
				c.Send(c.Durable("other"), "other")
				c.Send("q", "old2")
				at := nextMillisecond(f)
				c.Post("", "q", urgent, "urgent")
				c.Send("q", "new")
				coretest.Want(t, "consumed", eat(c, "q", 1), "urgent")

				coretest.Want(t, "seek", coretest.EffectsOf(c.MustSeek("q", at)), "+1 -2, 0 unacked, 0 repeats, 0 expired")
				coretest.Want(t, "record of a second seek", c.MustSeek("q", at).Record, 0)
				reopen(f)
				c = f.Client()
				coretest.Want(t, "after the seek", c.InOrder("q"), "urgent new")
				c.Disconnect()

				u := f.Client().UndoLast("q", "")
				coretest.Want(t, "undo", fmt.Sprint(u.Kind, u.Count, u.Removed.Count), fmt.Sprint(past.Seek, 2, 1))
				reopen(f)
				coretest.Want(t, "after the undo", f.Client().InOrder("q"), "old1 old2 new")
				coretest.Want(t, "other queue", f.Client().InOrder("other"), "other")
			})
		}
	}
}

func TestSeekLeavesUnackedMessagesWithTheirConsumers(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "old unacked")
	at := nextMillisecond(c.F)
	c.Send("q", "new unacked", "acked")
	c.Drain("q")
	c.Ack(3, false)
	coretest.Want(t, "seek", coretest.EffectsOf(c.MustSeek("q", at)), "+1 -0, 1 unacked, 0 repeats, 0 expired")
	coretest.Want(t, "ready", c.Drain("q"), "acked+")
	u := c.UndoLast("q", past.Seek)
	coretest.Want(t, "removed and unacked in the undo", []int{u.Removed.Count, u.Removed.Unacked}, []int{0, 1})
	c.F.Crash(coretest.LoseIndex)
	coretest.Want(t, "after a crash", c.F.Client().InOrder("q"), "old unacked new unacked acked")
}

func TestSeekRestoresARetriedMessageOnce(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: coretest.DeadLetters})
	c.Bind("amq.fanout", "q", "")
	c.Send("q", "m")
	c.Drain("q")
	c.Ch.Settle(0, 1, false, queue.Rejected)
	c.MustFlush()
	c.F.Eventually("the dead letter", func() bool { return c.Ready("q") == 1 })
	coretest.Want(t, "while the queue has the copy", coretest.EffectsOf(c.MustSeek("q", coretest.LongAgo)), "+0 -0, 0 unacked, 1 repeats, 0 expired")
	eat(c, "q", 1)
	coretest.Want(t, "afterwards", coretest.EffectsOf(c.MustSeek("q", coretest.LongAgo)), "+1 -0, 0 unacked, 1 repeats, 0 expired")
}

func TestSeekSkipsMessagesThatARetryLoopReturns(t *testing.T) {
	const hour = int32(3_600_000)
	waits := func(c *coretest.Client, name, next string) {
		c.DeadLettering(name, "", amqp.Table{"x-dead-letter-routing-key": next, "x-message-ttl": hour})
	}
	for name, tc := range map[string]struct {
		declare  func(*coretest.Client)
		restored string
	}{
		"one queue":  {func(c *coretest.Client) { waits(c, "wait", "q") }, "acked"},
		"two queues": {func(c *coretest.Client) { waits(c, "wait", "longer"); waits(c, "longer", "q") }, "acked"},
		"delayed exchange": {func(c *coretest.Client) {
			c.DelayedExchange("later", "direct", "audit", "wait")
			c.Bind("later", "q", "wait")
			c.DeadLettering("wait", "later", amqp.Table{"x-message-ttl": hour})
		}, "acked"},
		"another end": {func(c *coretest.Client) { waits(c, "wait", c.Durable("dead")) }, "failed acked"},
		"a circle":    {func(c *coretest.Client) { waits(c, "wait", "other"); waits(c, "other", "wait") }, "failed acked"},
		"no TTL":      {func(c *coretest.Client) { c.DeadLettering("wait", "", amqp.Table{"x-dead-letter-routing-key": "q"}) }, "failed acked"},
	} {
		t.Run(name, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.DeadLettering("q", "", amqp.Table{"x-dead-letter-routing-key": "wait"})
			tc.declare(c)
			c.SendNow("", "q", amqp.Properties{Headers: amqp.Table{"x-delay": hour}}, "failed")
			c.GiveBack("q", queue.Rejected)
			c.AwaitReady("wait", 1)
			c.Send("q", "acked")
			c.Empty("q")

			s := c.MustSeek("q", coretest.LongAgo)
			coretest.Want(t, "restored", c.Empty("q"), tc.restored)
			coretest.Want(t, "restored and skipped", s.Count+s.Repeats, 2)
			coretest.Want(t, "waiting", c.Ready("wait"), 1)
		})
	}
}

func TestSeekCountsAReleasedMessageFromItsRelease(t *testing.T) {
	for _, durable := range []bool{true, false} {
		for _, properties := range []amqp.Properties{dueIn(time.Hour), {Headers: dueIn(time.Hour).Headers}} {
			t.Run(fmt.Sprint("durable ", durable, ", mode ", properties.DeliveryMode), func(t *testing.T) {
				c := coretest.WithHistory(t)
				c.Queue(topology.QueueDeclaration{Name: "q", Durable: durable})
				c.Post("", "q", properties, "acked")
				c.Post("", "q", properties, "ready")
				_, err := c.ReleaseWaiting(t.Context(), "q", broker.WaitingQuery{States: broker.Scheduled})
				c.F.Succeeds(err)
				c.AwaitReady("q", 2)
				eat(c, "q", 1)
				s := c.MustSeek("q", nextMillisecond(c.F))
				coretest.Want(t, "restored and removed", []int{s.Count, s.Removed.Count}, []int{0, 1})
			})
		}
	}
}

func TestSeekCountsRestoredMessagesByTheirPublishTime(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Post("amq.fanout", "", coretest.Persistent, "old")
	at := nextMillisecond(c.F)
	c.Post("amq.fanout", "", amqp.Properties{}, "transient")
	c.Post("amq.direct", "", coretest.Persistent, "never received")
	backfill(c, "amq.fanout", "q", "")
	c.Send("q", "routed")
	eat(c, "q", 3)
	c.DiscardQueue("q")
	c.UndoLast("q", past.Deletion)
	c.MustSeek("q", at)
	coretest.Want(t, "after an undone deletion", c.InOrder("q"), "transient routed")
	c.DiscardQueue("q")
	coretest.Want(t, "in a new queue of that name", c.MustSeek(c.Durable("q"), coretest.LongAgo).Count, 0)
}

func TestUndoingSeeksInReverseOrderRestoresTheQueue(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "a", "b")
	eat(c, "q", 1)
	c.MustPurge("q")
	records := []segment.LSN{c.MustSeek("q", coretest.LongAgo).Record, c.MustSeek("q", coretest.FarAhead).Record, c.MustSeek("q", coretest.LongAgo).Record}
	for i, record := range slices.Backward(records) {
		_, err := c.Undo(past.Query{Record: record}, false)
		coretest.Want(t, "undo", fmt.Sprint(c.Ready("q"), err), fmt.Sprint(i%2*2, nil))
	}
	_, err := c.Undo(past.Query{Record: records[2]}, false)
	coretest.Want(t, "second undo is refused", err != nil && strings.Contains(err.Error(), "already undone"), true)
	c.UndoLast("q", past.Purge)
	coretest.Want(t, "messages", c.InOrder("q"), "b")
}

func TestUndoOfASeekFlagsOnlyDeliveredMessages(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Send(c.Durable("q"), "seen")
	c.SettleNext("q", queue.Returned)
	c.Send("q", "unseen")
	c.MustSeek("q", coretest.FarAhead)
	c.UndoLast("q", "")
	coretest.Want(t, "messages", c.Drain("q"), "seen+ unseen")
}

func TestSeekSkipsExpiredMessages(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Durable("q")
	for _, ttl := range []string{"60000", "7200000"} {
		m := coretest.Publication("", "q", amqp.Properties{Expiration: ttl}, ttl)
		m.Time -= time.Hour.Milliseconds()
		_, err := c.Ch.Publish(m)
		coretest.Want(t, "publish", err, nil)
	}
	c.MustFlush()
	coretest.Want(t, "consumed", eat(c, "q", 1), "7200000")
	coretest.Want(t, "seek", coretest.EffectsOf(c.MustSeek("q", coretest.LongAgo)), "+1 -0, 0 unacked, 0 repeats, 1 expired")
}

func TestSeekMustFitTheLengthLimits(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		t.Run(limit, func(t *testing.T) {
			c := coretest.WithHistory(t)
			c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{limit: int32(2), "x-max-priority": int32(1)}})
			c.Send("q", "a")
			at := nextMillisecond(c.F)
			for _, body := range []string{"b", "c"} {
				c.Post("", "q", amqp.Properties{Priority: 1}, body)
				coretest.Want(t, "consumed", eat(c, "q", 1), body)
			}
			_, err := c.Seek("q", coretest.LongAgo, false)
			coretest.WantError(t, err, refusal.Precondition, "queue 'q' in vhost '/' has no room for 2 more messages (2 bytes); raise its length limits or choose a later time")
			c.MustSeek("q", at)
			coretest.Want(t, "in place of the older message", c.InOrder("q"), "b c")
		})
	}
}

func TestSeekKeepsMessagesThatWaitForALaterTime(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-retry-delays": "1d"}})
	var at time.Time
	for range 2 {
		at = nextMillisecond(c.F)
		c.Send("q", "retrying")
		c.SettleNext("q", queue.Rejected)
		c.Post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": int64(86_400_000)}}, "scheduled")
	}
	waiting := func(c *coretest.Client) (states []broker.WaitState) {
		all, err := c.ListWaiting(t.Context(), "q", broker.WaitingQuery{States: broker.Scheduled | broker.Retrying}, 10)
		coretest.Want(t, "list", err, nil)
		for _, m := range all {
			states = append(states, m.State)
		}
		return states
	}
	coretest.Want(t, "kept by a rewind", c.MustSeek("q", at).Removed, past.Leaving{Waiting: 2})
	coretest.Want(t, "kept by a seek to now", c.MustSeek("q", nextMillisecond(c.F)).Removed, past.Leaving{Waiting: 4})
	coretest.Want(t, "removed by a seek past their times", c.MustSeek("q", coretest.FarAhead).Removed.Count, 4)
	c.UndoLast("q", past.Seek)
	c.F.Crash(coretest.LoseIndex)
	c = c.F.Client()
	coretest.Want(t, "after the undo", waiting(c), []broker.WaitState{broker.Scheduled, broker.Scheduled})
	coretest.Want(t, "ready", c.Drain("q"), "retrying+ retrying+")
}

// dueIn returns the properties of a scheduled message.
func dueIn(delay time.Duration) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": delay.Milliseconds()}}
}

func cancelWaiting(c *coretest.Client, name string) {
	c.F.Helper()
	_, err := c.DropWaiting(c.F.Context(), name, broker.WaitingQuery{States: broker.Scheduled | broker.Retrying | broker.Parked})
	coretest.Want(c.F, "cancel", err, nil)
}

func TestSeekAndBackfillCountAScheduledMessageFromItsDueTime(t *testing.T) {
	c := coretest.WithHistory(t)
	c.DurableBound("amq.fanout", "q", "")
	c.Post("", "q", dueIn(time.Hour), "cancelled before")
	cancelWaiting(c, "q")
	c.Post("amq.fanout", "", coretest.Persistent, "old")
	at := time.UnixMilli(c.F.Broker.Now()).Add(time.Second).Truncate(time.Second)
	c.Post("amq.fanout", "", dueIn(time.Second), "due")
	c.F.Eventually("the due time", func() bool { return c.Ready("q") == 2 })
	eat(c, "q", 2)

	coretest.Want(t, "seek", coretest.EffectsOf(c.MustSeek("q", at)), "+1 -0, 0 unacked, 0 repeats, 0 expired")
	coretest.Want(t, "second seek", c.MustSeek("q", at).Record, 0)
	coretest.Want(t, "after the seek", c.InOrder("q"), "due")
	coretest.Want(t, "backfill", c.BindQueue("amq.fanout", c.Durable("new"), "", amqp.Table{"x-backfill-from": amqp.Timestamp(at.Unix())}), nil)
	coretest.Want(t, "backfilled", c.InOrder("new"), "due")
}

func TestSeekRefusesAStream(t *testing.T) {
	c := coretest.WithHistory(t)
	c.Queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
	_, err := c.Seek("s", coretest.LongAgo, true)
	coretest.WantError(t, err, refusal.Precondition, "cannot seek stream 's' in vhost '/': each of its consumers has its own position; "+
		"consume with x-stream-offset set to a timestamp or an age instead")
}

func TestSeekSaysHowFarTheHistoryReaches(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.Client()
	c.Send(c.Durable("q"), "gone")
	eat(c, "q", 1)
	f.OutliveHistory()
	nextMillisecond(f)
	c.Send("q", "kept")
	eat(c, "q", 1)
	_, err := c.Seek("q", coretest.LongAgo, false)
	found := regexp.MustCompile(`to 1970-01-01T00:00:00.000Z: the history reaches back only to (\S+);`).FindStringSubmatch(fmt.Sprint(err))
	if found == nil {
		t.Fatalf("seek before the history: %v", err)
	}
	earliest, err := time.Parse(time.RFC3339, found[1])
	coretest.Want(t, "earliest time", err, nil)
	c.MustSeek("q", earliest)
	coretest.Want(t, "messages", c.InOrder("q"), "kept")
}

func TestSeekGoesForwardsInABacklogOlderThanTheHistory(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.Client()
	c.Send(c.Durable("q"), "a", "b", "c")
	at := nextMillisecond(f)
	c.Send("q", "d")
	eat(c, "q", 1)
	f.OutliveHistory()
	coretest.Want(t, "seek", coretest.EffectsOf(c.MustSeek("q", at)), "+0 -2, 0 unacked, 0 repeats, 0 expired")
	f.Traffic(70)
	f.Pass()
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "ready after a compaction", c.Ready("q"), 1)
	coretest.Want(t, "partial undo", c.UndoLast("q", "").Partial, false)
	f.OutliveHistory()
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "messages", f.Client().InOrder("q"), "b c d")
}

// Whenever a seek happens, the consumer gets every message once more, in order and without a gap.
func TestSeekAmongPublishersAndConsumers(t *testing.T) {
	const messages, seeks = 500, 10
	c := coretest.WithHistory(t)
	publisher, consumer := c.F.Client(), c.F.Client()
	consumer.MustConsume(c.Durable("q"), queue.Consumer{NoAck: true})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for i := range messages {
			publisher.Send("q", strconv.Itoa(i))
		}
	})
	restored := 0
	for range seeks {
		s, err := c.Seek("q", coretest.LongAgo, false)
		coretest.Want(t, "seek", err, nil)
		restored += s.Count
	}
	publishing.Wait()
	next := 0
	for word := range strings.FieldsSeq(consumer.Received(messages + restored)) {
		n, _ := strconv.Atoi(strings.TrimSuffix(word, "+"))
		if n != next && n != 0 {
			t.Fatalf("message %d follows %d", n, next-1)
		}
		next = n + 1
	}
	coretest.Want(t, "end of the last round", next, messages)
	c.F.Crash(coretest.LoseIndex)
	coretest.Want(t, "ready after a crash", c.F.Client().Ready("q"), 0)
}

// BenchmarkSeek moves a queue forwards and back over 500,000 messages that alternate with those of another queue.
func BenchmarkSeek(b *testing.B) {
	messages := 500_000
	if testing.Short() {
		messages = 1000
	}
	c := coretest.OpenWith(b, broker.Config{SegmentSize: 8 << 20, RetainBytes: 1 << 30}).Client()
	names := []string{c.Durable("q"), c.Durable("other")}
	for i := range 2 * messages {
		c.Stage(c.Ch, "", names[i%2], coretest.Persistent, "m")
		if c.Full() {
			c.MustFlush()
		}
	}
	c.MustFlush()
	for b.Loop() {
		for _, to := range []time.Time{coretest.FarAhead, coretest.LongAgo} {
			s, err := c.Seek("q", to, false)
			coretest.Want(b, "moved", fmt.Sprint(s.Count+s.Removed.Count, err), fmt.Sprint(messages, nil))
		}
	}
}
