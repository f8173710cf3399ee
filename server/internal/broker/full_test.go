package broker_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestBatchOutlastsAFullDiskWhileConsumersMakeRoom(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	publisher, consumer := f.Client(), f.Client()
	publisher.Durable("q")
	coretest.SelectConfirms(t, publisher.Ch)
	disk.Full.Store(true)
	stored := publisher.Fill("q")
	if err := publisher.Flush(); !errors.Is(err, wal.ErrFull) {
		t.Fatalf("once more: %v", err)
	}
	// A consumer that comes now needs a horizon in the log, and its acknowledgements do.
	consumer.MustConsume("q", queue.Consumer{Tag: "c", Limit: 1})
	for n := range stored {
		if got := consumer.Received(1); got != coretest.Numbered(n) {
			t.Fatalf("delivery %d is %.20q", n, got)
		}
		consumer.Ack(queue.Tag(n+1), false)
		consumer.View.Release() // a file that is being read is not used again
	}
	f.Eventually("room", func() bool {
		f.FlushJournal()
		f.Checkpoint()
		return publisher.Flush() == nil
	})
	coretest.Want(t, "the message that waited", consumer.Received(1), coretest.Numbered(stored))
	publisher.Sink.Await(t, "confirm", func() bool { return publisher.Sink.ConfirmedLocked(1) == uint64(stored+1) })
}

// The checkpoint after the last ack can retire nothing during a backup, and blocked publishers cause no other.
func TestFullDiskIsFreedAfterABackupEnds(t *testing.T) {
	t.Parallel()
	const every = 10 * time.Millisecond
	disk := &coretest.SmallDisk{}
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10, Disk: disk.Disk(), CheckpointEvery: every, Alarms: alarm.Config{Every: every}})
	publisher, consumer := f.Client(), f.Client()
	release := sync.OnceFunc(f.Broker.Internals().Store.Log.Hold())
	defer release()
	const early = 50
	for n := range early {
		publisher.Send(publisher.Durable("q"), coretest.Numbered(n))
	}
	disk.Full.Store(true)
	stored := early + publisher.Fill("q")
	defer f.Broker.Alarms().Full()()
	consumer.Drain("q")
	consumer.Ack(queue.Tag(stored), true)
	consumer.View.Release()
	f.FlushJournal()
	f.Checkpoint()
	release()
	f.Eventually("room", func() bool { return publisher.Flush() == nil })
}

// A new segment needs a file descriptor. Like disk space, one may become free later.
func TestProcessWithoutDescriptorsWaitsAsOnAFullDisk(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFullFor(t, unix.EMFILE)
	c := f.Client()
	c.Durable("q")
	disk.Full.Store(true)
	stored := c.Fill("q")
	coretest.Want(t, "failure", f.Broker.Err(), nil)
	disk.Full.Store(false)
	c.MustFlush()
	coretest.Want(t, "ready", c.Ready("q"), stored+1)
}

// While the disk is full, only the journal's writer knows which messages have left their queues.
func TestSettlementsThatFoundNoRoomAreWrittenAtTheEnd(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, other := f.Client(), f.Client()
	const sent = 400
	for range sent {
		c.Send(c.Durable("q"), "x")
	}
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	c.Received(sent)
	disk.Full.Store(true)
	other.Fill(other.Durable("other"))
	other.Drop()
	fillReserve(other)
	for n := 1; n <= sent; n += 2 { // no two next to each other, so that the record is large
		c.Ack(queue.Tag(n), false)
	}
	c.Disconnect()
	f.Broker.Stop()
	f.FlushJournal() // which gives up
	disk.Full.Store(false)
	f.Stop()
	coretest.LoseIndex(f.Config.Data)
	f.Start()
	coretest.Want(t, "ready", f.Client().Ready("q"), sent/2)
}

// fillReserve uses up what is kept for settlements and changes of topology too.
func fillReserve(c *coretest.Client) {
	c.F.Helper()
	for size, n := 8000, 0; size > 0; n++ {
		args := amqp.Table{"filler": strings.Repeat("x", size)}
		_, err := c.DeclareQueue(topology.QueueDeclaration{Name: fmt.Sprint("filler", n), Arguments: args})
		if errors.Is(err, wal.ErrFull) {
			size /= 10
		} else if err != nil {
			c.F.Fatal(err)
		}
	}
}

func TestGivenUpBatchIsNotStored(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c := f.Client()
	c.Durable("q")
	disk.Full.Store(true)
	stored := c.Fill("q")
	c.Drop()
	disk.Full.Store(false)
	c.Send("q", "next")
	coretest.Want(t, "ready", c.Ready("q"), stored+1)
}

func TestTransactionOutlastsAFullDisk(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c := f.Client()
	c.Durable("q")
	c.Send("q", "settled")
	if _, err := c.Take("q", c.Ch, false); err != nil {
		t.Fatal(err)
	}
	tx := c.Channel(2)
	if err := errors.Join(c.Ch.SelectTx(), tx.SelectTx()); err != nil {
		t.Fatal(err)
	}
	disk.Full.Store(true)
	filler := f.Client()
	filler.Durable("other")
	filler.Fill("other")
	filler.Drop()

	c.Stage(c.Ch, "", "q", coretest.Persistent, coretest.Numbered(1))
	c.Ch.Settle(0, 1, false, queue.Acked)
	c.MustFlush()
	for range 3 {
		if err := c.Ch.Commit(); !errors.Is(err, wal.ErrFull) {
			t.Fatalf("commit: %v", err)
		}
	}
	coretest.Want(t, "ready before the commit", c.Ready("q"), 0)
	disk.Full.Store(false)
	if err := c.Ch.Commit(); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "ready after it", c.Ready("q"), 1)
	f.Restart()
	coretest.Want(t, "ready after a restart", f.Client().Ready("q"), 1)
}

func TestWhatCannotBeDeletedOnAFullDiskIsDeletedLater(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, other := f.Client(), f.Client()
	c.Queue(topology.QueueDeclaration{Name: "mine", Exclusive: true})
	other.Durable("q")
	const doomed = 200
	for n := range doomed {
		other.Queue(topology.QueueDeclaration{Name: fmt.Sprintf("m%03d", n), Exclusive: true})
	}
	disk.Full.Store(true)
	other.Fill("q")
	other.Drop()
	fillReserve(other)
	for n := range doomed { // and the last octets, with records of the size that matters
		if _, err := other.DeleteQueue(fmt.Sprintf("m%03d", n), false, false); err != nil {
			break
		}
	}
	c.Disconnect()
	if _, err := other.DeclareQueue(topology.QueueDeclaration{Name: "mine", Passive: true}); err == nil {
		t.Error("queue is gone although nobody can know it")
	}
	coretest.Want(t, "alarms", f.Broker.Alarms().Active(), alarm.Disk)
	disk.Full.Store(false)
	f.Eventually("deletion", func() bool {
		_, err := other.DeclareQueue(topology.QueueDeclaration{Name: "mine", Passive: true})
		var refused *refusal.Error
		return errors.As(err, &refused) && refused.Cause == refusal.NotFound
	})
	f.Eventually("end of the alarm", func() bool { return f.Broker.Alarms().Active() == 0 })
}
