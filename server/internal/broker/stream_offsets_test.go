package broker_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// repairLog replaces the damaged files of a stopped broker's log.
func (f *fixture) repairLog() {
	f.Helper()
	if err := wal.Repair(f.Context(), filepath.Join(f.cfg.Data, "log"), f.TempDir(), slog.New(slog.DiscardHandler), func(wal.Repaired) error { return nil }); err != nil {
		f.Fatal(err)
	}
}

// loseRecords restarts the broker without its index, and without the first record that contains each text.
func (f *fixture) loseRecords(texts ...string) {
	f.Helper()
	f.stop()
	for _, text := range texts {
		f.flipBitIn(text)
	}
	f.repairLog()
	loseIndex(f.cfg.Data)
	f.start()
}

// deleteAndUndo deletes a queue and brings it back.
func (c *client) deleteAndUndo(name string) {
	c.f.Helper()
	c.discardQueue(name)
	if _, err := c.Undo(past.Query{Queue: name}, false); err != nil {
		c.f.Fatal(err)
	}
}

func TestLostMessagesLeaveGapsInAStream(t *testing.T) {
	t.Parallel()
	later := map[string]func(*fixture){
		"compaction": func(f *fixture) {
			f.stop()
			if _, err := broker.Compact(f.Context(), broker.Config{Data: f.cfg.Data}); err != nil {
				f.Fatal(err)
			}
			loseIndex(f.cfg.Data)
			f.start()
		},
		"backup": func(f *fixture) {
			to := filepath.Join(f.TempDir(), "backup")
			if _, err := f.broker.Backup(f.Context(), to); err != nil {
				f.Fatal(err)
			}
			f.stop()
			f.cfg.Data = to
			f.start()
		},
		"undo": func(f *fixture) { f.client().deleteAndUndo("s") },
		"two undos and a crash": func(f *fixture) {
			f.client().deleteAndUndo("s")
			f.client().deleteAndUndo("s")
			f.crash(loseIndex)
		},
	}
	for _, end := range ends {
		later[end.name] = end.end
	}
	for name, then := range later {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			c := f.client()
			c.stream("s", nil)
			reader := f.readStream("s", "worker", nil)
			c.sendConfirmed("s", "a lost-first", "b", "c lost-between", "d", "e", "f lost-last")
			reader.offsets(6)
			reader.ack(4, true)
			f.loseRecords("lost-first", "lost-between", "lost-last")
			then(f)
			f.client().sendConfirmed("s", "g")
			want(t, "all", f.readStream("s", "c", "first").offsets(4), "1=b 3=d 4=e 6=g")
			want(t, "from a gap", f.readStream("s", "c", int64(2)).offsets(3), "3=d 4=e 6=g")
			want(t, "from its place", f.readStream("s", "worker", nil).offsets(2), "4=e 6=g")
			filtered := f.client()
			filtered.consume("s", queue.Consumer{Tag: "c", Limit: 10, Arguments: amqp.Table{
				"x-stream-offset": "first", "x-stream-filter": "x", "x-stream-match-unfiltered": true,
			}})
			want(t, "through a filter", filtered.offsets(4), "1=b 3=d 4=e 6=g")
		})
	}
}

func TestLostFileLeavesAGapInEachStream(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	const streams = 20 // enough for a route set
	for i := range streams {
		name := fmt.Sprint("s", i)
		c.stream(name, nil)
		c.bind("amq.fanout", name, "")
	}
	c.sendConfirmed("s1", "own")
	for _, body := range []string{"a", "b in-lost-file", "c"} {
		c = f.client()
		c.post("amq.fanout", "", persistent, body)
		f.restart()
	}
	f.stop()
	if err := os.Remove(f.flipBitIn("in-lost-file")); err != nil {
		t.Fatal(err)
	}
	f.repairLog()
	loseIndex(f.cfg.Data)
	f.start()
	want(t, "one", f.readStream("s0", "c", "first").offsets(2), "0=a 2=c")
	want(t, "another", f.readStream("s1", "c", "first").offsets(3), "0=own 1=a 3=c")
}

func TestMessageLostAfterAnUndoLeavesAGap(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", nil)
	c.sendConfirmed("s", "a", "b lost-between", "c", "d lost-last")
	c.deleteAndUndo("s")
	f.loseRecords("lost-between", "lost-last")
	f.client().sendConfirmed("s", "e")
	want(t, "all", f.readStream("s", "c", "first").offsets(3), "0=a 2=c 4=e")
}

func TestPartialUndoOfAStreamKeepsItsOffsets(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", nil)
	c.sendConfirmed("s", "a lost-first", "b")
	c.deleteAndUndo("s")
	c.sendConfirmed("s", "c lost-between", "d", "e lost-last")
	c.discardQueue("s")
	f.loseRecords("lost-first", "lost-between", "lost-last")
	c = f.client()
	if _, err := c.Undo(past.Query{Queue: "s"}, false); err != nil {
		t.Fatal(err)
	}
	c.sendConfirmed("s", "f")
	want(t, "restored", f.readStream("s", "c", "first").offsets(3), "1=b 3=d 5=f")
	f.crash(loseIndex)
	want(t, "replayed", f.readStream("s", "c", "first").offsets(3), "1=b 3=d 5=f")
}

func TestOffsetsOutlastALostRecordOfRetention(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", amqp.Table{"x-max-length-bytes": int64(2), "x-stream-max-segment-size-bytes": int64(2)})
	c.sendConfirmed("s", "a", "b", "c", "d")
	f.eventually("retention", func() bool { return c.ready("s") == 2 })
	f.loseRecords("\x05first")
	want(t, "all", f.readStream("s", "c", "first").offsets(2), "2=c 3=d")
}

func TestConcurrentPublishersStateTheOffsetsThatConsumersSee(t *testing.T) {
	t.Parallel()
	f := open(t)
	f.client().stream("s", nil)
	first, second := f.client(), f.client()
	first.stage(first.ch, "", "s", persistent, "staged-first")
	second.sendConfirmed("s", "a", "b")
	first.flush()
	all := "0=a 1=b 2=staged-first"
	want(t, "before", f.readStream("s", "c", "first").offsets(3), all)
	f.crash(loseIndex)
	want(t, "after", f.readStream("s", "c", "first").offsets(3), all)
}

func TestFirstPlaceOfAStreamConsumerIsSafeBeforeItStarts(t *testing.T) {
	inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
		f := open(t)
		c := f.client()
		c.stream("s", nil)
		c.sendConfirmed("s", "before")
		q := f.broker.VHost("/").QueueNamed("s")
		if err := c.Consume("s", &queue.Consumer{Tag: "worker", Session: c.ch.Session, Limit: 1}, func() {
			want(t, "places", q.AsStream().State().Places, map[string]uint64{"worker": 1})
		}); err != nil {
			t.Fatal(err)
		}
		c.close()
		f.client().sendConfirmed("s", "a")
		want(t, "unacknowledged", f.readStream("s", "worker", nil).offsets(1), "1=a")
		end(f)
		f.client().sendConfirmed("s", "b")
		want(t, "successor", f.readStream("s", "worker", nil).offsets(2), "1=a 2=b")
	})
}

func TestOnlyRememberedConsumersGetAPlace(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.stream("s", nil)
	for _, offset := range []any{"first", "last", "next", int64(0), amqp.Timestamp(1), "1h"} {
		f.readStream("s", "named", offset)
	}
	f.readStream("s", "amq.ctag-made", nil)
	c.ch.SetLimit(1)
	if err := c.Consume("s", &queue.Consumer{Tag: "refused", Session: c.ch.Session, Limit: 1}, func() {}); err == nil {
		t.Error("a shared limit is not refused")
	}
	f.broker.FlushJournal()
	want(t, "places", len(f.broker.VHost("/").QueueNamed("s").AsStream().State().Places), 0)
}

func TestFullDiskDoesNotStopNewStreamConsumers(t *testing.T) {
	t.Parallel()
	f, disk := openFull(t)
	c := f.client()
	c.stream("s", nil)
	q := f.broker.VHost("/").QueueNamed("s")
	disk.full.Store(true)
	c.fill("s")
	var tag string
	for i, logged := 0, true; logged; i++ { // until the places have used up the reserve
		tag = fmt.Sprint(i, strings.Repeat("x", 240))
		f.readStream("s", tag, nil)
		_, logged = q.AsStream().State().Places[tag]
	}
	disk.full.Store(false)
	f.eventually("the place is logged", func() bool {
		_, logged := q.AsStream().State().Places[tag]
		return logged
	})
}
