package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/rigs/powercut"
	"github.com/millrace-mq/millrace/wal"
)

// leaked has no repeats, so that a compressed block has it too.
const leaked = "Zq7#kV9!wB2$hN5%"

// firstWithBody returns the oldest record with a body, if the log has one.
func firstWithBody(f *coretest.Fixture, body string) (found []segment.Erased) {
	f.Helper()
	f.Succeeds(f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if p, err := r.Publish(); found == nil && err == nil && string(p.Body) == body {
			found = []segment.Erased{{LSN: r.LSN(), Time: r.Time()}}
		}
	}))
	return found
}

// eraseBody erases a message with its copies, and returns the erasure's record.
func eraseBody(f *coretest.Fixture, body string) segment.LSN {
	f.Helper()
	found := firstWithBody(f, body)
	if found == nil {
		f.Fatalf("the log has no message %.20q", body)
	}
	record, err := f.Broker.Eraser.Erase(f.Context(), found, found[0].LSN, access.Author{})
	f.Succeeds(err)
	return record
}

// awaitRewrites waits until the broker says that its files have no bytes of erased messages.
func awaitRewrites(f *coretest.Fixture) {
	f.Helper()
	store := f.Broker.Internals().Store
	f.Eventually("the rewrites", func() bool {
		unfinished := store.History().Erasures
		return len(unfinished) == 0 || store.Erasures.Progress().CleanTo >= unfinished[len(unfinished)-1]
	})
}

// filesWithText searches the raw bytes of the data folder.
func filesWithText(f *coretest.Fixture, text string) (paths []string) {
	f.Helper()
	err := filepath.WalkDir(f.Config.Data, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, []byte(text)) {
			paths = append(paths, path)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // a file was renamed meanwhile
		return filesWithText(f, text)
	}
	f.Succeeds(err)
	return paths
}

func TestAnErasureEndsOnceNoFileHasTheMessage(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", leaked, "b")
	coretest.Want(t, "files before", len(filesWithText(f, leaked)), 1)
	eraseBody(f, leaked)
	coretest.Want(t, "ready", c.Ready("q"), 2)
	f.Eventually("the end", func() bool { return len(f.Broker.Eraser.Unfinished()) == 0 })
	coretest.Want(t, "files", filesWithText(f, leaked), nil)
	f.Eventually("no mark", func() bool {
		marked, err := f.Broker.Log().Eraser.Marked()
		return err == nil && len(marked) == 0
	})
	f.Crash(f.Verifies(), coretest.LoseIndex)
	coretest.Want(t, "queue", f.Client().InOrder("q"), "a b")
	coretest.Want(t, "unfinished", f.Broker.Eraser.Unfinished(), nil)
}

func TestTheUndoOfASeekDoesNotMissErasedMessages(t *testing.T) {
	t.Parallel()
	for _, others := range [][]string{nil, {"a"}} {
		f := coretest.OpenKeeping(t)
		c := f.Client()
		c.SendConfirmed(c.Durable("q"), append(others, leaked)...)
		seek := c.MustSeek("q", coretest.FarAhead)
		eraseBody(f, leaked)
		undone, err := c.Undo(past.Query{Record: seek.Record}, false)
		f.Succeeds(err)
		coretest.Want(t, "partial", undone.Partial, false)
		coretest.Want(t, "queue", c.InOrder("q"), strings.Join(others, " "))
	}
}

func TestAMessageThatWasRewrittenInFlightIsSettledAfterACrash(t *testing.T) {
	t.Parallel()
	f := coretest.OpenKeeping(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), leaked, "a")
	c.TakeOne("q")
	eraseBody(f, leaked)
	awaitRewrites(f)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "queue", f.Client().InOrder("q"), "a")
	f.Stop()
	f.Verifies()(f.Config.Data) // the log's readers count the message until it has a settle
}

// The record of a transient message is stored like a persistent one if it also goes to a quorum queue or a stream.
func TestAnErasedTransientMessageDoesNotReturnToAClassicQueue(t *testing.T) {
	t.Parallel()
	for _, beside := range []string{"classic", "quorum", "stream"} {
		t.Run(beside, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenKeeping(t)
			c := f.Client()
			c.Bind("amq.fanout", c.Queue(topology.QueueDeclaration{Name: "other", Durable: true, Arguments: amqp.Table{"x-queue-type": beside}}), "")
			c.DurableBound("amq.fanout", "waiting", "")
			c.DurableBound("amq.fanout", "consumed", "")
			c.Post("amq.fanout", "", amqp.Properties{}, leaked)
			c.Ack(c.TakeOne("consumed").Tag, false)
			eraseBody(f, leaked)
			f.Eventually("the end", func() bool { return len(f.Broker.Eraser.Unfinished()) == 0 })
			f.Stop()
			coretest.LoseIndex(f.Config.Data)
			f.Start()
			c = f.Client()
			coretest.Want(t, "ready", []int{c.Ready("waiting"), c.Ready("consumed")}, []int{0, 0})
		})
	}
}

func TestAListFromAnotherHistoryErasesNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Send(c.Durable("q"), leaked)
	e := firstWithBody(f, leaked)[0]
	for _, other := range []segment.Erased{{LSN: e.LSN, Time: e.Time + 1}, {LSN: e.LSN + 1000, Time: e.Time}, {}} {
		_, err := f.Broker.Eraser.Erase(t.Context(), []segment.Erased{e, other}, e.LSN, access.Author{})
		coretest.WantError(t, err, refusal.Precondition, fmt.Sprintf("record %d has changed since the search; nothing is erased, so try again", other.LSN))
	}
	coretest.Want(t, "queue", c.InOrder("q"), leaked)
}

func TestAFullDiskDelaysTheRewriteAndLosesNothing(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	cfg := coretest.SmallFiles
	cfg.Disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
		if full.Load() && strings.HasSuffix(file.Name(), ".old.tmp") { // the segments have their blocks already
			return 0, unix.ENOSPC
		}
		return file.WriteAt(p, at)
	}
	f := coretest.OpenWith(t, cfg)
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", leaked, "b")
	full.Store(true)
	eraseBody(f, leaked)
	for range 2 {
		f.Eventually("the reason", func() bool {
			return strings.Contains(fmt.Sprint(f.Broker.Eraser.Unfinished()), "the disk is too full for the rewrite")
		})
		coretest.Want(t, "files", len(filesWithText(f, leaked)), 1)
		coretest.Want(t, "queue", f.Client().InOrder("q"), "a b")
		f.Restart()
	}
	full.Store(false)
	awaitRewrites(f)
	coretest.Want(t, "files", filesWithText(f, leaked), nil)
	coretest.Want(t, "queue", f.Client().InOrder("q"), "a b")
}

// The power is cut at each disk operation of an erasure, or in a short run at some of them.
func TestAnErasedMessageDoesNotReturnAfterAPowerCut(t *testing.T) {
	t.Parallel()
	data := filepath.Join(t.TempDir(), "data")
	m := newMachine(t, data)
	f := coretest.OpenAt(t, data, broker.Config{SegmentSize: 64 << 10, RetainBytes: 1 << 30, Sync: wal.SyncDisk, Disk: m.log.Log(nil), IndexFS: m.indexFS()})
	c := f.Client()
	c.SendConfirmed(c.Durable("q"), "a", leaked, "b")

	var cuts []func()
	var returned atomic.Bool
	operations, stride, chance := 0, testsize.Pick(5, 1, 1), rand.New(rand.NewPCG(*powerSeed, 5))
	cut := func(log powercut.Paused) {
		folder, promised, withIndex := filepath.Join(filepath.Dir(data), fmt.Sprint("cut", len(cuts))), returned.Load(), len(cuts)%3 < 2
		index, err := m.cut(log, folder, chance)
		cuts = append(cuts, func() {
			f.Succeeds(err)
			cfg := broker.Config{Data: folder, SegmentSize: 64 << 10, RetainBytes: 1 << 30, CheckpointEvery: time.Hour}
			if withIndex {
				cfg.IndexFS, err = index()
				f.Succeeds(err)
			}
			checkErasureAfterCut(&coretest.Fixture{TB: t, Config: coretest.WithoutSyncs(cfg)}, promised)
		})
	}
	m.log.BeforeEach(func(log powercut.Paused) {
		if operations++; operations%stride == 0 {
			cut(log)
		}
	})
	eraseBody(f, leaked)
	returned.Store(true)
	m.log.Pause(cut)
	awaitRewrites(f)
	m.log.BeforeEach(func(powercut.Paused) {})
	m.log.Pause(cut)
	for _, check := range cuts {
		check()
	}
	t.Logf("crash: 1 rounds, %d cut points, %d faults, %d looked for, 0 lost", len(cuts), len(cuts), 2*len(cuts))
}

func checkErasureAfterCut(f *coretest.Fixture, promised bool) {
	f.Start()
	defer f.Stop()
	coretest.Want(f, "quarantined", f.Broker.Recovery().Log.Quarantined, nil)
	got := f.Client().InOrder("q")
	if !promised && got == "a "+leaked+" b" {
		return
	}
	coretest.Want(f, "queue in "+f.Config.Data, got, "a b")
	awaitRewrites(f)
	coretest.Want(f, "files", filesWithText(f, leaked), nil)
}
