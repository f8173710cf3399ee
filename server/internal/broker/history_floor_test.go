package broker_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

// shortHistory keeps six files. A start begins a new one, so that allows for a few restarts.
var shortHistory = broker.Config{SegmentSize: 64 << 10, RetainBytes: 384 << 10}

// backlog is the number of messages that oldBacklog sends: four files of them.
const backlog = 24

// oldBacklog fills the queue q, and lets all its messages become older than the history.
func (f *fixture) oldBacklog(arguments amqp.Table) *client {
	f.Helper()
	c := f.client()
	c.durableBound("amq.fanout", "dead", "")
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: arguments})
	for range backlog {
		c.send("q", strings.Repeat("x", 10_000))
	}
	f.outliveHistory()
	return c
}

// outliveHistory moves the floor past all that has been logged.
func (f *fixture) outliveHistory() {
	f.Helper()
	f.broker.FlushJournal()
	for last := f.broker.LastInLog(); f.broker.Store().History().Floor <= last; f.pass() {
		f.traffic(200)
	}
}

func (c *client) rejectBacklog() {
	c.drain("q")
	c.ch.Settle(0, backlog, true, queue.Rejected)
	c.flush()
}

var deadLetters = amqp.Table{"x-dead-letter-exchange": "amq.fanout"}

func (c *client) deadLetterBacklog() {
	c.rejectBacklog()
	c.f.eventually("dead letters", func() bool { return c.ready("dead") == backlog })
}

var removals = []struct {
	name      string
	arguments amqp.Table
	remove    func(*client)
}{
	{"purge", nil, func(c *client) { c.purge("q") }},
	{"deletion", nil, func(c *client) { _, err := c.DeleteQueue("q", false, false); want(c.f, "delete", err, nil) }},
	{"rejection", nil, (*client).rejectBacklog},
	{"dead letters", deadLetters, (*client).deadLetterBacklog},
}

func TestHistoryCountsFromTheRemoval(t *testing.T) {
	t.Parallel()
	cfg := shortHistory
	cfg.RetainBytes *= 2 // dead letters take four files
	for _, removal := range removals {
		for name, reopen := range map[string]func(*fixture){
			"running":    func(*fixture) {},
			"crash":      func(f *fixture) { f.crash() },
			"checkpoint": (*fixture).restart,
			"snapshot":   func(f *fixture) { f.traffic(70); f.crash(loseIndex) },
			"rebuilt index": func(f *fixture) {
				f.stop()
				_, _, err := broker.RebuildIndex(f.cfg)
				want(f, "rebuild", err, nil)
				f.start()
			},
		} {
			t.Run(removal.name+", "+name, func(t *testing.T) {
				t.Parallel()
				f := openWith(t, cfg)
				removal.remove(f.oldBacklog(removal.arguments))
				f.broker.FlushJournal()
				before := f.broker.Store().History()
				reopen(f)
				want(t, "holds", f.broker.Store().History().Holds, before.Holds)
				f.pass()
				c := f.client()
				u, err := c.Undo(past.Query{Queue: "q"}, false)
				if err != nil || u.Partial {
					t.Fatalf("undo: %+v, %v", u.Lost, err)
				}
				want(t, "messages and dead letters", []int{c.ready("q"), c.ready("dead")}, []int{backlog, 0})
			})
		}
	}
}

func TestRemovedMessagesGoWithTheRecordOfTheirRemoval(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.oldBacklog(amqp.Table{"x-max-length": int32(backlog)})
	c.send("q", slices.Repeat([]string{"pushes an old one out"}, backlog)...)
	f.pass()
	want(t, "first record after the length limit dropped the backlog", f.broker.FirstInLog(), 1)
	c.purge("q")
	f.outliveHistory()
	f.pass()
	want(t, "first record", f.broker.FirstInLog(), f.broker.Store().History().Floor)
}

func TestAcknowledgedMessagesAreNotHeld(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.oldBacklog(nil)
	c.drain("q")
	c.ack(backlog, true)
	f.pass()
	want(t, "first record", f.broker.FirstInLog(), f.broker.Store().History().Floor)
}

func TestEarlierRemovalDoesNotCutAnUndoShort(t *testing.T) {
	t.Parallel()
	for _, second := range []string{"small", "large"} {
		t.Run(second, func(t *testing.T) {
			t.Parallel()
			f := openWith(t, shortHistory)
			c := f.client()
			c.durable("large")
			c.durable("small")
			const messages = 80
			for range messages {
				c.send("large", strings.Repeat("x", 12_000))
				c.send("small", strings.Repeat("x", 4000))
			}
			f.outliveHistory()
			c.purge("large")
			f.pass()
			first := f.broker.LastInLog()
			// The floor moves only to files that begin with a topology snapshot, which a busy log may leave out.
			between := func(s wal.SegmentInfo) bool { return s.Base > first && !s.Continues }
			for !slices.ContainsFunc(f.broker.Log().Segments(), between) {
				f.traffic(30)
			}
			f.traffic(150)
			if second == "large" { // the same messages leave twice
				c.undoLast("large", past.Purge)
			}
			c.purge(second)
			for ; f.broker.Store().History().Floor <= first; f.pass() {
				f.traffic(30)
			}
			want(t, "restored", c.undoLast(second, past.Purge).Count, messages)
		})
	}
}

func TestRepeatedRemovalsDoNotStopCompaction(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	c := f.client()
	const queues = 30
	name := func(i int) string { return strings.Repeat("q", i+1) }
	for i := range queues {
		c.send(c.durable(name(i)), "old")
	}
	for i := range queues { // each purge spans the whole log
		c.send(name(i), "new")
		c.purge(name(i))
		f.traffic(120)
		f.pass()
	}
	size := int64(0)
	for _, file := range f.broker.LogFiles() {
		size += file.Size
	}
	if size > 4*shortHistory.RetainBytes {
		t.Errorf("the log has %d bytes of %d written", size, f.broker.Log().Written())
	}
}

// withFreeSpace returns a configuration whose disk has the free space that the test sets.
func withFreeSpace(cfg broker.Config) (broker.Config, *atomic.Uint64) {
	free := new(atomic.Uint64)
	free.Store(1 << 40)
	cfg.Alarms.DiskFree = 1
	cfg.Alarms.Sources.Free = func(string) (uint64, error) { return free.Load(), nil }
	return cfg, free
}

func TestUndoRestoresWhatALowDiskHasLeft(t *testing.T) {
	t.Parallel()
	for _, removal := range removals {
		t.Run(removal.name, func(t *testing.T) {
			t.Parallel()
			cfg, free := withFreeSpace(shortHistory)
			f := openWith(t, cfg)
			c := f.oldBacklog(removal.arguments)
			removal.remove(c)
			free.Store(1 + 2*uint64(cfg.RetainBytes+2*cfg.SegmentSize))
			f.pass()
			u, err := c.Undo(past.Query{Queue: "q"}, false)
			if err != nil || !u.Partial || u.Count == 0 || u.Missing == 0 || u.Kind != past.Rejection && u.Count+u.Missing != backlog {
				t.Fatalf("undo: %+v, %v", u.Lost, err)
			}
			f.crash(f.verifies(), loseIndex)
			c = f.client()
			want(t, "messages", c.ready("q"), u.Count)
			if removal.arguments != nil {
				want(t, "dead letters of the missing messages", c.ready("dead"), backlog-u.Count)
			}
		})
	}
}

func TestDiskAlarmGivesHistoryUpWithoutTraffic(t *testing.T) {
	t.Parallel()
	cfg, free := withFreeSpace(shortHistory)
	cfg.CheckpointEvery, cfg.Alarms.Every = 5*time.Millisecond, 5*time.Millisecond
	f := openWith(t, cfg)
	c := f.client()
	c.durable("q")
	for range 3 * backlog {
		c.send("q", strings.Repeat("x", 10_000))
	}
	c.purge("q")
	f.eventually("a checkpoint", func() bool { return f.broker.Sealed() && f.broker.Checkpointed() == f.broker.LastInLog() })
	want(t, "first record", f.broker.FirstInLog(), 1)
	free.Store(0)
	f.eventually("retirement", func() bool { return len(f.broker.LogFiles()) <= 2 })
}

func TestSpaceIsFreedWhenTheFloorCannotBeLogged(t *testing.T) {
	t.Parallel()
	cfg, free := withFreeSpace(shortHistory)
	var full atomic.Bool
	cfg.Disk.WriteAt = failWrites(&full, schema.RaiseFloor, unix.ENOSPC)
	f := openWith(t, cfg)
	f.oldBacklog(nil).purge("q")
	f.pass()
	floor := f.broker.Store().History().Floor
	full.Store(true)
	free.Store(0)
	f.checkpoint()
	want(t, "floor", f.broker.Store().History().Floor, floor)
	want(t, "files above the logged floor are retired", f.broker.FirstInLog() > floor, true)
	full.Store(false)
	free.Store(1 << 40)
}

func TestRestoresStopAtTheFloorEvenIfTheLogHasMore(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true})
	c := f.client()
	c.durable("q")
	send := func(body string) {
		c.send("q", body)
		c.post("amq.fanout", "", persistent, body)
	}
	send("below")
	floor := f.broker.LastInLog() + 1
	send("above")
	c.purge("q")
	want(t, "floor", f.broker.RaiseFloor(state.Floor{Record: floor, Released: []segment.Range{{From: 1, To: floor - 1}}}), nil)

	u, err := c.Undo(past.Query{Queue: "q"}, false)
	want(t, "undo", err, nil)
	want(t, "undone and missing", []any{c.drain("q"), u.Missing}, []any{"above", 1})
	err = c.BindQueue("amq.fanout", c.durable("backfilled"), "", amqp.Table{"x-backfill-from": int64(floor - 1)})
	want(t, "backfill from below is refused", err != nil && strings.Contains(err.Error(), "are no longer in the log"), true)
	want(t, "backfill", c.BindQueue("amq.fanout", "backfilled", "", amqp.Table{"x-backfill-from": "first"}), nil)
	want(t, "backfilled", c.drain("backfilled"), "above")
	want(t, "rescue", c.BindQueue("amq.fanout", c.durable("rescued"), "", amqp.Table{"x-rescue": true}), nil)
	want(t, "rescued", c.drain("rescued"), "above")
}

func TestUndoInAClusterRestoresNothingThatFollowersMayLack(t *testing.T) {
	t.Parallel()
	quorum := topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}}
	durable, transient := topology.QueueDeclaration{Name: "q", Durable: true}, topology.QueueDeclaration{Name: "q"}
	for name, test := range map[string]struct {
		before, after topology.QueueDeclaration
		alone, purge  bool
		want          string
	}{
		"classic to quorum":          {before: durable, after: quorum, want: "transient persistent recent"},
		"purged, classic to quorum":  {before: durable, after: quorum, purge: true, want: "transient persistent recent"},
		"not durable to durable":     {before: transient, after: durable, want: "recent"},
		"same type":                  {before: durable, after: durable, want: "transient persistent recent"},
		"a single node restores all": {before: transient, after: quorum, alone: true, want: "transient persistent recent"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var f *fixture
			if test.alone {
				f = openWith(t, shortHistory)
			} else {
				f, _ = lead(t, shortHistory)
			}
			c := f.client()
			c.queue(test.before)
			c.sendTransient("q", "transient")
			c.send("q", "persistent")
			f.outliveHistory()
			c.sendTransient("q", "recent")
			if test.purge {
				c.purge("q")
			}
			_, err := c.DeleteQueue("q", false, false)
			want(t, "delete", err, nil)
			c.queue(test.after)
			u, err := c.Undo(past.Query{Queue: "q"}, false)
			if err == nil && test.purge {
				u, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
			}
			if err != nil {
				t.Fatal(err)
			}
			want(t, "restored", c.empty("q"), test.want)
			want(t, "missing", u.Missing, 3-len(strings.Fields(test.want)))
		})
	}
}

func TestFloorRestsWhileHistoryIsKeptAndWhenIdle(t *testing.T) {
	t.Parallel()
	f := openWith(t, shortHistory)
	release := f.broker.Store().KeepHistory()
	f.traffic(600)
	done := make(chan error)
	go func() { done <- f.broker.Relocate() }()
	f.traffic(200)
	want(t, "floor while the history is kept", f.broker.Store().History().Floor, 0)
	release()
	want(t, "compaction", <-done, nil)
	f.pass()
	f.pass() // the floor's record may have begun a file
	last := f.broker.LastInLog()
	f.pass()
	want(t, "records of an idle broker", f.operationsAfter(last), []string{})
	want(t, "first record", f.broker.FirstInLog(), f.broker.Store().History().Floor)
}
