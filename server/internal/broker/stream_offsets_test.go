package broker_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// repairLog replaces the damaged files of a stopped broker's log.
func repairLog(f *coretest.Fixture) {
	f.Helper()
	if err := wal.Repair(f.Context(), filepath.Join(f.Config.Data, "log"), f.TempDir(), slog.New(slog.DiscardHandler), func(wal.Repaired) error { return nil }); err != nil {
		f.Fatal(err)
	}
}

// loseRecords restarts the broker without its index, and without the first record that contains each text.
func loseRecords(f *coretest.Fixture, texts ...string) {
	f.Helper()
	f.Stop()
	for _, text := range texts {
		flipBitIn(f, text)
	}
	repairLog(f)
	coretest.LoseIndex(f.Config.Data)
	f.Start()
}

// deleteAndUndo deletes a queue and brings it back.
func deleteAndUndo(c *coretest.Client, name string) {
	c.F.Helper()
	c.DiscardQueue(name)
	if _, err := c.Undo(past.Query{Queue: name}, false); err != nil {
		c.F.Fatal(err)
	}
}

func TestLostMessagesLeaveGapsInAStream(t *testing.T) {
	t.Parallel()
	later := map[string]func(*coretest.Fixture){
		"compaction": func(f *coretest.Fixture) {
			f.Stop()
			if _, err := broker.Compact(f.Context(), broker.Config{Data: f.Config.Data}, true); err != nil {
				f.Fatal(err)
			}
			coretest.LoseIndex(f.Config.Data)
			f.Start()
		},
		"backup": func(f *coretest.Fixture) {
			to := filepath.Join(f.TempDir(), "backup")
			if _, err := f.Broker.Backup(f.Context(), to); err != nil {
				f.Fatal(err)
			}
			f.Stop()
			f.Config.Data = to
			f.Start()
		},
		"undo": func(f *coretest.Fixture) { deleteAndUndo(f.Client(), "s") },
		"two undos and a crash": func(f *coretest.Fixture) {
			deleteAndUndo(f.Client(), "s")
			deleteAndUndo(f.Client(), "s")
			f.Crash(coretest.LoseIndex)
		},
	}
	for _, end := range coretest.Ends {
		later[end.Name] = end.End
	}
	for name, then := range later {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			c := f.Client()
			c.Stream("s", nil)
			reader := f.ReadStream("s", "worker", nil)
			c.SendConfirmed("s", "a lost-first", "b", "c lost-between", "d", "e", "f lost-last")
			offsets(reader, 6)
			reader.Ack(4, true)
			loseRecords(f, "lost-first", "lost-between", "lost-last")
			then(f)
			f.Client().SendConfirmed("s", "g")
			coretest.Want(t, "all", offsets(f.ReadStream("s", "c", "first"), 4), "1=b 3=d 4=e 6=g")
			coretest.Want(t, "from a gap", offsets(f.ReadStream("s", "c", int64(2)), 3), "3=d 4=e 6=g")
			coretest.Want(t, "from its place", offsets(f.ReadStream("s", "worker", nil), 2), "4=e 6=g")
			filtered := f.Client()
			filtered.MustConsume("s", queue.Consumer{Tag: "c", Limit: 10, Arguments: amqp.Table{
				"x-stream-offset": "first", "x-stream-filter": "x", "x-stream-match-unfiltered": true,
			}})
			coretest.Want(t, "through a filter", offsets(filtered, 4), "1=b 3=d 4=e 6=g")
		})
	}
}

func TestLostFileLeavesAGapInEachStream(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	const streams = 20 // enough for a route set
	for i := range streams {
		name := fmt.Sprint("s", i)
		c.Stream(name, nil)
		c.Bind("amq.fanout", name, "")
	}
	c.SendConfirmed("s1", "own")
	for _, body := range []string{"a", "b in-lost-file", "c"} {
		c = f.Client()
		c.Post("amq.fanout", "", coretest.Persistent, body)
		f.Restart()
	}
	f.Stop()
	if err := os.Remove(flipBitIn(f, "in-lost-file")); err != nil {
		t.Fatal(err)
	}
	repairLog(f)
	coretest.LoseIndex(f.Config.Data)
	f.Start()
	coretest.Want(t, "one", offsets(f.ReadStream("s0", "c", "first"), 2), "0=a 2=c")
	coretest.Want(t, "another", offsets(f.ReadStream("s1", "c", "first"), 3), "0=own 1=a 3=c")
}

func TestMessageLostAfterAnUndoLeavesAGap(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", nil)
	c.SendConfirmed("s", "a", "b lost-between", "c", "d lost-last")
	deleteAndUndo(c, "s")
	loseRecords(f, "lost-between", "lost-last")
	f.Client().SendConfirmed("s", "e")
	coretest.Want(t, "all", offsets(f.ReadStream("s", "c", "first"), 3), "0=a 2=c 4=e")
}

func TestPartialUndoOfAStreamKeepsItsOffsets(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", nil)
	c.SendConfirmed("s", "a lost-first", "b")
	deleteAndUndo(c, "s")
	c.SendConfirmed("s", "c lost-between", "d", "e lost-last")
	c.DiscardQueue("s")
	loseRecords(f, "lost-first", "lost-between", "lost-last")
	c = f.Client()
	if _, err := c.Undo(past.Query{Queue: "s"}, false); err != nil {
		t.Fatal(err)
	}
	c.SendConfirmed("s", "f")
	coretest.Want(t, "restored", offsets(f.ReadStream("s", "c", "first"), 3), "1=b 3=d 5=f")
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "replayed", offsets(f.ReadStream("s", "c", "first"), 3), "1=b 3=d 5=f")
}

func TestOffsetsOutlastALostRecordOfRetention(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", twoTinyMessages)
	c.SendConfirmed("s", "a", "b", "c", "d")
	f.Eventually("retention", func() bool { return c.Ready("s") == 2 })
	loseRecords(f, "\x05first")
	coretest.Want(t, "all", offsets(f.ReadStream("s", "c", "first"), 2), "2=c 3=d")
}

func TestConcurrentPublishersStateTheOffsetsThatConsumersSee(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Client().Stream("s", nil)
	first, second := f.Client(), f.Client()
	first.Stage(first.Ch, "", "s", coretest.Persistent, "staged-first")
	second.SendConfirmed("s", "a", "b")
	first.MustFlush()
	all := "0=a 1=b 2=staged-first"
	coretest.Want(t, "before", offsets(f.ReadStream("s", "c", "first"), 3), all)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "after", offsets(f.ReadStream("s", "c", "first"), 3), all)
}

func TestFirstPlaceOfAStreamConsumerIsSafeBeforeItStarts(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		c := f.Client()
		c.Stream("s", nil)
		c.SendConfirmed("s", "before")
		q := f.Broker.VHost("/").QueueNamed("s")
		if err := c.Consume("s", &queue.Consumer{Tag: "worker", Session: c.Ch.Session, Limit: 1}, func() {
			coretest.Want(t, "places", q.AsStream().State().Places, map[string]uint64{"worker": 1})
		}); err != nil {
			t.Fatal(err)
		}
		c.Disconnect()
		f.Client().SendConfirmed("s", "a")
		coretest.Want(t, "unacknowledged", offsets(f.ReadStream("s", "worker", nil), 1), "1=a")
		end(f)
		f.Client().SendConfirmed("s", "b")
		coretest.Want(t, "successor", offsets(f.ReadStream("s", "worker", nil), 2), "1=a 2=b")
	})
}

func TestOnlyRememberedConsumersGetAPlace(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Stream("s", nil)
	for _, offset := range []any{"first", "last", "next", int64(0), amqp.Timestamp(1), "1h"} {
		f.ReadStream("s", "named", offset)
	}
	f.ReadStream("s", "amq.ctag-made", nil)
	c.Ch.SetLimit(1)
	if err := c.Consume("s", &queue.Consumer{Tag: "refused", Session: c.Ch.Session, Limit: 1}, func() {}); err == nil {
		t.Error("a shared limit is not refused")
	}
	f.FlushJournal()
	coretest.Want(t, "places", len(f.Broker.VHost("/").QueueNamed("s").AsStream().State().Places), 0)
}

func TestFullDiskDoesNotStopNewStreamConsumers(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c := f.Client()
	c.Stream("s", nil)
	q := f.Broker.VHost("/").QueueNamed("s")
	disk.Full.Store(true)
	c.Fill("s")
	var tag string
	for i, logged := 0, true; logged; i++ { // until the places have used up the reserve
		tag = fmt.Sprint(i, strings.Repeat("x", 240))
		f.ReadStream("s", tag, nil)
		_, logged = q.AsStream().State().Places[tag]
	}
	disk.Full.Store(false)
	f.Eventually("the place is logged", func() bool {
		_, logged := q.AsStream().State().Places[tag]
		return logged
	})
}
