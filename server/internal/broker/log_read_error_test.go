package broker_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

func TestUnreadableMessageDoesNotAgeItsStreamSegment(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*fixture) (mend func()){
		"damaged":    func(f *fixture) func() { f.flipBitIn("second"); return func() { f.flipBitIn("recond") } },
		"unreadable": (*fixture).cutLog,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			c := f.client()
			c.stream("s", amqp.Table{"x-max-age": "1D", "x-stream-max-segment-size-bytes": int64(10)})
			c.sendConfirmed("s", "first", "second", "third")
			f.broker.FlushJournal()
			second := f.broker.VHost("/").OldestSegment("s")
			mend := harm(f)
			at := f.broker.AgesAt(&second)
			mend()
			if left := time.Duration(at-f.broker.Now()) * time.Millisecond; left < aDay-time.Hour || left > aDay+time.Hour {
				t.Errorf("the segment goes in %v", left)
			}
		})
	}
}

func TestStreamConsumerDoesNotSkipAFileThatCannotBeSearched(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", nil)
	c.sendConfirmed("s", "a")
	f.restart()
	c = f.client()
	f.broker.FlushJournal()
	mend := f.cutLog()
	err := c.Consume("s", &queue.Consumer{Tag: "c", Session: c.ch.Session, Limit: 1, Arguments: amqp.Table{"x-stream-offset": "1h"}}, func() {})
	mend()
	if !errors.Is(err, wal.ErrUnreadable) {
		t.Errorf("consume: %v", err)
	}
	want(t, "once the disk works", f.readStream("s", "c", "1h").offsets(1), "0=a")
}

func TestUnreadableMessageDoesNotKeepTheDeadlineOfAnOldTTL(t *testing.T) {
	t.Parallel()
	var machine clocks
	f := openOn(t, &machine, 0)
	setTTL := func(ttl time.Duration) {
		want(t, "policy", f.broker.VHost("/").SetPolicy(policy.Policy{Name: "ttl", Pattern: "q", Definition: amqp.Table{"message-ttl": ttl.Milliseconds()}}), nil)
	}
	setTTL(time.Hour)
	c := f.client()
	c.sendNow("", c.durable("q"), persistent, "a")
	f.restart()
	path := f.broker.LogFiles()[0].Path
	whole, err := os.ReadFile(path)
	want(t, "cut", errors.Join(err, os.Truncate(path, 0)), nil)
	setTTL(aDay)
	f.eventually("new deadlines", func() bool { return !f.broker.VHost("/").QueueNamed("q").Untimed() })
	want(t, "mend", os.WriteFile(path, whole, 0o640), nil)
	before := f.broker.Now()
	machine.slept.Store(int64(2 * time.Hour))
	f.eventually("two hours pass", func() bool { return f.broker.Now()-before > time.Hour.Milliseconds() })
	want(t, "left", f.client().drain("q"), "a")
}

func TestUnreadableClientStateIsNotGivenUp(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.holdState()
	if _, err := c.ch.Publish(keptMessage("amq.topic", "key", "kept", "body")); err != nil {
		t.Fatal(err)
	}
	c.flush()
	c.awaitConfirm(1)
	f.broker.FlushJournal()
	mend := f.cutLog()
	err := f.broker.VHost("/").RecoverClientStateAgain()
	mend()
	if !errors.Is(err, wal.ErrUnreadable) {
		t.Errorf("recovery: %v", err)
	}
	f.restart()
	want(t, "state", f.clientState(), "kept=body")
}
