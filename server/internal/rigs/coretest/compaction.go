package coretest

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// SmallFiles is for tests in which files of the log are relocated.
var SmallFiles = broker.Config{SegmentSize: 64 << 10}

// Pass writes a checkpoint and makes a pass of the relocator.
func (f *Fixture) Pass() {
	f.Helper()
	f.FlushJournal()
	f.Seal()
	if err := f.Compact(); err != nil {
		f.Fatalf("relocate: %v", err)
	}
}

// Seal writes checkpoints until the files before the one being written are sealed, which the log does by itself.
func (f *Fixture) Seal() {
	f.Helper()
	f.Checkpoint()
	for !f.Sealed() {
		f.Checkpoint()
	}
}

// Traffic sends n messages of a KB through a queue of its own, which fill the log and are gone at once.
func (f *Fixture) Traffic(n int) {
	f.Helper()
	c := f.Client()
	defer c.Disconnect()
	name := c.Queue(topology.QueueDeclaration{Exclusive: true})
	c.MustConsume(name, queue.Consumer{Tag: "c", NoAck: true})
	for i := range n {
		c.Stage(c.Ch, "", name, Persistent, strings.Repeat("x", 1000))
		if i%20 == 0 { // a batch is never cut in two
			c.MustFlush()
		}
	}
	c.MustFlush()
	c.Received(n)
}

// Compacted fails the test unless files of the log have been relocated since the start.
func (f *Fixture) Compacted() {
	f.Helper()
	if r := f.Broker.CompactionStats(); r.Runs == 0 || r.Returned <= 0 || r.Survivors >= r.Records {
		f.Fatalf("nothing to speak of was relocated: %+v", r)
	}
}

// AfterEachCompaction is AfterEach for small files: prepare calls Pass, and Compacted is checked.
func AfterEachCompaction(t *testing.T, prepare, check func(*Fixture, *Client)) {
	InEveryEnd(t, func(t *testing.T, end func(*Fixture)) {
		f := OpenWith(t, SmallFiles)
		prepare(f, f.Client())
		f.Compacted()
		end(f)
		check(f, f.Client())
	})
}
