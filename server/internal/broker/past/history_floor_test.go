package past_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

func rejectBacklog(c *coretest.Client) {
	c.Drain("q")
	c.Ch.Settle(0, coretest.Backlog, true, queue.Rejected)
	c.MustFlush()
}

func deadLetterBacklog(c *coretest.Client) {
	rejectBacklog(c)
	c.F.Eventually("dead letters", func() bool { return c.Ready("dead") == coretest.Backlog })
}

var removals = []struct {
	name      string
	arguments amqp.Table
	remove    func(*coretest.Client)
}{
	{"purge", nil, func(c *coretest.Client) { c.MustPurge("q") }},
	{"deletion", nil, func(c *coretest.Client) {
		_, err := c.DeleteQueue("q", false, false)
		coretest.Want(c.F, "delete", err, nil)
	}},
	{"rejection", nil, rejectBacklog},
	{"dead letters", coretest.DeadLetters, deadLetterBacklog},
}

func TestHistoryCountsFromTheRemoval(t *testing.T) {
	t.Parallel()
	cfg := coretest.ShortHistory
	cfg.RetainBytes *= 2 // dead letters take four files
	for _, removal := range removals {
		for name, reopen := range map[string]func(*coretest.Fixture){
			"running":    func(*coretest.Fixture) {},
			"crash":      func(f *coretest.Fixture) { f.Crash() },
			"checkpoint": (*coretest.Fixture).Restart,
			"snapshot":   func(f *coretest.Fixture) { f.Traffic(70); f.Crash(coretest.LoseIndex) },
			"rebuilt index": func(f *coretest.Fixture) {
				f.Stop()
				_, _, err := broker.RebuildIndex(f.Config)
				coretest.Want(f, "rebuild", err, nil)
				f.Start()
			},
		} {
			t.Run(removal.name+", "+name, func(t *testing.T) {
				t.Parallel()
				f := coretest.OpenWith(t, cfg)
				removal.remove(f.OldBacklog(removal.arguments))
				f.FlushJournal()
				before := f.Broker.Internals().Store.History()
				reopen(f)
				coretest.Want(t, "holds", f.Broker.Internals().Store.History().Holds, before.Holds)
				f.Pass()
				c := f.Client()
				u, err := c.Undo(past.Query{Queue: "q"}, false)
				if err != nil || u.Partial {
					t.Fatalf("undo: %+v, %v", u.Lost, err)
				}
				coretest.Want(t, "messages and dead letters", []int{c.Ready("q"), c.Ready("dead")}, []int{coretest.Backlog, 0})
			})
		}
	}
}

func TestRemovedMessagesGoWithTheRecordOfTheirRemoval(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.OldBacklog(amqp.Table{"x-max-length": int32(coretest.Backlog)})
	c.Send("q", slices.Repeat([]string{"pushes an old one out"}, coretest.Backlog)...)
	f.Pass()
	coretest.Want(t, "first record after the length limit dropped the backlog", f.Broker.Log().First(), 1)
	c.MustPurge("q")
	f.OutliveHistory()
	f.Pass()
	coretest.Want(t, "first record", f.Broker.Log().First(), f.Broker.Internals().Store.History().Floor)
}

func TestAcknowledgedMessagesAreNotHeld(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.OldBacklog(nil)
	c.Drain("q")
	c.Ack(coretest.Backlog, true)
	f.Pass()
	coretest.Want(t, "first record", f.Broker.Log().First(), f.Broker.Internals().Store.History().Floor)
}

func TestEarlierRemovalDoesNotCutAnUndoShort(t *testing.T) {
	t.Parallel()
	for _, second := range []string{"small", "large"} {
		t.Run(second, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, coretest.ShortHistory)
			c := f.Client()
			c.Durable("large")
			c.Durable("small")
			const messages = 80
			for range messages {
				c.Send("large", strings.Repeat("x", 12_000))
				c.Send("small", strings.Repeat("x", 4000))
			}
			f.OutliveHistory()
			c.MustPurge("large")
			f.Pass()
			first := f.Broker.Log().Last()
			// The floor moves only to files that begin with a topology snapshot, which a busy log may leave out.
			between := func(s wal.SegmentInfo) bool { return s.Base > first && !s.Continues }
			for !slices.ContainsFunc(f.Broker.Log().Segments(), between) {
				f.Traffic(30)
			}
			f.Traffic(150)
			if second == "large" { // the same messages leave twice
				c.UndoLast("large", past.Purge)
			}
			c.MustPurge(second)
			for ; f.Broker.Internals().Store.History().Floor <= first; f.Pass() {
				f.Traffic(30)
			}
			coretest.Want(t, "restored", c.UndoLast(second, past.Purge).Count, messages)
		})
	}
}

func TestRepeatedRemovalsDoNotStopCompaction(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	c := f.Client()
	const queues = 30
	name := func(i int) string { return strings.Repeat("q", i+1) }
	for i := range queues {
		c.Send(c.Durable(name(i)), "old")
	}
	var sizes []int64
	for i := range queues { // each purge spans the whole log
		c.Send(name(i), "new")
		c.MustPurge(name(i))
		f.Traffic(120)
		f.Pass()
		sizes = append(sizes, 0)
		for _, file := range f.Broker.Log().Segments() {
			sizes[i] += file.Size
		}
	}
	// Compaction waits until it is worth its cost, so the size rises and falls over a few passes.
	if size := slices.Min(sizes[queues-5:]); size > 4*coretest.ShortHistory.RetainBytes {
		t.Errorf("the log has %d bytes of %d written", size, f.Broker.Log().Written())
	}
}

func TestUndoRestoresWhatALowDiskHasLeft(t *testing.T) {
	t.Parallel()
	for _, removal := range removals {
		t.Run(removal.name, func(t *testing.T) {
			t.Parallel()
			cfg, disk := coretest.WithDisk(coretest.ShortHistory)
			f := coretest.OpenWith(t, cfg)
			c := f.OldBacklog(removal.arguments)
			removal.remove(c)
			f.Pass()
			disk.Resize(f.Broker.Log().TotalsFrom(0).Bytes + cfg.SegmentSize) // less than the headroom
			f.Pass()
			u, err := c.Undo(past.Query{Queue: "q"}, false)
			if err != nil || !u.Partial || u.Count == 0 || u.Missing == 0 || u.Kind != past.Rejection && u.Count+u.Missing != coretest.Backlog {
				t.Fatalf("undo: %+v, %v", u.Lost, err)
			}
			f.Crash(f.Verifies(), coretest.LoseIndex)
			c = f.Client()
			coretest.Want(t, "messages", c.Ready("q"), u.Count)
			if removal.arguments != nil {
				coretest.Want(t, "dead letters of the missing messages", c.Ready("dead"), coretest.Backlog-u.Count)
			}
		})
	}
}

func TestDiskAlarmGivesHistoryUpWithoutTraffic(t *testing.T) {
	t.Parallel()
	cfg, free := coretest.WithFreeSpace(coretest.ShortHistory)
	cfg.CheckpointEvery, cfg.Alarms.Every = 5*time.Millisecond, 5*time.Millisecond
	f := coretest.OpenWith(t, cfg)
	c := f.Client()
	c.Durable("q")
	for range 3 * coretest.Backlog {
		c.Send("q", strings.Repeat("x", 10_000))
	}
	c.MustPurge("q")
	f.Eventually("a checkpoint", func() bool { return f.Sealed() && f.Broker.Checkpointed() == f.Broker.Log().Last() })
	coretest.Want(t, "first record", f.Broker.Log().First(), 1)
	free.Store(0)
	f.Eventually("retirement", func() bool { return len(f.Broker.Log().Segments()) <= 2 })
}

func TestSpaceIsFreedWhenTheFloorCannotBeLogged(t *testing.T) {
	t.Parallel()
	cfg, free := coretest.WithFreeSpace(coretest.ShortHistory)
	var full atomic.Bool
	cfg.Disk.WriteAt = coretest.FailWrites(&full, schema.RaiseFloor, unix.ENOSPC)
	f := coretest.OpenWith(t, cfg)
	f.OldBacklog(nil).MustPurge("q")
	f.Pass()
	floor := f.Broker.Internals().Store.History().Floor
	full.Store(true)
	free.Store(0)
	f.Eventually("the freeing of files above the logged floor", func() bool { f.Pass(); return f.Broker.Log().TotalsFrom(0).Bytes < 2*cfg.SegmentSize })
	coretest.Want(t, "floor", f.Broker.Internals().Store.History().Floor, floor)
	full.Store(false)
	free.Store(1 << 40)
}

func TestRestoresStopAtTheFloorEvenIfTheLogHasMore(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30, KeepUnroutable: true})
	c := f.Client()
	c.Durable("q")
	send := func(body string) {
		c.Send("q", body)
		c.Post("amq.fanout", "", coretest.Persistent, body)
	}
	send("below")
	floor := f.Broker.Log().Last() + 1
	send("above")
	c.MustPurge("q")
	coretest.Want(t, "floor", f.RaiseFloor(state.Floor{Record: floor, Released: []segment.Range{{From: 1, To: floor - 1}}}), nil)

	u, err := c.Undo(past.Query{Queue: "q"}, false)
	coretest.Want(t, "undo", err, nil)
	coretest.Want(t, "undone and missing", []any{c.Drain("q"), u.Missing}, []any{"above", 1})
	err = c.BindQueue("amq.fanout", c.Durable("backfilled"), "", amqp.Table{"x-backfill-from": int64(floor - 1)})
	coretest.Want(t, "backfill from below is refused", err != nil && strings.Contains(err.Error(), "are no longer in the log"), true)
	coretest.Want(t, "backfill", c.BindQueue("amq.fanout", "backfilled", "", amqp.Table{"x-backfill-from": "first"}), nil)
	coretest.Want(t, "backfilled", c.Drain("backfilled"), "above")
	coretest.Want(t, "rescue", c.BindQueue("amq.fanout", c.Durable("rescued"), "", amqp.Table{"x-rescue": true}), nil)
	coretest.Want(t, "rescued", c.Drain("rescued"), "above")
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
			var f *coretest.Fixture
			if test.alone {
				f = coretest.OpenWith(t, coretest.ShortHistory)
			} else {
				f, _ = coretest.Lead(t, coretest.ShortHistory)
			}
			c := f.Client()
			c.Queue(test.before)
			c.SendTransient("q", "transient")
			c.Send("q", "persistent")
			f.OutliveHistory()
			c.SendTransient("q", "recent")
			if test.purge {
				c.MustPurge("q")
			}
			_, err := c.DeleteQueue("q", false, false)
			coretest.Want(t, "delete", err, nil)
			c.Queue(test.after)
			u, err := c.Undo(past.Query{Queue: "q"}, false)
			if err == nil && test.purge {
				u, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
			}
			if err != nil {
				t.Fatal(err)
			}
			coretest.Want(t, "restored", c.Empty("q"), test.want)
			coretest.Want(t, "missing", u.Missing, 3-len(strings.Fields(test.want)))
		})
	}
}

func TestFloorRestsWhileHistoryIsKeptAndWhenIdle(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.ShortHistory)
	release := f.Broker.Internals().Store.KeepHistory()
	f.Traffic(600)
	done := make(chan error)
	go func() { done <- f.Compact() }()
	f.Traffic(200)
	coretest.Want(t, "floor while the history is kept", f.Broker.Internals().Store.History().Floor, 0)
	release()
	coretest.Want(t, "compaction", <-done, nil)
	f.Pass()
	f.Pass() // the floor's record may have begun a file
	last := f.Broker.Log().Last()
	f.Pass()
	coretest.Want(t, "records of an idle broker", f.OperationsAfter(last), []string{})
	coretest.Want(t, "first record", f.Broker.Log().First(), f.Broker.Internals().Store.History().Floor)
}
