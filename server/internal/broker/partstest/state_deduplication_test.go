package partstest_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

var (
	byIDs    = amqp.Table{"x-deduplicate-ids": "1h"}
	byQueued = amqp.Table{"x-message-deduplication": true}
)

// sendKeys publishes one batch with a message for each word, which is its key and its body.
func sendKeys(c *coretest.Client, exchange, routingKey, words string) {
	c.F.Helper()
	for key := range strings.FieldsSeq(words) {
		if !c.Stage(c.Ch, exchange, routingKey, coretest.Keyed(key), key) {
			c.F.Errorf("message %s is unroutable", key)
		}
	}
	c.MustFlush()
}

func sendSequences(c *coretest.Client, queueName, producer string, numbers ...int) {
	c.F.Helper()
	for _, n := range numbers {
		p := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": producer, "x-sequence": int64(n)}}
		c.Stage(c.Ch, "", queueName, p, fmt.Sprint(producer, n))
	}
	c.MustFlush()
}

// keyRecords counts the records that the hidden queue keeps.
func keyRecords(f *coretest.Fixture) (n int) {
	for q := range f.Host().QueuesInTurn {
		if q.Rules().Holds == queue.ForKeys {
			n += q.Ready()
		}
	}
	return n
}

func duplicatesOf(f *coretest.Fixture, name string) uint64 {
	q := f.Host().QueueNamed(name)
	f.Host().LockQueues()
	defer f.Host().UnlockQuiet()
	return q.Stats().Deduplicated()
}

func oldestOf(f *coretest.Fixture, name string) segment.LSN {
	q := f.Host().QueueNamed(name)
	f.Host().LockQueues()
	defer f.Host().UnlockQuiet()
	return q.Oldest()
}

func TestWindowsOutlastTheirMessagesAndTheBroker(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		f.UseHeaders()
		c.Deduplicating("ids", byIDs)
		c.Deduplicating("stream", amqp.Table{"x-queue-type": "stream", "x-deduplicate-ids": "1h"})
		c.Deduplicating("cache", coretest.ByCache(2))
		c.Deduplicating("queued", byQueued)
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "x-message-deduplication", Durable: true, Arguments: amqp.Table{"x-cache-size": "9"}})
		c.DurableBound("x", "behind", "")
		c.Durable("plain")
		for _, name := range []string{"ids", "stream", "cache", "queued"} {
			sendKeys(c, "", name, "a b a")
			sendKeys(c, "", name, "b c")
		}
		sendKeys(c, "x", "any", "a b a")
		sendSequences(c, "plain", "p", 1, 2, 2, 4)
		c.Post("", "ids", amqp.Properties{MessageID: "transient"}, "transient")
		coretest.Want(f, "by id", c.Empty("ids"), "a b c transient")
		coretest.Want(f, "by cache", c.Empty("cache"), "a b c")
		coretest.Want(f, "by exchange", c.Empty("behind"), "a b")
		coretest.Want(f, "by sequence", c.Empty("plain"), "p1 p2 p4")
		coretest.Want(f, "duplicates", duplicatesOf(f, "ids"), 2)
		coretest.Want(f, "queued", c.Drain("queued"), "a b c")
		c.Ch.Settle(0, 13, false, queue.Acked) // a
		c.MustFlush()
		f.Traffic(400)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		for _, name := range []string{"ids", "stream", "cache", "queued"} {
			sendKeys(c, "", name, "c b a d")
		}
		sendKeys(c, "", "ids", "transient")
		sendKeys(c, "x", "other", "b c")
		sendSequences(c, "plain", "p", 1, 2, 3, 4, 5)
		sendSequences(c, "plain", "q", 1)
		coretest.Want(f, "by id", c.Empty("ids"), "d transient")
		coretest.Want(f, "in the stream", c.Ready("stream"), 4)
		coretest.Want(f, "by cache", c.Empty("cache"), "a d")
		coretest.Want(f, "queued", c.Empty("queued"), "b c a d")
		coretest.Want(f, "by exchange", c.Empty("behind"), "c")
		coretest.Want(f, "by sequence", c.Empty("plain"), "p3 p5 q1")
	})
}

func TestEachQueueAndExchangeDecidesForItself(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	c.DurableExchange("all", "fanout")
	c.Exchange(topology.ExchangeDeclaration{Name: "once", Type: "direct", Durable: true, Arguments: byQueued})
	c.Exchange(topology.ExchangeDeclaration{Name: "last", Type: "fanout", Durable: true, Arguments: coretest.ByCache(1)})
	f.Succeeds(c.BindExchange("all", "once", "", nil), c.BindExchange("all", "last", "", nil), c.BindExchange("once", "amq.fanout", "k", nil))
	c.Deduplicating("ids", byIDs)
	c.Bind("all", "ids", "")
	c.DurableBound("all", "plain", "")
	c.DurableBound("amq.fanout", "behind once", "")
	c.Bind("once", "plain", "k") // it has a way around the exchange too
	c.DurableBound("last", "behind last", "")
	sendKeys(c, "all", "k", "a a b a")
	for name, bodies := range map[string]string{"ids": "a b", "plain": "a a b a", "behind once": "a b", "behind last": "a b a"} {
		coretest.Want(t, name, c.Empty(name), bodies)
	}
	coretest.Want(t, "routed without a binding", c.Stage(c.Ch, "once", "nowhere", coretest.Keyed("c"), "c"), false)
	sendKeys(c, "once", "k", "a c")
	coretest.Want(t, "after an unroutable attempt", c.Empty("plain"), "c")
}

func TestBackfillDoesNotBringADuplicateBack(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	c.Deduplicating("q", byIDs)
	c.DurableBound("amq.fanout", "other", "")
	sendKeys(c, "", "q", "a")
	f.Succeeds(c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"})) // the next batch is routed again
	sendKeys(c, "amq.fanout", "", "a")
	coretest.Want(t, "stored", c.Empty("q"), "a")
}

func TestRacingConnectionsStoreOneCopy(t *testing.T) {
	t.Parallel()
	const n = 300
	f := coretest.Open(t).UseHeaders()
	f.Client().Deduplicating("q", byIDs)
	var racers sync.WaitGroup
	for range 4 {
		c := f.Client()
		racers.Go(func() {
			for i := range n {
				_, err := c.Ch.Publish(coretest.Publication("", "q", coretest.Keyed(fmt.Sprint(i)), "body"))
				if err = errors.Join(err, c.Flush()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	racers.Wait()
	coretest.Want(t, "messages", f.Client().Ready("q"), n)
	coretest.Want(t, "duplicates", duplicatesOf(f, "q"), 3*n)
}

func TestPersistentMessageIsNoDuplicateOfATransientOne(t *testing.T) {
	queues := map[string]amqp.Table{"ids": byIDs, "cache": coretest.ByCache(9), "queued": byQueued, "producer": nil}
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		f.UseHeaders()
		for name, arguments := range queues {
			c.Deduplicating(name, arguments)
			for _, key := range []string{"one batch", "several"} {
				p := coretest.Keyed(key)
				if arguments == nil {
					p.Headers = amqp.Table{"x-producer": key, "x-sequence": int64(1)}
				}
				for _, p.DeliveryMode = range []uint8{1, 1, amqp.Persistent, amqp.Persistent, 1} {
					c.Stage(c.Ch, "", name, p, fmt.Sprint(p.DeliveryMode))
					if key == "several" {
						c.MustFlush()
					}
				}
				c.MustFlush()
			}
			coretest.Want(f, "duplicates in "+name, duplicatesOf(f, name), 6)
		}
	}, func(f *coretest.Fixture, c *coretest.Client) {
		for name := range queues {
			coretest.Want(f, name, c.Empty(name), "2 2")
		}
	})
}

func TestDeliveryModeDoesNotMatterInAQueueThatIsNotDurable(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	for name, arguments := range map[string]amqp.Table{"ids": byIDs, "cache": coretest.ByCache(9), "queued": byQueued} {
		c.Queue(topology.QueueDeclaration{Name: name, Arguments: arguments})
		p := coretest.Keyed("key")
		for _, p.DeliveryMode = range []uint8{1, amqp.Persistent} {
			c.Post("", name, p, fmt.Sprint(p.DeliveryMode))
		}
		coretest.Want(t, name, c.Empty(name), "1")
	}
}

func TestDuplicateIsConfirmedOnceItsOriginalIsSafe(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	first, second := f.Client(), f.Client()
	first.Deduplicating("q", byIDs)
	sendKeys(first, "", "q", "a") // without confirms, so it causes no sync
	original := oldestOf(f, "q")
	coretest.SelectConfirms(t, second.Ch)
	second.Post("", "q", amqp.Properties{MessageID: "a"}, "transient")
	second.Sink.Await(t, "the confirm", func() bool { return second.Sink.ConfirmedLocked(1) == 1 })
	if synced := second.Sink.Confirms()[0].Synced; synced < original {
		t.Errorf("confirmed when the log was synced up to %d; the original is record %d", synced, original)
	}
}

func TestOnlyStoredMessagesEnterAWindow(t *testing.T) {
	t.Parallel()
	t.Run("nack", func(t *testing.T) {
		f := coretest.Open(t).UseHeaders()
		c := f.Client()
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, Arguments: byQueued})
		c.Deduplicating("small", amqp.Table{"x-deduplicate-ids": "1h", "x-max-length": int32(2), "x-overflow": "reject-publish"})
		c.Deduplicating("large", byIDs)
		c.Bind("x", "small", "")
		c.Bind("x", "large", "")
		coretest.SelectConfirms(t, c.Ch)
		sendKeys(c, "x", "", "a a b b c a")
		c.Sink.Await(t, "the confirms", func() bool { return c.Sink.ConfirmedLocked(1) == 6 })
		coretest.Want(t, "nacks", c.Sink.Mu.Refusals, []string{"1:5"})
		coretest.Want(t, "the full queue", c.Empty("small"), "a b")
		sendKeys(c, "x", "", "c")
		coretest.Want(t, "the retry", c.Empty("small"), "c")
		coretest.Want(t, "the other queue", c.Empty("large"), "a b c")
	})
	t.Run("rollback", func(t *testing.T) {
		f := coretest.Open(t).UseHeaders()
		c, other := f.Client(), f.Client()
		c.Deduplicating("q", amqp.Table{"x-deduplicate-ids": "1h", "x-max-length": int32(2), "x-overflow": "reject-publish"})
		c.Durable("in")
		c.Send("in", "input")
		f.Succeeds(c.Ch.SelectTx())
		sendKeys(c, "", "q", "a")
		c.Ch.Rollback()
		sendKeys(c, "", "q", "b a a")
		c.Drain("in")
		c.Ack(1, false)
		sendKeys(other, "", "q", "b")
		f.Succeeds(c.Ch.Commit())
		f.Crash()
		coretest.Want(t, "committed", f.Client().Empty("q"), "b a")
		coretest.Want(t, "acked", f.Client().Ready("in"), 0)
	})
	t.Run("full disk", func(t *testing.T) {
		f, disk := coretest.OpenFull(t)
		c := f.Client()
		c.Deduplicating("q", byIDs)
		c.Durable("filler")
		sendKeys(c, "", "q", "a")
		disk.Full.Store(true)
		c.Fill("filler")
		refuse := func(words string) {
			for key := range strings.FieldsSeq(words) {
				c.Stage(c.Ch, "", "q", coretest.Keyed(key), key)
			}
			if err := c.Flush(); !errors.Is(err, wal.ErrFull) {
				t.Fatalf("flush: %v", err)
			}
		}
		refuse("b")
		c.Drop()
		c.Stage(c.Ch, "", "filler", coretest.Persistent, coretest.Numbered(0))
		refuse("a c")
		refuse("c d")
		disk.Full.Store(false)
		f.Eventually("room", func() bool { return c.Flush() == nil })
		sendKeys(c, "", "q", "b c d")
		coretest.Want(t, "stored", c.Empty("q"), "a c d b")
	})
}

func TestBrokerNeverDropsItsOwnCopies(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	c.Deduplicating("q", amqp.Table{"x-deduplicate-ids": "1h", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
	c.Durable("aside")
	sendKeys(c, "", "q", "a")
	c.Drain("q")
	c.Ch.Settle(0, 1, false, queue.Rejected)
	c.MustFlush()
	f.Eventually("the dead letter", func() bool { return c.Ready("q") == 1 })
	c.WantMove("q", broker.Address{Queue: "aside"}, nil, broker.MoveResult{Moved: 1})
	c.WantMove("aside", broker.Address{Queue: "q"}, nil, broker.MoveResult{Moved: 1})
	coretest.Want(t, "moved back", c.Empty("q"), "a")
}

func TestDelayedMessagesAreCheckedOnceAtEachPlace(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{
		Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout", "x-message-deduplication": true},
	})
	c.Deduplicating("q", byIDs)
	c.Bind("later", "q", "")
	for _, m := range []struct{ header, id string }{{"1", "a"}, {"1", "b"}, {"2", "a"}, {"3", "c"}} {
		p := coretest.Delay(1, amqp.Table{"x-deduplication-header": m.header})
		p.MessageID = m.id
		c.SendNow("later", "", p, m.header+m.id)
	}
	f.Eventually("the releases", func() bool { return c.Ready("q") == 2 && duplicatesOf(f, "q") == 1 })
	f.Crash()
	coretest.Want(t, "released", f.Client().Empty("q"), "1a 3c")
}

func TestWindowsEnd(t *testing.T) {
	t.Parallel()
	m := &coretest.Clocks{}
	f := coretest.OpenOn(t, m, 0).UseHeaders()
	c := f.Client()
	c.Durable("ruled")
	c.DurableBound("amq.fanout", "behind", "")
	c.Deduplicating("timed", amqp.Table{"x-deduplicate-ids": "1h", "x-producer-ttl": "1h"})
	c.Deduplicating("cached", amqp.Table{"x-message-deduplication": true, "x-cache-ttl": int32(coretest.AnHour)})
	c.Deduplicating("queued", byQueued)
	f.Policy("^(ruled|amq.fanout)$", amqp.Table{"x-message-deduplication": true, "cache-size": int64(5), "deduplicate-ids": "1d"})
	c.Deduplicating("deleted", byIDs)
	names := []string{"ruled", "timed", "cached", "queued", "deleted", "behind"}
	send := func() {
		for _, name := range names[:5] {
			sendKeys(c, "", name, "a a")
		}
		sendKeys(c, "amq.fanout", "", "a a")
		sendSequences(c, "timed", "p", 1, 1)
	}
	send()
	for _, name := range names {
		coretest.Want(t, name, strings.TrimSuffix(c.Empty(name), " p1"), "a")
	}
	before := f.ObjectMemory()
	_, err := c.DeleteQueue("deleted", false, false)
	f.Succeeds(err)
	c.Deduplicating("deleted", byIDs)
	f.DropPolicy("^(ruled|amq.fanout)$", false)
	f.Policy("^(ruled|amq.fanout)$", amqp.Table{"x-message-deduplication": true, "cache-size": int64(5), "deduplicate-ids": "1d"})
	m.Slept.Store(int64(2 * time.Hour))
	f.Eventually("the end of all keys", func() bool { return keyRecords(f) == 0 && f.ObjectMemory() < before })
	f.Crash()
	c = f.Client()
	send()
	for _, name := range names {
		coretest.Want(t, name, c.Ready(name), map[bool]int{false: 1, true: 2}[name == "timed"])
	}
}

func TestFullWindowRefusesNewKeysOnly(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	c.Deduplicating("q", byIDs)
	c.Durable("plain")
	f.LimitObjectMemory(f.ObjectMemory() + 4000)
	var err error
	stored := 0
	for ; err == nil && stored < 1000; stored++ {
		_, err = c.Ch.Publish(coretest.Publication("", "q", coretest.Keyed(fmt.Sprint(stored)), ""))
		c.MustFlush()
	}
	coretest.WantLimit(t, "a new key", err, "no memory for another deduplication key: max-object-memory of vhost '/'")
	sendKeys(c, "", "q", "0 1")
	sendKeys(c, "", "plain", "a")
	coretest.Want(t, "stored", c.Ready("q"), stored-1)
	f.LimitObjectMemory(1 << 20)
	sendKeys(c, "", "q", "new")
	coretest.Want(t, "after raising the limit", c.Ready("q"), stored)
}

func TestNonsenseForDeduplicationIsRefused(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t).UseHeaders()
	c := f.Client()
	for _, bad := range []struct {
		name   string
		value  any
		reason string
	}{
		{"x-deduplicate-ids", int32(60), "a duration from 1ms to 3650d, such as '90s' or '1h'"},
		{"x-producer-ttl", "0s", "a duration from 1ms to 3650d, such as '90s' or '1h'"},
		{"x-message-deduplication", "yes", "true or false"},
		{"x-cache-size", int32(-1), "an integer of 0 or more"},
		{"x-cache-ttl", "1h", "milliseconds, as an integer of 0 or more"},
		{"x-deduplication-header", "", "the name of a header"},
	} {
		args := amqp.Table{bad.name: bad.value}
		_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "q", Arguments: args})
		coretest.WantError(t, err, refusal.Precondition, "invalid arg '"+bad.name+"' for queue 'q' in vhost '/': expected "+bad.reason)
		if c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Arguments: args}) == nil {
			t.Errorf("an exchange accepts %v", args)
		}
	}
	coretest.WantError(t, c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "x-message-deduplication"}),
		refusal.Precondition, "Missing or invalid argument, 'x-cache-size' must be an integer greater than 0")

	c.Deduplicating("q", coretest.ByCache(5))
	for text, headers := range map[string]amqp.Table{
		"'x-sequence': expected an integer of 0 or more":                            {"x-producer": "p", "x-sequence": "first"},
		"'x-producer': expected the producer's name, as a string that is not empty": {"x-producer": true, "x-sequence": int32(1)},
		"'x-cache-ttl': expected milliseconds, as an integer of 0 or more":          {"x-deduplication-header": "a", "x-cache-ttl": "soon"},
	} {
		_, err := c.Ch.Publish(coretest.Publication("", "q", amqp.Properties{Headers: headers}))
		coretest.WantError(t, err, refusal.Precondition, "invalid header "+text)
	}
	c.Post("", "q", amqp.Properties{Headers: amqp.Table{"x-sequence": "alone"}}, "ordinary")
	coretest.Want(t, "stored", c.Empty("q"), "ordinary")
}
