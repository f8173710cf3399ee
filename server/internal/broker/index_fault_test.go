package broker_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// indexFault fails what the index reads or writes while it is on.
type indexFault struct {
	writes, reads atomic.Pointer[syscall.Errno]
	hits          atomic.Int64
}

func (f *indexFault) fs() vfs.FS {
	return errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		errno := f.reads.Load()
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			errno = f.writes.Load()
		}
		if errno == nil {
			return nil
		}
		f.hits.Add(1)
		return *errno
	}))
}

// While the index finds no room, consumers are served; with room the log gives back what they have consumed.
func TestCheckpointsResumeAfterAFullDisk(t *testing.T) {
	t.Parallel()
	errnos := []syscall.Errno{syscall.ENOSPC, syscall.EIO, syscall.EDQUOT, syscall.EMFILE, syscall.EROFS}
	for _, errno := range errnos {
		t.Run(errno.Error(), func(t *testing.T) {
			t.Parallel()
			fault := &indexFault{}
			f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10, CheckpointEvery: 10 * time.Millisecond, IndexFS: fault.fs()})
			c := f.Client()
			c.Durable("q")
			c.MustConsume("q", queue.Consumer{Tag: "c"})
			fault.writes.Store(&errno)
			const sent = 200
			for n := range sent {
				c.Send("q", coretest.Numbered(n))
				coretest.Want(t, "delivery", c.Received(1), coretest.Numbered(n))
				c.Ack(queue.Tag(n+1), false)
				c.View.Release()
			}
			f.Eventually("a write that fails", func() bool { return fault.hits.Load() > 0 })
			fault.writes.Store(nil)
			f.FlushJournal()
			last := f.Broker.Log().Last()
			f.Eventually("the log's beginning is given back", func() bool { return f.Broker.Log().First() > last/2 })
			c.Send("q", "kept")
			f.Restart()
			coretest.Want(t, "left", f.Client().Drain("q"), "kept+")
			t.Logf("crash: 1 rounds, 0 cut points, %d faults, %d looked for, 0 lost", fault.hits.Load(), sent+1)
		})
	}
}

// The log has everything, so a stop is a good one without room for the index, and the next start replays what it lacks.
func TestStopWithoutRoomForTheIndexIsAGoodOne(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.EIO, syscall.EROFS} {
		t.Run(errno.Error(), func(t *testing.T) {
			t.Parallel()
			fault := &indexFault{}
			f := coretest.OpenWith(t, broker.Config{IndexFS: fault.fs()})
			c := f.Client()
			c.Durable("q")
			c.SendConfirmed("q", "kept")
			fault.writes.Store(&errno)
			c.Disconnect()
			if err := f.Broker.Close(); err != nil {
				t.Errorf("stop: %v", err)
			}
			coretest.Want(t, "writes that failed", fault.hits.Load() > 0, true)
			fault.writes.Store(nil)
			f.Start()
			coretest.Want(t, "left", f.Client().Drain("q"), "kept")
			t.Logf("crash: 1 rounds, 0 cut points, %d faults, 1 looked for, 0 lost", fault.hits.Load())
		})
	}
}

// A disk that did not give the index for a while keeps no message from its consumer for longer.
func TestQueueThatCouldNotReadItsIndexIsServedLater(t *testing.T) {
	t.Parallel()
	fault := &indexFault{}
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 32 << 20, IndexFS: fault.fs(), Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	c := f.Client()
	c.Durable("q")
	const sent = 10_000 // more than a block of a table tells of
	c.SendConfirmed("q", slices.Repeat([]string{"x"}, sent)...)
	// Pebble writes what is as large as this to a table at once, and the rest with it.
	c.Queue(topology.QueueDeclaration{Name: "large", Durable: true, Arguments: amqp.Table{"x-note": strings.Repeat("x", 3<<20)}})
	f.Restart()
	errno := syscall.EIO
	fault.reads.Store(&errno)
	c = f.Client()
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	f.Eventually("a read that fails", func() bool { return fault.hits.Load() > 0 })
	fault.reads.Store(nil)
	for got := 0; got < sent; {
		got += len(strings.Fields(c.Received(1)))
	}
}
