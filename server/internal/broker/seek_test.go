package broker_test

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
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

var longAgo, farAhead = time.UnixMilli(0), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// nextMillisecond returns a time after all records so far, and not after any later one.
func (f *fixture) nextMillisecond() time.Time {
	next := f.broker.Now() + 1
	for f.broker.Now() < next {
		runtime.Gosched()
	}
	return time.UnixMilli(next)
}

func (c *client) seek(name string, to time.Time) topology.Sought {
	c.f.Helper()
	planned, err := c.Seek(name, to, true)
	want(c.f, "dry run", err, nil)
	s, err := c.Seek(name, to, false)
	if err != nil {
		c.f.Fatalf("seek in %s: %v", name, err)
	}
	want(c.f, "dry run", effectsOf(planned), effectsOf(s))
	return s
}

func effectsOf(s topology.Sought) string {
	return fmt.Sprintf("+%d -%d, %d unacked, %d repeats, %d expired", s.Count, s.Removed.Count, s.Removed.Unacked, s.Repeats, s.Expired)
}

// eat gets and acks the next n messages.
func (c *client) eat(name string, n int) string {
	c.f.Helper()
	for range n {
		_, err := c.Take(name, c.ch, true)
		want(c.f, "get", err, nil)
	}
	return c.received(n)
}

// inOrder drains a queue, and ignores the redelivered flags.
func (c *client) inOrder(name string) string { return strings.ReplaceAll(c.drain(name), "+", "") }

// Priorities let a consumer take a newer message and leave an older one, so that one seek has work in both directions.
func TestSeekAndItsUndoSurviveRestarts(t *testing.T) {
	t.Parallel()
	for kind, arguments := range map[string]amqp.Table{"classic": {"x-max-priority": int32(9)}, "quorum": {"x-queue-type": "quorum"}} {
		for name, reopen := range map[string]func(*fixture){
			"running": func(*fixture) {}, "restart": (*fixture).restart, "no index": func(f *fixture) { f.crash(loseIndex) },
		} {
			t.Run(kind+", "+name, func(t *testing.T) {
				c := withHistory(t)
				f, urgent := c.f, persistent
				urgent.Priority = 9
				c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
				c.send("q", "old1")
				c.send(c.durable("other"), "other")
				c.send("q", "old2")
				at := f.nextMillisecond()
				c.post("", "q", urgent, "urgent")
				c.send("q", "new")
				want(t, "consumed", c.eat("q", 1), "urgent")

				want(t, "seek", effectsOf(c.seek("q", at)), "+1 -2, 0 unacked, 0 repeats, 0 expired")
				want(t, "record of a second seek", c.seek("q", at).Record, 0)
				reopen(f)
				c = f.client()
				want(t, "after the seek", c.inOrder("q"), "urgent new")
				c.close()

				u := f.client().undoLast("q", "")
				want(t, "undo", fmt.Sprint(u.Kind, u.Count, u.Removed.Count), fmt.Sprint(past.Seek, 2, 1))
				reopen(f)
				want(t, "after the undo", f.client().inOrder("q"), "old1 old2 new")
				want(t, "other queue", f.client().inOrder("other"), "other")
			})
		}
	}
}

func TestSeekLeavesUnackedMessagesWithTheirConsumers(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "old unacked")
	at := c.f.nextMillisecond()
	c.send("q", "new unacked", "acked")
	c.drain("q")
	c.ack(3, false)
	want(t, "seek", effectsOf(c.seek("q", at)), "+1 -0, 1 unacked, 0 repeats, 0 expired")
	want(t, "ready", c.drain("q"), "acked+")
	u := c.undoLast("q", past.Seek)
	want(t, "removed and unacked in the undo", []int{u.Removed.Count, u.Removed.Unacked}, []int{0, 1})
	c.f.crash(loseIndex)
	want(t, "after a crash", c.f.client().inOrder("q"), "old unacked new unacked acked")
}

func TestSeekRestoresARetriedMessageOnce(t *testing.T) {
	c := withHistory(t)
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: deadLetters})
	c.bind("amq.fanout", "q", "")
	c.send("q", "m")
	c.drain("q")
	c.ch.Settle(0, 1, false, queue.Rejected)
	c.flush()
	c.f.eventually("the dead letter", func() bool { return c.ready("q") == 1 })
	want(t, "while the queue has the copy", effectsOf(c.seek("q", longAgo)), "+0 -0, 0 unacked, 1 repeats, 0 expired")
	c.eat("q", 1)
	want(t, "afterwards", effectsOf(c.seek("q", longAgo)), "+1 -0, 0 unacked, 1 repeats, 0 expired")
}

func TestSeekCountsRestoredMessagesByTheirPublishTime(t *testing.T) {
	c := withHistory(t)
	c.post("amq.fanout", "", persistent, "old")
	at := c.f.nextMillisecond()
	c.post("amq.fanout", "", amqp.Properties{}, "transient")
	c.post("amq.direct", "", persistent, "never received")
	c.backfill("amq.fanout", "q", "")
	c.send("q", "routed")
	c.eat("q", 3)
	c.discardQueue("q")
	c.undoLast("q", past.Deletion)
	c.seek("q", at)
	want(t, "after an undone deletion", c.inOrder("q"), "transient routed")
	c.discardQueue("q")
	want(t, "in a new queue of that name", c.seek(c.durable("q"), longAgo).Count, 0)
}

func TestUndoingSeeksInReverseOrderRestoresTheQueue(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "a", "b")
	c.eat("q", 1)
	c.purge("q")
	records := []segment.LSN{c.seek("q", longAgo).Record, c.seek("q", farAhead).Record, c.seek("q", longAgo).Record}
	for i, record := range slices.Backward(records) {
		_, err := c.Undo(past.Query{Record: record}, false)
		want(t, "undo", fmt.Sprint(c.ready("q"), err), fmt.Sprint(i%2*2, nil))
	}
	_, err := c.Undo(past.Query{Record: records[2]}, false)
	want(t, "second undo is refused", err != nil && strings.Contains(err.Error(), "already undone"), true)
	c.undoLast("q", past.Purge)
	want(t, "messages", c.inOrder("q"), "b")
}

func TestUndoOfASeekFlagsOnlyDeliveredMessages(t *testing.T) {
	c := withHistory(t)
	c.send(c.durable("q"), "seen")
	c.settleNext("q", queue.Returned)
	c.send("q", "unseen")
	c.seek("q", farAhead)
	c.undoLast("q", "")
	want(t, "messages", c.drain("q"), "seen+ unseen")
}

func TestSeekSkipsExpiredMessages(t *testing.T) {
	c := withHistory(t)
	c.durable("q")
	for _, ttl := range []string{"60000", "7200000"} {
		m := publication("", "q", amqp.Properties{Expiration: ttl}, ttl)
		m.Time -= time.Hour.Milliseconds()
		_, err := c.ch.Publish(m)
		want(t, "publish", err, nil)
	}
	c.flush()
	want(t, "consumed", c.eat("q", 1), "7200000")
	want(t, "seek", effectsOf(c.seek("q", longAgo)), "+1 -0, 0 unacked, 0 repeats, 1 expired")
}

func TestSeekMustFitTheLengthLimits(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"x-max-length", "x-max-length-bytes"} {
		t.Run(limit, func(t *testing.T) {
			c := withHistory(t)
			c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{limit: int32(2), "x-max-priority": int32(1)}})
			c.send("q", "a")
			at := c.f.nextMillisecond()
			for _, body := range []string{"b", "c"} {
				c.post("", "q", amqp.Properties{Priority: 1}, body)
				want(t, "consumed", c.eat("q", 1), body)
			}
			_, err := c.Seek("q", longAgo, false)
			wantError(t, err, refusal.Precondition, "queue 'q' in vhost '/' has no room for 2 more messages (2 bytes); raise its length limits or choose a later time")
			c.seek("q", at)
			want(t, "in place of the older message", c.inOrder("q"), "b c")
		})
	}
}

func TestSeekKeepsMessagesThatWaitForALaterTime(t *testing.T) {
	c := withHistory(t)
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-retry-delays": "1d"}})
	var at time.Time
	for range 2 {
		at = c.f.nextMillisecond()
		c.send("q", "retrying")
		c.settleNext("q", queue.Rejected)
		c.post("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": int64(86_400_000)}}, "scheduled")
	}
	waiting := func(c *client) (states []broker.WaitState) {
		all, err := c.ListWaiting(t.Context(), "q", broker.WaitingQuery{States: broker.Scheduled | broker.Retrying}, 10)
		want(t, "list", err, nil)
		for _, m := range all {
			states = append(states, m.State)
		}
		return states
	}
	want(t, "kept by a rewind", c.seek("q", at).Removed, past.Leaving{Waiting: 2})
	want(t, "kept by a seek to now", c.seek("q", c.f.nextMillisecond()).Removed, past.Leaving{Waiting: 4})
	want(t, "removed by a seek past their times", c.seek("q", farAhead).Removed.Count, 4)
	c.undoLast("q", past.Seek)
	c.f.crash(loseIndex)
	c = c.f.client()
	want(t, "after the undo", waiting(c), []broker.WaitState{broker.Scheduled, broker.Scheduled})
	want(t, "ready", c.drain("q"), "retrying+ retrying+")
}

// dueIn returns the properties of a scheduled message.
func dueIn(delay time.Duration) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": delay.Milliseconds()}}
}

func (c *client) cancelWaiting(name string) {
	c.f.Helper()
	_, err := c.DropWaiting(c.f.Context(), name, broker.WaitingQuery{States: broker.Scheduled | broker.Retrying | broker.Parked})
	want(c.f, "cancel", err, nil)
}

func TestSeekAndBackfillCountAScheduledMessageFromItsDueTime(t *testing.T) {
	c := withHistory(t)
	c.durableBound("amq.fanout", "q", "")
	c.post("", "q", dueIn(time.Hour), "cancelled before")
	c.cancelWaiting("q")
	c.post("amq.fanout", "", persistent, "old")
	at := time.UnixMilli(c.f.broker.Now()).Add(time.Second).Truncate(time.Second)
	c.post("amq.fanout", "", dueIn(time.Second), "due")
	c.f.eventually("the due time", func() bool { return c.ready("q") == 2 })
	c.eat("q", 2)

	want(t, "seek", effectsOf(c.seek("q", at)), "+1 -0, 0 unacked, 0 repeats, 0 expired")
	want(t, "second seek", c.seek("q", at).Record, 0)
	want(t, "after the seek", c.inOrder("q"), "due")
	want(t, "backfill", c.BindQueue("amq.fanout", c.durable("new"), "", amqp.Table{"x-backfill-from": amqp.Timestamp(at.Unix())}), nil)
	want(t, "backfilled", c.inOrder("new"), "due")
}

func TestSeekRefusesAStream(t *testing.T) {
	c := withHistory(t)
	c.queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
	_, err := c.Seek("s", longAgo, true)
	wantError(t, err, refusal.Precondition, "cannot seek stream 's' in vhost '/': each of its consumers has its own position; "+
		"consume with x-stream-offset set to a timestamp or an age instead")
}

func TestSeekSaysHowFarTheHistoryReaches(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.client()
	c.send(c.durable("q"), "gone")
	c.eat("q", 1)
	f.outliveHistory()
	f.nextMillisecond()
	c.send("q", "kept")
	c.eat("q", 1)
	_, err := c.Seek("q", longAgo, false)
	found := regexp.MustCompile(`to 1970-01-01T00:00:00.000Z: the history reaches back only to (\S+);`).FindStringSubmatch(fmt.Sprint(err))
	if found == nil {
		t.Fatalf("seek before the history: %v", err)
	}
	earliest, err := time.Parse(time.RFC3339, found[1])
	want(t, "earliest time", err, nil)
	c.seek("q", earliest)
	want(t, "messages", c.inOrder("q"), "kept")
}

func TestSeekGoesForwardsInABacklogOlderThanTheHistory(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.client()
	c.send(c.durable("q"), "a", "b", "c")
	at := f.nextMillisecond()
	c.send("q", "d")
	c.eat("q", 1)
	f.outliveHistory()
	want(t, "seek", effectsOf(c.seek("q", at)), "+0 -2, 0 unacked, 0 repeats, 0 expired")
	f.traffic(70)
	f.pass()
	f.crash(loseIndex)
	c = f.client()
	want(t, "ready after a compaction", c.ready("q"), 1)
	want(t, "partial undo", c.undoLast("q", "").Partial, false)
	f.outliveHistory()
	f.crash(loseIndex)
	want(t, "messages", f.client().inOrder("q"), "b c d")
}

// Whenever a seek happens, the consumer gets every message once more, in order and without a gap.
func TestSeekAmongPublishersAndConsumers(t *testing.T) {
	const messages, seeks = 500, 10
	c := withHistory(t)
	publisher, consumer := c.f.client(), c.f.client()
	consumer.consume(c.durable("q"), queue.Consumer{NoAck: true})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for i := range messages {
			publisher.send("q", strconv.Itoa(i))
		}
	})
	restored := 0
	for range seeks {
		s, err := c.Seek("q", longAgo, false)
		want(t, "seek", err, nil)
		restored += s.Count
	}
	publishing.Wait()
	next := 0
	for word := range strings.FieldsSeq(consumer.received(messages + restored)) {
		n, _ := strconv.Atoi(strings.TrimSuffix(word, "+"))
		if n != next && n != 0 {
			t.Fatalf("message %d follows %d", n, next-1)
		}
		next = n + 1
	}
	want(t, "end of the last round", next, messages)
	c.f.crash(loseIndex)
	want(t, "ready after a crash", c.f.client().ready("q"), 0)
}

// BenchmarkSeek moves a queue forwards and back over 500,000 messages that alternate with those of another queue.
func BenchmarkSeek(b *testing.B) {
	messages := 500_000
	if testing.Short() {
		messages = 1000
	}
	c := openWith(b, broker.Config{SegmentSize: 8 << 20, RetainBytes: 1 << 30}).client()
	names := []string{c.durable("q"), c.durable("other")}
	for i := range 2 * messages {
		if c.stage(c.ch, "", names[i%2], persistent, "m"); c.Full() {
			c.flush()
		}
	}
	c.flush()
	for b.Loop() {
		for _, to := range []time.Time{farAhead, longAgo} {
			s, err := c.Seek("q", to, false)
			want(b, "moved", fmt.Sprint(s.Count+s.Removed.Count, err), fmt.Sprint(messages, nil))
		}
	}
}
