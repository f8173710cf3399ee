package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

var (
	byIDs    = amqp.Table{"x-deduplicate-ids": "1h"}
	byQueued = amqp.Table{"x-message-deduplication": true}
)

func byCache(size int32) amqp.Table {
	return amqp.Table{"x-message-deduplication": true, "x-cache-size": size}
}

func (c *client) deduplicating(name string, args amqp.Table) {
	c.f.Helper()
	c.queue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: args})
}

// keyed returns the properties of a persistent message whose id and deduplication header are both key.
func keyed(key string) amqp.Properties {
	return amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: key, Headers: amqp.Table{"x-deduplication-header": key}}
}

// sendKeys publishes one batch with a message for each word, which is its key and its body.
func (c *client) sendKeys(exchange, routingKey, words string) {
	c.f.Helper()
	for key := range strings.FieldsSeq(words) {
		if !c.stage(c.ch, exchange, routingKey, keyed(key), key) {
			c.f.Errorf("message %s is unroutable", key)
		}
	}
	c.flush()
}

func (c *client) sendSequences(queueName, producer string, numbers ...int) {
	c.f.Helper()
	for _, n := range numbers {
		p := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": producer, "x-sequence": int64(n)}}
		c.stage(c.ch, "", queueName, p, fmt.Sprint(producer, n))
	}
	c.flush()
}

// empty takes and acks all messages of a queue, and returns their bodies.
func (c *client) empty(queueName string) string {
	c.f.Helper()
	bodies := c.drain(queueName)
	c.ack(0, true)
	return strings.ReplaceAll(bodies, "+", "")
}

// keyRecords counts the records that the hidden queue keeps.
func (f *fixture) keyRecords() (n int) {
	for q := range f.host().QueuesInTurn {
		if q.Rules().Holds == queue.ForKeys {
			n += q.Ready()
		}
	}
	return n
}

func (f *fixture) duplicatesOf(name string) uint64 {
	q := f.host().QueueNamed(name)
	f.host().LockQueues()
	defer f.host().UnlockQuiet()
	return q.Stats().Deduplicated()
}

func (f *fixture) oldestOf(name string) segment.LSN {
	q := f.host().QueueNamed(name)
	f.host().LockQueues()
	defer f.host().UnlockQuiet()
	return q.Oldest()
}

func TestWindowsOutlastTheirMessagesAndTheBroker(t *testing.T) {
	afterEachRelocation(t, func(f *fixture, c *client) {
		c.deduplicating("ids", byIDs)
		c.deduplicating("stream", amqp.Table{"x-queue-type": "stream", "x-deduplicate-ids": "1h"})
		c.deduplicating("cache", byCache(2))
		c.deduplicating("queued", byQueued)
		c.exchange(topology.ExchangeDeclaration{Name: "x", Type: "x-message-deduplication", Durable: true, Arguments: amqp.Table{"x-cache-size": "9"}})
		c.durableBound("x", "behind", "")
		c.durable("plain")
		for _, name := range []string{"ids", "stream", "cache", "queued"} {
			c.sendKeys("", name, "a b a")
			c.sendKeys("", name, "b c")
		}
		c.sendKeys("x", "any", "a b a")
		c.sendSequences("plain", "p", 1, 2, 2, 4)
		c.post("", "ids", amqp.Properties{MessageID: "transient"}, "transient")
		want(f, "by id", c.empty("ids"), "a b c transient")
		want(f, "by cache", c.empty("cache"), "a b c")
		want(f, "by exchange", c.empty("behind"), "a b")
		want(f, "by sequence", c.empty("plain"), "p1 p2 p4")
		want(f, "duplicates", f.duplicatesOf("ids"), 2)
		want(f, "queued", c.drain("queued"), "a b c")
		c.ch.Settle(0, 13, false, queue.Acked) // a
		c.flush()
		f.traffic(400)
		f.pass()
	}, func(f *fixture, c *client) {
		for _, name := range []string{"ids", "stream", "cache", "queued"} {
			c.sendKeys("", name, "c b a d")
		}
		c.sendKeys("", "ids", "transient")
		c.sendKeys("x", "other", "b c")
		c.sendSequences("plain", "p", 1, 2, 3, 4, 5)
		c.sendSequences("plain", "q", 1)
		want(f, "by id", c.empty("ids"), "d transient")
		want(f, "in the stream", c.ready("stream"), 4)
		want(f, "by cache", c.empty("cache"), "a d")
		want(f, "queued", c.empty("queued"), "b c a d")
		want(f, "by exchange", c.empty("behind"), "c")
		want(f, "by sequence", c.empty("plain"), "p3 p5 q1")
	})
}

func TestEachQueueAndExchangeDecidesForItself(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durableExchange("all", "fanout")
	c.exchange(topology.ExchangeDeclaration{Name: "once", Type: "direct", Durable: true, Arguments: byQueued})
	c.exchange(topology.ExchangeDeclaration{Name: "last", Type: "fanout", Durable: true, Arguments: byCache(1)})
	f.succeeds(c.BindExchange("all", "once", "", nil), c.BindExchange("all", "last", "", nil), c.BindExchange("once", "amq.fanout", "k", nil))
	c.deduplicating("ids", byIDs)
	c.bind("all", "ids", "")
	c.durableBound("all", "plain", "")
	c.durableBound("amq.fanout", "behind once", "")
	c.bind("once", "plain", "k") // it has a way around the exchange too
	c.durableBound("last", "behind last", "")
	c.sendKeys("all", "k", "a a b a")
	for name, bodies := range map[string]string{"ids": "a b", "plain": "a a b a", "behind once": "a b", "behind last": "a b a"} {
		want(t, name, c.empty(name), bodies)
	}
	want(t, "routed without a binding", c.stage(c.ch, "once", "nowhere", keyed("c"), "c"), false)
	c.sendKeys("once", "k", "a c")
	want(t, "after an unroutable attempt", c.empty("plain"), "c")
}

func TestBackfillDoesNotBringADuplicateBack(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.deduplicating("q", byIDs)
	c.durableBound("amq.fanout", "other", "")
	c.sendKeys("", "q", "a")
	f.succeeds(c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-backfill-from": "first"})) // the next batch is routed again
	c.sendKeys("amq.fanout", "", "a")
	want(t, "stored", c.empty("q"), "a")
}

func TestRacingConnectionsStoreOneCopy(t *testing.T) {
	t.Parallel()
	const n = 300
	f := open(t)
	f.client().deduplicating("q", byIDs)
	var racers sync.WaitGroup
	for range 4 {
		c := f.client()
		racers.Go(func() {
			for i := range n {
				_, err := c.ch.Publish(publication("", "q", keyed(fmt.Sprint(i)), "body"))
				if err = errors.Join(err, c.Flush()); err != nil {
					t.Error(err)
				}
			}
		})
	}
	racers.Wait()
	want(t, "messages", f.client().ready("q"), n)
	want(t, "duplicates", f.duplicatesOf("q"), 3*n)
}

func TestPersistentMessageIsNoDuplicateOfATransientOne(t *testing.T) {
	queues := map[string]amqp.Table{"ids": byIDs, "cache": byCache(9), "queued": byQueued, "producer": nil}
	afterEach(t, func(f *fixture, c *client) {
		for name, arguments := range queues {
			c.deduplicating(name, arguments)
			for _, key := range []string{"one batch", "several"} {
				p := keyed(key)
				if arguments == nil {
					p.Headers = amqp.Table{"x-producer": key, "x-sequence": int64(1)}
				}
				for _, p.DeliveryMode = range []uint8{1, 1, amqp.Persistent, amqp.Persistent, 1} {
					if c.stage(c.ch, "", name, p, fmt.Sprint(p.DeliveryMode)); key == "several" {
						c.flush()
					}
				}
				c.flush()
			}
			want(f, "duplicates in "+name, f.duplicatesOf(name), 6)
		}
	}, func(f *fixture, c *client) {
		for name := range queues {
			want(f, name, c.empty(name), "2 2")
		}
	})
}

func TestDeliveryModeDoesNotMatterInAQueueThatIsNotDurable(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	for name, arguments := range map[string]amqp.Table{"ids": byIDs, "cache": byCache(9), "queued": byQueued} {
		c.queue(topology.QueueDeclaration{Name: name, Arguments: arguments})
		p := keyed("key")
		for _, p.DeliveryMode = range []uint8{1, amqp.Persistent} {
			c.post("", name, p, fmt.Sprint(p.DeliveryMode))
		}
		want(t, name, c.empty(name), "1")
	}
}

func TestDuplicateIsConfirmedOnceItsOriginalIsSafe(t *testing.T) {
	t.Parallel()
	f := open(t)
	first, second := f.client(), f.client()
	first.deduplicating("q", byIDs)
	first.sendKeys("", "q", "a") // without confirms, so it causes no sync
	original := f.oldestOf("q")
	selectConfirms(t, second.ch)
	second.post("", "q", amqp.Properties{MessageID: "a"}, "transient")
	second.sink.await(t, "the confirm", func() bool { return second.sink.confirmedLocked(1) == 1 })
	if synced := second.sink.confirms()[0].synced; synced < original {
		t.Errorf("confirmed when the log was synced up to %d; the original is record %d", synced, original)
	}
}

func TestOnlyStoredMessagesEnterAWindow(t *testing.T) {
	t.Parallel()
	t.Run("nack", func(t *testing.T) {
		f := open(t)
		c := f.client()
		c.exchange(topology.ExchangeDeclaration{Name: "x", Type: "fanout", Durable: true, Arguments: byQueued})
		c.deduplicating("small", amqp.Table{"x-deduplicate-ids": "1h", "x-max-length": int32(2), "x-overflow": "reject-publish"})
		c.deduplicating("large", byIDs)
		c.bind("x", "small", "")
		c.bind("x", "large", "")
		selectConfirms(t, c.ch)
		c.sendKeys("x", "", "a a b b c a")
		c.sink.await(t, "the confirms", func() bool { return c.sink.confirmedLocked(1) == 6 })
		want(t, "nacks", c.sink.mu.refusals, []string{"1:5"})
		want(t, "the full queue", c.empty("small"), "a b")
		c.sendKeys("x", "", "c")
		want(t, "the retry", c.empty("small"), "c")
		want(t, "the other queue", c.empty("large"), "a b c")
	})
	t.Run("rollback", func(t *testing.T) {
		f := open(t)
		c, other := f.client(), f.client()
		c.deduplicating("q", amqp.Table{"x-deduplicate-ids": "1h", "x-max-length": int32(2), "x-overflow": "reject-publish"})
		c.durable("in")
		c.send("in", "input")
		f.succeeds(c.ch.SelectTx())
		c.sendKeys("", "q", "a")
		c.ch.Rollback()
		c.sendKeys("", "q", "b a a")
		c.drain("in")
		c.ack(1, false)
		other.sendKeys("", "q", "b")
		f.succeeds(c.ch.Commit())
		f.crash()
		want(t, "committed", f.client().empty("q"), "b a")
		want(t, "acked", f.client().ready("in"), 0)
	})
	t.Run("full disk", func(t *testing.T) {
		f, disk := openFull(t)
		c := f.client()
		c.deduplicating("q", byIDs)
		c.durable("filler")
		c.sendKeys("", "q", "a")
		disk.full.Store(true)
		c.fill("filler")
		refuse := func(words string) {
			for key := range strings.FieldsSeq(words) {
				c.stage(c.ch, "", "q", keyed(key), key)
			}
			if err := c.Flush(); !errors.Is(err, wal.ErrFull) {
				t.Fatalf("flush: %v", err)
			}
		}
		refuse("b")
		c.Drop()
		c.stage(c.ch, "", "filler", persistent, numbered(0))
		refuse("a c")
		refuse("c d")
		disk.full.Store(false)
		f.eventually("room", func() bool { return c.Flush() == nil })
		c.sendKeys("", "q", "b c d")
		want(t, "stored", c.empty("q"), "a c d b")
	})
}

func TestBrokerNeverDropsItsOwnCopies(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.deduplicating("q", amqp.Table{"x-deduplicate-ids": "1h", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"})
	c.durable("aside")
	c.sendKeys("", "q", "a")
	c.drain("q")
	c.ch.Settle(0, 1, false, queue.Rejected)
	c.flush()
	f.eventually("the dead letter", func() bool { return c.ready("q") == 1 })
	c.wantMove("q", broker.Address{Queue: "aside"}, nil, broker.MoveResult{Moved: 1})
	c.wantMove("aside", broker.Address{Queue: "q"}, nil, broker.MoveResult{Moved: 1})
	want(t, "moved back", c.empty("q"), "a")
}

func TestDelayedMessagesAreCheckedOnceAtEachPlace(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.exchange(topology.ExchangeDeclaration{
		Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "fanout", "x-message-deduplication": true},
	})
	c.deduplicating("q", byIDs)
	c.bind("later", "q", "")
	for _, m := range []struct{ header, id string }{{"1", "a"}, {"1", "b"}, {"2", "a"}, {"3", "c"}} {
		p := delay(1, amqp.Table{"x-deduplication-header": m.header})
		p.MessageID = m.id
		c.sendNow("later", "", p, m.header+m.id)
	}
	f.eventually("the releases", func() bool { return c.ready("q") == 2 && f.duplicatesOf("q") == 1 })
	f.crash()
	want(t, "released", f.client().empty("q"), "1a 3c")
}

func TestWindowsEnd(t *testing.T) {
	t.Parallel()
	m := &clocks{}
	f := openOn(t, m, 0)
	c := f.client()
	c.durable("ruled")
	c.durableBound("amq.fanout", "behind", "")
	c.deduplicating("timed", amqp.Table{"x-deduplicate-ids": "1h", "x-producer-ttl": "1h"})
	c.deduplicating("cached", amqp.Table{"x-message-deduplication": true, "x-cache-ttl": int32(anHour)})
	c.deduplicating("queued", byQueued)
	f.policy("^(ruled|amq.fanout)$", amqp.Table{"x-message-deduplication": true, "cache-size": int64(5), "deduplicate-ids": "1d"})
	c.deduplicating("deleted", byIDs)
	names := []string{"ruled", "timed", "cached", "queued", "deleted", "behind"}
	send := func() {
		for _, name := range names[:5] {
			c.sendKeys("", name, "a a")
		}
		c.sendKeys("amq.fanout", "", "a a")
		c.sendSequences("timed", "p", 1, 1)
	}
	send()
	for _, name := range names {
		want(t, name, strings.TrimSuffix(c.empty(name), " p1"), "a")
	}
	before := f.objectMemory()
	_, err := c.DeleteQueue("deleted", false, false)
	f.succeeds(err)
	c.deduplicating("deleted", byIDs)
	f.dropPolicy("^(ruled|amq.fanout)$", false)
	f.policy("^(ruled|amq.fanout)$", amqp.Table{"x-message-deduplication": true, "cache-size": int64(5), "deduplicate-ids": "1d"})
	m.slept.Store(int64(2 * time.Hour))
	f.eventually("the end of all keys", func() bool { return f.keyRecords() == 0 && f.objectMemory() < before })
	f.crash()
	c = f.client()
	send()
	for _, name := range names {
		want(t, name, c.ready(name), map[bool]int{false: 1, true: 2}[name == "timed"])
	}
}

func TestFullWindowRefusesNewKeysOnly(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.deduplicating("q", byIDs)
	c.durable("plain")
	f.limitObjectMemory(f.objectMemory() + 4000)
	var err error
	stored := 0
	for ; err == nil && stored < 1000; stored++ {
		_, err = c.ch.Publish(publication("", "q", keyed(fmt.Sprint(stored)), ""))
		c.flush()
	}
	wantLimit(t, "a new key", err, "no memory for another deduplication key: max-object-memory of vhost '/'")
	c.sendKeys("", "q", "0 1")
	c.sendKeys("", "plain", "a")
	want(t, "stored", c.ready("q"), stored-1)
	f.limitObjectMemory(1 << 20)
	c.sendKeys("", "q", "new")
	want(t, "after raising the limit", c.ready("q"), stored)
}

func TestNonsenseForDeduplicationIsRefused(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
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
		wantError(t, err, refusal.Precondition, "invalid arg '"+bad.name+"' for queue 'q' in vhost '/': expected "+bad.reason)
		if c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Arguments: args}) == nil {
			t.Errorf("an exchange accepts %v", args)
		}
	}
	wantError(t, c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Type: "x-message-deduplication"}),
		refusal.Precondition, "Missing or invalid argument, 'x-cache-size' must be an integer greater than 0")

	c.deduplicating("q", byCache(5))
	for text, headers := range map[string]amqp.Table{
		"'x-sequence': expected an integer of 0 or more":                            {"x-producer": "p", "x-sequence": "first"},
		"'x-producer': expected the producer's name, as a string that is not empty": {"x-producer": true, "x-sequence": int32(1)},
		"'x-cache-ttl': expected milliseconds, as an integer of 0 or more":          {"x-deduplication-header": "a", "x-cache-ttl": "soon"},
	} {
		_, err := c.ch.Publish(publication("", "q", amqp.Properties{Headers: headers}))
		wantError(t, err, refusal.Precondition, "invalid header "+text)
	}
	c.post("", "q", amqp.Properties{Headers: amqp.Table{"x-sequence": "alone"}}, "ordinary")
	want(t, "stored", c.empty("q"), "ordinary")
}
