package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// A message for a no-ack consumer has already left its queue, but must stay in the log until
// the connection has sent it.
func TestDeliveriesNotSentYetKeepTheirRecords(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10})
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	body := strings.Repeat("x", 1000)
	for range 300 {
		c.Send("q", body)
	}
	c.Sink.Await(t, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == 300 })
	f.FlushJournal()
	f.Checkpoint()
	first := c.Sink.Take()
	if begins := f.Broker.Log().First(); begins > first[0].LSN {
		t.Fatalf("the log begins with record %d, record %d is still to be sent", begins, first[0].LSN)
	}
	c.Described(first) // says that they are sent
	f.Checkpoint()
}

// A damaged record that said which queue messages belong to must not make them vanish silently: once
// nothing refers to them, the log gives them up.
func TestMessagesOfAQueueWhoseDeclarationIsDamagedAreNotGivenUp(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("the-queue")
	for range 5 {
		c.SendConfirmed("the-queue", "kept")
	}
	data := f.CopyData()
	segments, err := filepath.Glob(filepath.Join(data, "log", "0*.seg"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("segments %v: %v", segments, err)
	}
	text, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(text, []byte("the-queue"))
	text[at] ^= 1
	if err := os.WriteFile(segments[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
	if b, err := broker.Open(broker.Config{Data: data}); err == nil {
		b.Close()
		t.Fatal("started without five confirmed messages")
	} else if !strings.Contains(err.Error(), "--repair") || !strings.Contains(err.Error(), "5 messages") {
		t.Errorf("error %q", err)
	}
	b, err := broker.Open(broker.Config{Data: data, Repair: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Error(err)
	}
}

// A compacted file that has lost a block takes no queue with it that was declared there: the log's newest topology snapshot has it.
func TestMessagesOfAQueueDeclaredInALostBlockAreNotGivenUp(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 4 << 20})
	c := f.Client()
	large := strings.Repeat("x", 300<<10) // a block of its own
	c.SendConfirmed(c.Durable("large"), large, large)
	c.Durable("the-queue")
	f.Traffic(3000)
	f.Traffic(3000)
	f.Pass()
	f.Compacted()
	c.SendConfirmed("the-queue", "kept")
	data := f.CopyData()
	coretest.LoseIndex(data)
	files, err := filepath.Glob(filepath.Join(data, "log", "*.old"))
	if err != nil || len(files) != 1 {
		t.Fatalf("files %v: %v", files, err)
	}
	loseLastBlock(t, files[0])
	damaged := &coretest.Fixture{TB: t, Config: broker.Config{Data: data}}
	damaged.Start()
	again := damaged.Client()
	coretest.Want(t, "of the queue declared in the block", again.Drain("the-queue"), "kept")
	again.Disconnect()
	if err := damaged.Broker.Close(); err != nil {
		t.Error(err)
	}
}

// loseLastBlock clears the last block of an old-generation file, and the tables that tell what was in it
// (docs/spec/format.md).
func loseLastBlock(t *testing.T, path string) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	tables := binary.LittleEndian.Uint64(data[len(data)-segment.TrailerSize+16:]) + 80
	blocks := binary.LittleEndian.Uint32(data[tables-80+64:])
	if blocks < 2 {
		t.Fatalf("%d blocks", blocks)
	}
	last := binary.LittleEndian.Uint64(data[tables+48*uint64(blocks-1):])
	clear(data[last : tables-80])
	clear(data[tables : len(data)-segment.TrailerSize])
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A write that failed stops the log for good: nothing more is confirmed, what can be read is still delivered, and
// the end of the broker says why.
func TestDiskThatFailsStopsTheLogAndNotTheDeliveries(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	f := coretest.OpenWith(t, broker.Config{Disk: wal.Disk{WriteAt: coretest.FailWrites(&broken, "", unix.EIO)}})
	c, consumer := f.Client(), f.Client()
	q := c.Durable("q")
	consumer.Ch.SetLimit(1)
	consumer.MustConsume(q, queue.Consumer{Tag: "c"})
	c.SendConfirmed(q, "a", "b", "c")
	coretest.Want(t, "delivery", consumer.Received(1), "a")
	broken.Store(true)
	c.Stage(c.Ch, "", q, coretest.Persistent, "lost")
	if err := c.Flush(); !errors.Is(err, wal.ErrStopped) || !errors.Is(err, unix.EIO) {
		t.Errorf("flush: %v", err)
	}
	coretest.Want(t, "confirmed", c.Sink.Confirmed(1), 3)
	consumer.Ch.Settle(0, 1, false, queue.Returned) // the horizon can no longer rise, and may not cover the others
	_ = consumer.Flush()
	coretest.Want(t, "delivery", consumer.Received(1), "a+")
	consumer.Ch.Settle(0, 2, false, queue.Acked)
	_ = consumer.Flush()
	for _, open := range slices.Clone(f.Clients) {
		open.Disconnect()
	}
	if err := f.Broker.Close(); !errors.Is(err, unix.EIO) {
		t.Errorf("close: %v", err)
	}
	f.Broker = nil
	broken.Store(false)
	f.Start()
	// The acked message returns, because the log has no record of the ack.
	if left := f.Client().Drain(q); left != "a+ b c" && left != "a+ b+ c" && left != "a+ b+ c+" {
		t.Errorf("after the restart: %s", left)
	}
}

// A disk that gives no file for another segment, for any reason but want of room, has failed like one that writes
// nothing: refused for ever by a broker that goes on would be worse.
func TestDiskThatFailsToGiveASegmentStopsTheLog(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10, Disk: wal.Disk{Allocate: func(file *os.File, size int64, _ func(int64) error) error {
		if broken.Load() {
			return unix.EIO
		}
		return file.Truncate(size)
	}}})
	c := f.Client()
	q, stored := c.Durable("q"), 0
	broken.Store(true)
	var err error
	for ; err == nil; stored++ {
		c.Stage(c.Ch, "", q, coretest.Persistent, coretest.Numbered(stored))
		err = c.Flush()
	}
	stored--
	if !errors.Is(err, wal.ErrStopped) || !errors.Is(err, unix.EIO) {
		t.Errorf("flush: %v", err)
	}
	select {
	case <-f.Broker.Failed():
	case <-time.After(coretest.Patience):
		t.Fatal("the broker goes on")
	}
	if err := f.Broker.Err(); !errors.Is(err, unix.EIO) {
		t.Errorf("failure: %v", err)
	}
	if _, err := c.DeclareQueue(topology.QueueDeclaration{Name: "another"}); !errors.Is(err, wal.ErrStopped) {
		t.Errorf("declaration: %v", err)
	}
	c.Disconnect()
	restartRepaired(f, &broken)
	coretest.Want(t, "ready after a restart", f.Client().Ready(q), stored)
}

// An acknowledgement that comes after the log has stopped must not get into the view by a last checkpoint: the view
// would know what the log does not.
func TestCheckpointOfAStoppedLogKnowsNoMoreThanTheLog(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	f := coretest.OpenWith(t, broker.Config{Disk: wal.Disk{WriteAt: coretest.FailWrites(&broken, "", unix.EIO)}})
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", "b")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	coretest.Want(t, "delivered", c.Received(2), "a b")
	f.FlushJournal()
	f.Checkpoint() // all is synced
	broken.Store(true)
	c.Ch.Settle(0, 1, false, queue.Acked)
	_ = c.Flush()
	if err := f.Broker.Internals().Store.Checkpoints.Write(); !errors.Is(err, unix.EIO) {
		t.Errorf("checkpoint: %v", err)
	}
	c.Disconnect()
	restartRepaired(f, &broken)
	coretest.Want(t, "after the restart", f.Client().Drain("q"), "a+ b+")
}

// Relocation reads parts of the index that nothing else does.
func TestIndexFoundDamagedByTheRelocatorIsRebuilt(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	const sent = 20_000
	for n := range sent {
		c.Stage(c.Ch, "", "q", coretest.Persistent, "x")
		if n%1000 == 999 {
			c.MustFlush()
		}
	}
	f.Checkpoint()
	f.Restart()
	f.Restart() // what was in Pebble's log is in tables now
	f.DamageIndex(f.Config.Data)
	if err := f.Broker.Gather(); !errors.Is(err, index.ErrCorrupt) {
		t.Fatalf("gather: %v", err)
	}
	f.Eventually("the index can be read", func() bool { return f.Broker.Gather() == nil })
	f.Restart()
	if r := f.Broker.Recovery(); r.Messages != sent {
		t.Errorf("recovery %+v", r)
	}
}

// An index of an older format is nothing that was damaged, and its name says so.
func TestIndexOfAnOlderFormatIsSetAsideAsOutdated(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", "b")
	f.Stop()
	outdateIndex(f)
	f.Start()
	if r := f.Broker.Recovery(); !r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery %+v", r)
	}
	f.WantIndexSetAside("outdated")
}

// Damage of the index that is found when the broker is about to end is repaired by the next start.
func TestIndexFoundDamagedAtTheEndIsRebuiltAtTheNextStart(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", "b")
	c.Disconnect()
	f.Broker.Stop()
	f.Broker.Internals().Store.IndexFolder.MarkDamaged(fmt.Errorf("key 71: %w", index.ErrCorrupt))
	f.Restart()
	if r := f.Broker.Recovery(); !r.Rebuilt || r.Messages != 2 {
		t.Errorf("recovery %+v", r)
	}
	f.WantIndexSetAside("damaged")
	f.Restart()
	if f.Broker.Recovery().Rebuilt {
		t.Error("rebuilt twice")
	}
}

// restartRepaired restarts a broker whose disk has failed.
func restartRepaired(f *coretest.Fixture, broken *atomic.Bool) {
	f.Helper()
	if err := f.Broker.Close(); !errors.Is(err, unix.EIO) {
		f.Errorf("close: %v", err)
	}
	f.Broker = nil
	broken.Store(false)
	f.Start()
}
