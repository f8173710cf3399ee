package broker_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestUnreadableMessageDoesNotAgeItsStreamSegment(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(*coretest.Fixture) (mend func()){
		"damaged":    func(f *coretest.Fixture) func() { flipBitIn(f, "second"); return func() { flipBitIn(f, "recond") } },
		"unreadable": cutLog,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			c := f.Client()
			c.Stream("s", amqp.Table{"x-max-age": "1D", "x-stream-max-segment-size-bytes": int64(10)})
			c.SendConfirmed("s", "first", "second", "third")
			f.FlushJournal()
			second := f.Broker.VHost("/").OldestSegment("s")
			mend := harm(f)
			at := f.Broker.AgesAt(&second)
			mend()
			if left := time.Duration(at-f.Broker.Now()) * time.Millisecond; left < aDay-time.Hour || left > aDay+time.Hour {
				t.Errorf("the segment goes in %v", left)
			}
		})
	}
}

func TestStreamConsumerDoesNotSkipAFileThatCannotBeSearched(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", nil)
	c.SendConfirmed("s", "a")
	f.Restart()
	c = f.Client()
	f.FlushJournal()
	mend := cutLog(f)
	err := c.Consume("s", &queue.Consumer{Tag: "c", Session: c.Ch.Session, Limit: 1, Arguments: amqp.Table{"x-stream-offset": "1h"}}, func() {})
	mend()
	if !errors.Is(err, wal.ErrUnreadable) {
		t.Errorf("consume: %v", err)
	}
	coretest.Want(t, "once the disk works", offsets(f.ReadStream("s", "c", "1h"), 1), "0=a")
}

func TestUnreadableMessageDoesNotKeepTheDeadlineOfAnOldTTL(t *testing.T) {
	t.Parallel()
	var machine coretest.Clocks
	f := coretest.OpenOn(t, &machine, 0)
	setTTL := func(ttl time.Duration) {
		coretest.Want(t, "policy", f.Broker.VHost("/").SetPolicy(policy.Policy{Name: "ttl", Pattern: "q", Definition: amqp.Table{"message-ttl": ttl.Milliseconds()}}), nil)
	}
	setTTL(time.Hour)
	c := f.Client()
	c.SendNow("", c.Durable("q"), coretest.Persistent, "a")
	f.Restart()
	path := f.Broker.Log().Segments()[0].Path
	whole, err := os.ReadFile(path)
	coretest.Want(t, "cut", errors.Join(err, os.Truncate(path, 0)), nil)
	setTTL(aDay)
	f.Eventually("new deadlines", func() bool { return !f.Broker.VHost("/").QueueNamed("q").Untimed() })
	coretest.Want(t, "mend", os.WriteFile(path, whole, 0o640), nil)
	before := f.Broker.Now()
	machine.Slept.Store(int64(2 * time.Hour))
	f.Eventually("two hours pass", func() bool { return f.Broker.Now()-before > time.Hour.Milliseconds() })
	coretest.Want(t, "left", f.Client().Drain("q"), "a")
}

func TestUnreadableClientStateIsNotGivenUp(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := holdState(f)
	if _, err := c.Ch.Publish(keptMessage("amq.topic", "key", "kept", "body")); err != nil {
		t.Fatal(err)
	}
	c.MustFlush()
	awaitConfirm(c, 1)
	f.FlushJournal()
	mend := cutLog(f)
	err := f.Broker.VHost("/").RecoverClientStateAgain()
	mend()
	if !errors.Is(err, wal.ErrUnreadable) {
		t.Errorf("recovery: %v", err)
	}
	f.Restart()
	coretest.Want(t, "state", clientState(f), "kept=body")
}
