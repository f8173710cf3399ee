package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestTinyCompactedFilesAreMerged(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10})
	c := f.Client()
	c.Durable("slow")
	for range 60 {
		c.Send("slow", "stays")
		f.Traffic(15)
		f.Pass()
	}
	f.Compacted()
	if files := f.Broker.Log().Segments(); len(files) > 20 {
		t.Errorf("the log has %d files for 60 small messages", len(files))
	}
}

func TestMessagesOfASlowQueueOutliveTheirFiles(t *testing.T) {
	t.Parallel()
	var sent []string
	for i := range 40 {
		sent = append(sent, fmt.Sprint("m", i))
	}
	for _, end := range coretest.Ends {
		t.Run(end.Name, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, coretest.SmallFiles)
			c := f.Client()
			c.Durable("slow")
			for i, body := range sent {
				c.SendConfirmed("slow", body)
				f.Traffic(25)
				if i%7 == 6 {
					f.Pass()
				}
			}
			f.Compacted()
			// Each compaction may leave a small file, and a slow machine makes more of them in the background.
			if files, runs := logFiles(f), int(f.Broker.CompactionStats().Runs); files > runs+5 {
				t.Errorf("the log has %d files after %d compactions", files, runs)
			}
			size := int64(0)
			for _, file := range f.Broker.Log().Segments() {
				size += file.Size
			}
			if size > 6*coretest.SmallFiles.SegmentSize { // a MB went by
				t.Errorf("the log has %d bytes", size)
			}
			end.End(f)
			c = f.Client()
			coretest.Want(t, "messages", strings.ReplaceAll(c.Drain("slow"), "+", ""), strings.Join(sent, " "))
		})
	}
}

// logFiles counts the files that hold records.
func logFiles(f *coretest.Fixture) int {
	f.Helper()
	entries, err := os.ReadDir(f.Config.Data + "/log")
	if err != nil {
		f.Fatal(err)
	}
	n := 0
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), "spare-") {
			n++
		}
	}
	return n
}

func TestWhatIsSettledAfterACheckpointDoesNotReturnThroughAnOlderView(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("q")
		c.SendConfirmed("q", "a", "b", "c", "d")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 4})
		coretest.Want(f, "delivered", c.Received(4), "a b c d")
		f.Traffic(200)
		f.FlushJournal()
		f.Seal() // knows all four
		c.Ack(1, false)
		c.Ack(3, false)
		if err := f.Compact(); err != nil { // does not keep a and c
			f.Fatal(err)
		}
		c.Ack(4, false)
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("q"), "b+")
	})
}

func TestMessagesInTheHandsOfConsumersOutliveTheirFiles(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("held")
		c.SendConfirmed("held", "a", "b", "c")
		c.MustConsume("held", queue.Consumer{Tag: "c"})
		coretest.Want(f, "delivered", c.Received(3), "a b c")
		f.Traffic(200)
		f.Pass()
		c.Ch.Settle(0, 2, false, queue.Returned)
		c.MustFlush()
		coretest.Want(f, "given back and delivered again", c.Received(1), "b+")
		c.Ack(1, false)
		f.Traffic(200)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("held"), "b+ c+")
	})
}

func TestDeliveriesThatWaitToBeSentOutliveTheirFiles(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	c.SendConfirmed("q", "a", "b", "c")
	f.Traffic(200)
	f.Pass()
	f.Compacted()
	coretest.Want(t, "settled, and read after the relocation", c.Received(3), "a b c")
	f.Traffic(200)
	f.Pass()
}

func TestOpenTransactionOutlivesTheFilesOfWhatItSettles(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("q")
		c.SendConfirmed("q", "a", "b", "c")
		tx := c.Channel(2)
		if err := tx.SelectTx(); err != nil {
			f.Fatal(err)
		}
		c.MustConsume("q", queue.Consumer{Tag: "c", Session: tx.Session})
		coretest.Want(f, "delivered", c.Received(3), "a b c")
		tx.Settle(0, 1, false, queue.Acked)
		c.MustFlush()
		f.Traffic(200)
		f.Pass()
		tx.Rollback()
		tx.Settle(0, 2, false, queue.Acked)
		c.MustFlush()
		if err := tx.Commit(); err != nil {
			f.Fatal(err)
		}
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "messages", c.Drain("q"), "a+ c+")
	})
}

func TestMessagesThatExchangesKeepOutliveTheirFiles(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.DelayedExchange("later", "fanout", "q", "")
		c.Stage(c.Ch, "later", "", coretest.Delay(coretest.AnHour, nil), "delayed")
		c.Exchange(topology.ExchangeDeclaration{
			Name: "recent", Type: "x-recent-history", Durable: true, Arguments: amqp.Table{"x-recent-history-length": int32(2)},
		})
		for _, body := range []string{"a", "b", "c"} {
			c.Stage(c.Ch, "recent", "", coretest.Persistent, body)
		}
		c.MustFlush()
		f.Traffic(200)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "held", f.Held("/"), 3)
		c.Durable("new")
		c.Bind("recent", "new", "")
		coretest.Want(f, "history", c.Drain("new"), "b c")
	})
}

func TestDeadLettersThatWaitOutliveTheirFiles(t *testing.T) { // DLX-11
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Exchange(topology.ExchangeDeclaration{Name: "dlx", Type: "fanout", Durable: true})
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
			"x-queue-type": "quorum", "x-dead-letter-exchange": "dlx", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
		}})
		c.SendConfirmed("q", "a", "b")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 1})
		coretest.Want(f, "delivered", c.Received(1), "a")
		c.Ch.Settle(0, 1, false, queue.Rejected)
		c.MustFlush()
		f.Traffic(200)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("letters")
		c.Bind("dlx", "letters", "")
		c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 1})
		got := c.Received(1)
		if got == "a+" { // the crash took its death, which comes again
			c.Ch.Settle(0, 1, false, queue.Rejected)
			c.MustFlush()
		}
		c.MustConsume("letters", queue.Consumer{Tag: "l", NoAck: true})
		if got == "a+" {
			coretest.Want(f, "next, and the letter", sortedWords(c.Received(2)), "a b+")
		} else {
			coretest.Want(f, "the letter", c.Received(1), "a")
		}
	})
}

func TestFanOutKeepsAMessageForTheQueuesThatStillWantIt(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		for i := range 20 { // so many that the log writes their list once
			name := fmt.Sprint("q", i)
			c.Durable(name)
			c.Bind("amq.fanout", name, "")
		}
		for _, body := range []string{"a", "b"} {
			c.Stage(c.Ch, "amq.fanout", "", coretest.Persistent, body)
		}
		c.MustFlush()
		for i := range 19 {
			c.MustPurge(fmt.Sprint("q", i))
		}
		f.Traffic(200)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		for i := range 19 {
			coretest.Want(f, "ready", c.Ready(fmt.Sprint("q", i)), 0)
		}
		coretest.Want(f, "messages", strings.ReplaceAll(c.Drain("q19"), "+", ""), "a b")
	})
}

func TestQueuesAndBindingsOutliveTheirFiles(t *testing.T) {
	coretest.AfterEachCompaction(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Durable("pin")
		c.SendConfirmed("pin", "p")
		f.Traffic(100)
		c.Durable("kept")
		c.Durable("gone")
		c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "direct", Durable: true, AutoDelete: true})
		c.Bind("x", "gone", "k")
		c.Bind("amq.direct", "kept", "k")
		c.SendConfirmed("gone", "lost")
		if _, err := c.DeleteQueue("gone", false, false); err != nil { // and x with it
			f.Fatal(err)
		}
		f.Traffic(100)
		c.Durable("gone")
		c.SendConfirmed("gone", "found")
		f.Traffic(200)
		f.Pass()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		coretest.Want(f, "of the second queue of its name", strings.TrimSuffix(c.Drain("gone"), "+"), "found")
		coretest.Want(f, "routed", c.Stage(c.Ch, "amq.direct", "k", coretest.Persistent, "m"), true)
		if err := c.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Passive: true}); err == nil {
			f.Error("the exchange that deleted itself is back")
		}
		c.MustFlush()
		coretest.Want(f, "ready", c.Ready("kept"), 1)
	})
}

// failCompaction returns a WriteAt that fails for old-generation files while failing returns true.
func failCompaction(failing func() bool) func(*os.File, []byte, int64) (int, error) {
	return func(file *os.File, p []byte, offset int64) (int, error) {
		if failing() && strings.Contains(file.Name(), ".old") {
			return 0, errors.New("injected")
		}
		return file.WriteAt(p, offset)
	}
}

// A relocation that the disk fails is given up: nothing is lost by it, and the next one works.
func TestRelocationThatFailsChangesNothing(t *testing.T) {
	t.Parallel()
	cfg := coretest.SmallFiles
	var fails atomic.Bool
	cfg.Disk.WriteAt = failCompaction(fails.Load)
	f := coretest.OpenWith(t, cfg)
	c := f.Client()
	c.Durable("q")
	c.SendConfirmed("q", "a", "b")
	fails.Store(true) // before any file is full, because passes also run in the background
	f.Traffic(200)
	f.FlushJournal()
	f.Seal()
	if err := f.Compact(); err == nil {
		t.Fatal("a relocation worked without a disk")
	}
	coretest.Want(t, "relocations", f.Broker.CompactionStats().Runs, 0)
	fails.Store(false)
	f.Pass()
	f.Compacted()
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "messages", strings.ReplaceAll(c.Drain("q"), "+", ""), "a b")
}

// Whenever the machine stops during a relocation, what it leaves is enough, with an index and without.
func TestCrashAtEachStepOfARelocation(t *testing.T) {
	t.Parallel()
	cfg := coretest.SmallFiles
	var f *coretest.Fixture
	var copies []string // guarded by copying
	var copying sync.Mutex
	var watching atomic.Bool
	cfg.Disk.WriteAt = failCompaction(func() bool { return !watching.Load() }) // a background pass must not do the work unobserved
	cfg.Disk.Datasync = func(file *os.File) error {
		copying.Lock()
		defer copying.Unlock()
		if watching.Load() && (strings.Contains(file.Name(), ".old") || strings.HasSuffix(file.Name(), "log")) {
			copies = append(copies, f.CopyData())
		}
		return file.Sync()
	}
	f = coretest.OpenWith(t, cfg)
	c := f.Client()
	c.Durable("q")
	c.SendConfirmed("q", "a", "b", "c")
	c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 3})
	coretest.Want(t, "delivered", c.Received(3), "a b c")
	f.Traffic(200)
	f.FlushJournal()
	f.Seal()
	c.Ack(2, false)
	f.FlushJournal()
	watching.Store(true)
	if err := f.Compact(); err != nil {
		t.Fatal(err)
	}
	watching.Store(false)
	f.Compacted()
	copies = append(copies, f.CopyData())
	if len(copies) < 3 {
		t.Fatalf("%d steps", len(copies))
	}
	for i, data := range copies {
		for _, index := range []bool{true, false} {
			cfg := cfg
			cfg.Data, cfg.Disk, cfg.CheckpointEvery = data, wal.Disk{}, f.Config.CheckpointEvery
			if !index {
				coretest.LoseIndex(data)
			}
			again := &coretest.Fixture{TB: t, Config: cfg}
			again.Start()
			c := again.Client()
			coretest.Want(t, fmt.Sprintf("messages after step %d of %d, index: %t", i+1, len(copies), index), c.Drain("q"), "a+ c+")
			again.Stop()
		}
	}
	t.Logf("crash: 1 rounds, %d cut points, %d faults, %d looked for, 0 lost", len(copies), 2*len(copies), 4*len(copies))
}

// A file that is damaged is not given up, and does not keep others from being relocated.
func TestDamagedFilesAreNotRelocated(t *testing.T) {
	for name, harm := range map[string]func(f *coretest.Fixture){
		"damaged": func(f *coretest.Fixture) {
			f.Stop()
			flipBitIn(f, "needle in a haystack")
			f.Start()
		},
		"not to be read": func(f *coretest.Fixture) {
			if err := os.Truncate(fileWith(f, "needle in a haystack"), segment.HeaderSize); err != nil {
				f.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) { testSpoiltFile(t, harm) })
	}
}

func testSpoiltFile(t *testing.T, harm func(f *coretest.Fixture)) {
	t.Parallel()
	f := coretest.OpenWith(t, coretest.SmallFiles)
	c := f.Client()
	c.Durable("q")
	c.SendConfirmed("q", "a")
	f.Traffic(150)
	c.SendConfirmed("q", "needle in a haystack")
	f.Traffic(150)
	f.Eventually("seals", f.Sealed) // without a checkpoint, behind which the file might be relocated first
	harm(f)
	c = f.Client()
	f.Traffic(100)
	f.FlushJournal()
	f.Seal()
	failures := 0
	for range 5 {
		if err := f.Compact(); err != nil {
			failures++
		}
	}
	f.Compacted()
	if failures > 2 { // the relocator makes attempts by itself too
		t.Errorf("%d attempts failed, want 2: with its group, and by itself", failures)
	}
	coretest.Want(t, "ready", c.Ready("q"), 2)
	c.Disconnect()
	f.Broker.Close() // the log cannot be verified
	f.Broker = nil
}

// fileWith is the log's file that holds a text.
func fileWith(f *coretest.Fixture, text string) string {
	f.Helper()
	files, err := filepath.Glob(filepath.Join(f.Config.Data, "log", "0*.seg"))
	if err != nil {
		f.Fatal(err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			f.Fatal(err)
		}
		if bytes.Contains(data, []byte(text)) {
			return file
		}
	}
	f.Fatalf("%q is not in the log", text)
	return ""
}

func sortedWords(words string) string {
	sorted := strings.Fields(words)
	slices.Sort(sorted)
	return strings.Join(sorted, " ")
}
