package partstest_test

import (
	"math"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// europe passes the filters and selectors of these tests.
var europe = amqp.Table{"x-stream-filter-value": "eu", "region": "eu"}

// reader is a way to receive messages for which a goroutine of the broker reads their records.
type reader struct {
	declare func(c *coretest.Client, name string)
	start   func(c *coretest.Client, name string) // does not wait for the messages
	// scansAll is set if it reads the other queues' records too.
	scansAll bool
}

func classic(c *coretest.Client, name string) { c.Durable(name) }
func stream(c *coretest.Client, name string)  { c.Stream(name, nil) }

func consuming(arguments amqp.Table) func(*coretest.Client, string) {
	return func(c *coretest.Client, name string) {
		c.MustConsume(name, queue.Consumer{Tag: name, Limit: 1000, Arguments: arguments})
	}
}

// deadLettering declares a queue whose dead letters go to a queue that letters names.
func deadLettering(c *coretest.Client, name string) {
	c.DeadLettering(name, "", amqp.Table{"x-dead-letter-routing-key": c.Durable(letters(name)), "x-dead-letter-on-delete": true})
}

func letters(name string) string { return "letters of " + name }

var readers = map[string]reader{
	"stream filter":   {declare: stream, start: consuming(amqp.Table{"x-stream-offset": "first", "x-stream-filter": "eu"})},
	"stream selector": {declare: stream, start: consuming(amqp.Table{"x-stream-offset": "first", "x-selector": "region = 'eu'"})},
	"queue selector":  {declare: classic, start: consuming(coretest.Selects("region = 'eu'"))},
	"browser":         {declare: classic, start: consuming(amqp.Table{"x-browse": true})},
	"replay":          {declare: classic, start: consuming(amqp.Table{"x-replay-from": "first"}), scansAll: true},
	"groups": {declare: classic, start: func(c *coretest.Client, name string) {
		c.F.Policy("^"+name+"$", amqp.Table{"message-groups": true}) // the index has no keys of earlier messages
		consuming(nil)(c, name)
	}},
	"byte credit": {declare: classic, start: func(c *coretest.Client, name string) {
		consumer := queue.Consumer{Tag: name}
		consumer.UseSentCredit(func(r segment.Record) uint32 { return uint32(len(r)) })
		c.ChangeCredit(c.MustConsume(name, consumer), false, func(credit *queue.Credit) { credit.Messages, credit.Bytes = 1000, math.MaxInt32 })
	}},
	"dead letters": {declare: deadLettering, start: func(c *coretest.Client, name string) {
		consuming(nil)(c, letters(name))
		c.F.Policy("^"+name+"$", amqp.Table{"max-length": int64(0)})
	}},
	"deletion": {declare: deadLettering, start: func(c *coretest.Client, name string) {
		consuming(nil)(c, letters(name))
		deleting, done := c.F.Client(), make(chan struct{})
		go func() {
			defer close(done)
			if _, err := deleting.DeleteQueue(name, false, false); err != nil {
				c.F.Error(err)
			}
		}()
		c.F.Cleanup(func() { <-done })
	}},
}

func TestAReaderOnTheDiskDelaysNoOtherAndReadsInBatches(t *testing.T) {
	t.Parallel()
	for kind, old := range readers {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f, disk := coretest.OpenCold(t)
			c := f.Client()
			old.declare(c, "old")
			disk.Scatter("", "old", europe)
			disk.Evict()

			c = f.Client()
			resume := disk.Stall(func() { old.start(c, "old") })
			defer resume()
			for name, live := range readers {
				other := f.Client()
				live.declare(other, name)
				other.SendWith(name, name, europe)
				live.start(other, name)
				coretest.Want(t, "delivered beside the stalled reader", other.Received(1), name)
			}
			resume()
			c.Sink.Await(t, "the old messages", func() bool { return len(c.Sink.Mu.Deliveries) == coretest.Scattered })
			if old.scansAll {
				disk.WantWaits(coretest.Scattered)
			} else {
				disk.WantBatches()
			}
			coretest.Want(t, "old messages", c.Received(coretest.Scattered), coretest.ScatteredBodies())
		})
	}
}

func TestDelayedMessagesOnTheDiskAreReleasedOnceAndInOrder(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenCold(t)
	c := f.Client()
	c.DelayedExchange("old", "direct", "from old", "key")
	c.DelayedExchange("new", "direct", "from new", "key")
	disk.Scatter("old", "key", amqp.Table{"x-delay": int32(coretest.AnHour)})
	disk.Evict()

	c = f.Client()
	resume := disk.Stall(func() { disk.Slept.Store(int64(time.Hour)) })
	defer resume()
	c.SendNow("new", "key", coretest.Delay(1, nil), "live")
	c.AwaitReady("from new", 1)
	resume()
	c.AwaitReady("from old", coretest.Scattered)
	disk.WantBatches()
	coretest.Want(t, "released", c.InOrder("from old"), coretest.ScatteredBodies())
}
