package broker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestConfirmComesAfterTheSyncOfItsMessage(t *testing.T) { // CONF-04c, DUR-04
	t.Parallel()
	for _, level := range []wal.Level{wal.SyncDisk, wal.SyncOS} {
		t.Run(level.String(), func(t *testing.T) {
			f := coretest.OpenWith(t, broker.Config{Sync: level})
			c := f.Client()
			q := c.Durable("q")
			coretest.SelectConfirms(t, c.Ch)
			const messages = 50
			for i := range messages {
				c.Send(q, fmt.Sprint(i))
			}
			c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == messages })
			if _, err := f.Client().DeclareQueue(topology.QueueDeclaration{Name: q, Passive: true}); err != nil {
				t.Fatal(err)
			}
			c.MustConsume(q, queue.Consumer{Tag: "c", NoAck: true})
			c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == messages })
			deliveries := c.Sink.Take() // the message numbered seq is the delivery before it
			for _, confirm := range c.Sink.Confirms() {
				if lsn := deliveries[confirm.Seq-1].LSN; confirm.Synced < lsn {
					t.Errorf("message %d is record %d, and was confirmed when the log was synced to %d", confirm.Seq, lsn, confirm.Synced)
				}
			}
		})
	}
}

func TestEveryPublishIsConfirmedOnce(t *testing.T) { // CONF-02, CONF-03
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.Send(q, "before the select") // has no number
	coretest.SelectConfirms(t, c.Ch)
	coretest.SelectConfirms(t, c.Ch) // twice is once (CONF-01)
	const messages = 500
	for i := range messages {
		c.Stage(c.Ch, "", []string{q, "nobody"}[i%7/6], coretest.Persistent, "m")
		if i%11 == 0 {
			c.MustFlush()
		}
	}
	c.MustFlush()
	c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == messages })
	last := uint64(0)
	for _, confirm := range c.Sink.Confirms() {
		if confirm.Seq <= last || !confirm.Multiple && confirm.Seq != last+1 || confirm.Multiple && confirm.Seq == last+1 {
			t.Errorf("confirm of %d (multiple %v) after %d", confirm.Seq, confirm.Multiple, last)
		}
		last = confirm.Seq
	}
	coretest.Want(t, "last number", last, uint64(messages))
}

func TestWhatNeedsNoSyncIsConfirmedWithTheFlush(t *testing.T) { // CONF-04a, CONF-04b
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	durable, transient := c.Durable("durable"), c.Queue(topology.QueueDeclaration{Name: "transient"})
	coretest.SelectConfirms(t, c.Ch)
	for i, test := range []struct {
		what, queue string
		properties  amqp.Properties
	}{
		{"unroutable", "nobody", coretest.Persistent},
		{"transient message", durable, amqp.Properties{}},
		{"delivery mode 1", durable, amqp.Properties{DeliveryMode: 1}},
		{"delivery mode 3", durable, amqp.Properties{DeliveryMode: 3}}, // PUB-08
		{"transient queue", transient, coretest.Persistent},
	} {
		c.Stage(c.Ch, "", test.queue, test.properties, "m")
		coretest.Want(t, test.what+" before the flush", c.Sink.Confirmed(1), uint64(i))
		c.MustFlush()
		coretest.Want(t, test.what, c.Sink.Confirmed(1), uint64(i+1)) // no waiting: it is there when Flush returns
	}
}

func TestConfirmsKeepTheirOrderWhenSomeNeedNoSync(t *testing.T) { // CONF-03
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	coretest.SelectConfirms(t, c.Ch)
	for range 100 {
		c.Post("", q, coretest.Persistent, "needs a sync")
		c.Post("", q, amqp.Properties{}, "needs none")
	}
	c.Sink.Await(t, "confirms", func() bool { return c.Sink.ConfirmedLocked(1) == 200 })
	last := uint64(0)
	for _, confirm := range c.Sink.Confirms() {
		if confirm.Seq <= last {
			t.Errorf("confirm of %d after %d", confirm.Seq, last)
		}
		last = confirm.Seq
	}
}

func TestPublishThatFailsHasNoNumber(t *testing.T) { // CONF-02
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	coretest.SelectConfirms(t, c.Ch)
	if _, err := c.Ch.Publish(coretest.Publication("nox", q, coretest.Persistent, "m")); err == nil {
		t.Fatal("published to no exchange")
	}
	c.SendConfirmed(q, "m")
	coretest.Want(t, "confirms", len(c.Sink.Confirms()), 1)
	coretest.Want(t, "number", c.Sink.Confirmed(1), uint64(1))
}

func TestChannelsCountForThemselves(t *testing.T) { // CHAN-04
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	two, plain := c.Channel(2), c.Channel(3)
	coretest.SelectConfirms(t, c.Ch)
	coretest.SelectConfirms(t, two)
	for range 3 {
		c.Stage(c.Ch, "", q, coretest.Persistent, "m")
	}
	c.Stage(two, "", q, coretest.Persistent, "m")
	c.Stage(plain, "", q, coretest.Persistent, "m")
	c.MustFlush()
	c.Sink.Await(t, "confirms", func() bool {
		return c.Sink.ConfirmedLocked(1) == 3 && c.Sink.ConfirmedLocked(2) == 1
	})
	coretest.Want(t, "confirms of a channel that asked for none", c.Sink.Confirmed(3), uint64(0))
	two.Close()
	two = c.Channel(2)
	coretest.SelectConfirms(t, two)
	c.Stage(two, "", q, coretest.Persistent, "m")
	c.MustFlush()
	c.Sink.Await(t, "confirms", func() bool { return len(c.Sink.Mu.Confirms) >= 3 })
	confirms := c.Sink.Confirms()
	coretest.Want(t, "number after a reopen", confirms[len(confirms)-1].Seq, uint64(1))
}

func TestClosedChannelIsConfirmedNothing(t *testing.T) { // ERR-05
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	for number := uint16(2); number < 50; number++ {
		s := c.Channel(number)
		coretest.SelectConfirms(t, s)
		c.Stage(s, "", q, coretest.Persistent, "m")
		c.MustFlush()
		s.Close()
		before := c.Sink.Confirmed(number)
		c.SendConfirmed(q, "later") // whatever would have come has come by now
		coretest.Want(t, "confirms after the close", c.Sink.Confirmed(number), before)
	}
	coretest.Want(t, "accepted all the same", c.Ready(q), 48*2)
}

func TestConfirmDoesNotWaitForConsumers(t *testing.T) { // CONF-07
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.MustConsume(q, queue.Consumer{Tag: "c"})
	c.SendConfirmed(q, "m")
	coretest.Want(t, "delivery", c.Received(1), "m")
}

func TestFlushFailsWhenTheLogHasStopped(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	coretest.SelectConfirms(t, c.Ch)
	if err := f.Broker.StopLog(); err != nil {
		t.Fatal(err)
	}
	c.Stage(c.Ch, "", q, coretest.Persistent, "m")
	if err := c.Flush(); err == nil {
		t.Error("flushed to a log that has stopped")
	}
	coretest.Want(t, "ready", c.Ready(q), 0)
	coretest.Want(t, "confirms", len(c.Sink.Confirms()), 0)
	if _, err := c.DeclareQueue(topology.QueueDeclaration{Name: "other", Durable: true}); err == nil {
		t.Error("declared in a log that has stopped")
	}
	if c.Exists("other") {
		t.Error("a queue exists that the log does not know")
	}
	f.Clients, f.Broker = nil, nil // it cannot be closed in order
}

func TestGetEndsWhenTheLogHasStopped(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	q := c.Durable("q")
	c.SendConfirmed(q, "m")
	if err := f.Broker.StopLog(); err != nil {
		t.Fatal(err)
	}
	b := f.Broker
	f.Clients, f.Broker = nil, nil
	done := make(chan error, 1)
	go func() {
		_, err := c.Take(q, c.Ch, false) // must not go out: the log cannot take the horizon
		done <- err
	}()
	select {
	case err := <-done:
		if err == nil {
			t.Error("got a message that the log does not know to be handed out")
		}
	case <-time.After(coretest.Patience):
		t.Error("basic.get waits for ever, and a shutdown would wait for it")
		go b.Close() // ends it
		<-done
	}
}

func TestOnlyWhoDoesNotWaitForConfirmsFloods(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	patient, hasty := f.Client(), f.Client()
	q := patient.Durable("q")
	body := strings.Repeat("m", 6<<20)
	for range 6 {
		patient.SendConfirmed(q, body)
	}
	coretest.SelectConfirms(t, hasty.Ch)
	hasty.Send(q, body, body, body, body, body, body) // at once, however slow the disk is
	if patient.Heavy() || !hasty.Heavy() {
		t.Errorf("floods who waits: %v, who does not: %v", patient.Heavy(), hasty.Heavy())
	}
}

func TestNoConfirmCoversADroppedPublish(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	q := c.Queue(topology.QueueDeclaration{Name: "q"})
	coretest.SelectConfirms(t, c.Ch)
	c.SendTransient(q, "before") // needs no sync, so the flush confirms it
	c.Stage(c.Ch, "", q, amqp.Properties{}, "dropped")
	c.Drop()
	c.SendTransient(q, "after")
	coretest.Want(t, "confirmed", c.Sink.Confirmed(1), uint64(1))
}
