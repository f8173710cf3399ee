package broker_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// twoTinyMessages limits a stream to one segment of two messages, each of about 90 bytes with its overhead.
var twoTinyMessages = amqp.Table{"x-max-length-bytes": int64(200), "x-stream-max-segment-size-bytes": int64(150)}

func TestRetentionDoesNotWaitForTheStreamReader(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c, busy, done := f.Client(), make(chan struct{}), make(chan struct{})
	defer close(done)
	f.Succeeds(f.Host().OccupyStreamReader(c.Durable("q"), c.Ch.Session, sync.OnceFunc(func() {
		close(busy)
		<-done
	})))
	<-busy
	c.Stream("s", twoTinyMessages)
	c.SendConfirmed("s", "a", "b", "c", "d")
	f.Eventually("retention", func() bool { return c.Ready("s") == 2 })
}

// sendHeaders publishes messages that have 1,000 bytes of headers and a body of one byte.
func sendHeaders(c *coretest.Client, stream string, n int) {
	for range n {
		c.SendWith(stream, "m", amqp.Table{"note": strings.Repeat("x", 1000)})
	}
}

var tenKilobytes = amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": int64(10_000), "x-stream-max-segment-size-bytes": int64(2000)}

func TestStreamLimitCountsHeaders(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		f.Client().DurableWith("s", tenKilobytes)
		for range 2 {
			c := f.Client()
			sendHeaders(c, "s", 50)
			c.SendConfirmed("s", "last")
			f.Eventually("retention", func() bool { return c.Ready("s") <= 12 })
			end(f)
		}
		if n := f.Client().Ready("s"); n < 7 {
			t.Errorf("only %d messages are left", n)
		}
	})
}

// declareOldStream declares a stream as a version does that counts only bodies.
func declareOldStream(f *coretest.Fixture, name string) {
	h, d := f.Host(), queue.Declaration{Name: name, Durable: true, Stream: true, Arguments: tenKilobytes}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	f.Succeeds(coretest.ErrorOf(h.Commit(f.Broker.Internals().Term, nil, &state.Change{Op: schema.DeclareQueue, Queue: d})))
}

func awaitConversion(f *coretest.Fixture, name string) {
	f.Eventually("the conversion", func() bool { return f.Host().QueueNamed(name).AsStream().State().HeadersAfter != 0 })
}

func TestUpgradeRemovesNothingFromAStream(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		declareOldStream(f, "s")
		sendHeaders(f.Client(), "s", 50)
		f.Client().SendConfirmed("s", "last")
		for range 2 { // the second start finds the stream converted
			end(f)
			awaitConversion(f, "s")
			f.Client().SendConfirmed("s", "new")
		}
		c := f.Client()
		coretest.Want(t, "messages", c.Ready("s"), 53)
		sendHeaders(c, "s", 50)
		f.Eventually("retention", func() bool { return c.Ready("s") <= 12 })
	})
}
