package broker_test

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// scatteredQueues is how many queues share the files of these tests.
const scatteredQueues = 20

// Each of these keeps the test's files for another reason.
var (
	noHistory   = broker.Config{SegmentSize: 256 << 10}
	someHistory = broker.Config{SegmentSize: 256 << 10, RetainBytes: 1 << 30}
	longHistory = broker.Config{SegmentSize: 256 << 10, RetainTime: 24 * time.Hour}
)

// randomBodies returns bodies of about 1 KiB that hardly compress.
func randomBodies(n int) (bodies []string) {
	for range n {
		var body strings.Builder
		for body.Len() < 1000 {
			body.WriteString(rand.Text())
		}
		bodies = append(bodies, body.String())
	}
	return bodies
}

// dealtTo returns the bodies that fillInTurn gives to one of the scatteredQueues.
func dealtTo(queue int, bodies []string) (dealt []string) {
	for i := queue; i < len(bodies); i += scatteredQueues {
		dealt = append(dealt, bodies[i])
	}
	return dealt
}

func wantQueueHas(f *coretest.Fixture, name string, bodies []string) {
	f.Helper()
	c := f.Client()
	coretest.Want(f, "messages in "+name, c.Ready(name), len(bodies))
	c.MustConsume(name, queue.Consumer{Tag: "c"})
	wantBodies(c, bodies)
}

// wantRegrouped checks that all messages are in regrouped files, also those that were in the active segment.
func wantRegrouped(f *coretest.Fixture) {
	f.Helper()
	for _, file := range f.Broker.Log().Segments() {
		if !file.Complete && file.End > f.Config.SegmentSize/8 {
			f.Fatalf("%s is not regrouped: %+v", filepath.Base(file.Path), file)
		}
	}
}

func TestScatteredBacklogIsRegroupedOnceWithinAMinute(t *testing.T) {
	for name, cfg := range map[string]broker.Config{"no history": noHistory, "some history": someHistory, "long history": longHistory} {
		for _, kind := range []string{"queue", "stream"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				withColdFiles(t, cfg, func(f *coldFixture) {
					bodies := randomBodies(1100)
					check := func() { wantQueueHas(f.Fixture, "q7", dealtTo(7, bodies)) }
					if kind == "stream" {
						for i := range scatteredQueues {
							f.Client().Stream(fmt.Sprint("q", i), nil)
						}
						check = func() { wantBodies(f.ReadStream("q7", "c", "first"), dealtTo(7, bodies)) }
					}
					fillInTurn(f.Fixture, scatteredQueues, bodies)
					coretest.Elapse(time.Minute)
					wantRegrouped(f.Fixture)
					check()
					written := f.Broker.CompactionStats().Written
					coretest.Elapse(48 * time.Hour)
					coretest.Want(f, "bytes rewritten later", f.Broker.CompactionStats().Written, written)
					f.Restart()
					check()
					f.Crash(coretest.LoseIndex)
					check()
					coretest.Elapse(time.Minute)
					wantRegrouped(f.Fixture)
				})
			})
		}
	}
}

func TestAScatteredSegmentIsRegroupedAsSoonAsItIsFull(t *testing.T) {
	for queues, want := range map[int]bool{1: false, scatteredQueues: true} {
		t.Run(fmt.Sprint(queues, " queues"), func(t *testing.T) {
			withColdFiles(t, broker.Config{SegmentSize: 5 << 20}, func(f *coldFixture) {
				bodies := randomBodies(5500)
				fillInTurn(f.Fixture, queues, bodies)
				coretest.Elapse(3 * time.Second)
				coretest.Want(f, "the full segment is regrouped", f.Broker.Log().Segments()[0].Complete, want)
				if want {
					f.Crash(coretest.LoseIndex)
					wantQueueHas(f.Fixture, "q7", dealtTo(7, bodies))
				}
			})
		})
	}
}

// The segment is in the write buffer, where the file system allows that.
func TestARegroupingOfAFullSegmentMayBeInterrupted(t *testing.T) {
	for name, interrupt := range map[string]func(f *coldFixture, resume func()){
		"by a kill, without the index": func(f *coldFixture, resume func()) {
			f.FlushJournal()
			killed := f.CopyData()
			resume()
			f.Stop()
			f.Config.Data = killed
			coretest.LoseIndex(killed)
			f.Start()
			eraseBody(f.Fixture, leaked)
		},
		"by an erasure": func(f *coldFixture, resume func()) {
			eraseBody(f.Fixture, leaked)
			coretest.Elapse(time.Second)
			resume()
		},
		"by a failed write": func(f *coldFixture, resume func()) {
			f.onWrite.Store(new(func() error { return unix.EIO }))
			resume()
			coretest.Elapse(time.Second)
			f.onWrite.Store(nil)
			eraseBody(f.Fixture, leaked)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withColdFiles(t, broker.Config{SegmentSize: 5 << 20, Direct: wal.DirectAlways}, func(f *coldFixture) {
				writing, resume := make(chan struct{}), make(chan struct{})
				f.onWrite.Store(new(func() error { f.onWrite.Store(nil); close(writing); <-resume; return nil }))
				c, bodies, began := f.Client(), randomBodies(5500), time.Now()
				c.SendConfirmed(c.Durable("q0"), leaked)
				fillInTurn(f.Fixture, scatteredQueues, bodies)
				c.SendConfirmed(c.Durable("last"), "confirms all before it")
				<-writing
				coretest.Want(f, "it has begun at once", time.Since(began) < 3*time.Second, true)
				interrupt(f, func() { close(resume) })
				coretest.Elapse(10 * time.Second)
				coretest.Want(f, "unfinished erasures", f.Broker.Eraser.Unfinished(), nil)
				coretest.Want(f, "the erased message", firstWithBody(f.Fixture, leaked), nil)
				coretest.Want(f, "files with its bytes", filesWithText(f.Fixture, leaked), nil)
				f.Crash(f.Verifies())
				for _, q := range []int{0, 7, scatteredQueues - 1} {
					wantQueueHas(f.Fixture, fmt.Sprint("q", q), dealtTo(q, bodies))
				}
			})
		})
	}
}

// consumePromptly has consumers take all but the first few of the scatteredQueues, each second what they have been sent.
func consumePromptly(f *coretest.Fixture, waiting int) (bodies []string) {
	for range 30 {
		round := randomBodies(2 * scatteredQueues)
		fillInTurn(f, scatteredQueues, round)
		coretest.Elapse(time.Second)
		c := f.Client()
		for i := waiting; i < scatteredQueues; i++ {
			c.Empty(fmt.Sprint("q", i))
		}
		c.Disconnect()
		bodies = append(bodies, round...)
	}
	return bodies
}

func TestNothingIsRegroupedWithoutGain(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  broker.Config
		load func(*coretest.Fixture)
	}{
		"prompt consumers":         {longHistory, func(f *coretest.Fixture) { consumePromptly(f, 0) }},
		"a few messages left over": {broker.Config{SegmentSize: 1 << 20, RetainBytes: 1 << 30}, func(f *coretest.Fixture) { consumePromptly(f, 1) }},
		"one backlog":              {longHistory, func(f *coretest.Fixture) { fillInTurn(f, 1, randomBodies(1100)) }},
		"backlogs in runs": {longHistory, func(f *coretest.Fixture) {
			for i := range scatteredQueues {
				c := f.Client()
				c.Send(c.Durable(fmt.Sprint("q", i)), randomBodies(55)...)
			}
		}},
		"consumers that come soon": {longHistory, func(f *coretest.Fixture) {
			fillInTurn(f, scatteredQueues, randomBodies(1100))
			coretest.Elapse(10 * time.Second)
			for i := range scatteredQueues {
				f.Client().Empty(fmt.Sprint("q", i))
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withColdFiles(t, c.cfg, func(f *coldFixture) {
				c.load(f.Fixture)
				coretest.Elapse(30 * time.Minute)
				coretest.Want(f, "bytes rewritten", f.Broker.CompactionStats().Written, 0)
			})
		})
	}
}

func TestFilesThatAreBeingDrainedAreNotRegrouped(t *testing.T) {
	withColdFiles(t, longHistory, func(f *coldFixture) {
		fillInTurn(f.Fixture, scatteredQueues, randomBodies(1200))
		c := f.Client()
		for range 60 {
			for i := range scatteredQueues {
				c.SettleNext(fmt.Sprint("q", i), queue.Acked)
			}
			c.View.Release()
			coretest.Elapse(2 * time.Second)
		}
		coretest.Want(f, "bytes rewritten", f.Broker.CompactionStats().Written, 0)
	})
}

func TestASmallBacklogIsRegroupedIfTheHistoryKeepsItFromCompaction(t *testing.T) {
	withColdFiles(t, broker.Config{SegmentSize: 1 << 20, RetainTime: 24 * time.Hour}, func(f *coldFixture) {
		bodies := consumePromptly(f.Fixture, 1)
		coretest.Elapse(time.Minute)
		coretest.Want(f, "the first file is regrouped", f.Broker.Log().Segments()[0].Complete, true)
		f.Crash(coretest.LoseIndex)
		wantQueueHas(f.Fixture, "q0", dealtTo(0, bodies))
		wantQueueHas(f.Fixture, "q1", nil)
	})
}

// A segment keeps its size when it is ended, so the history would hold a sixteenth of --retain-bytes.
func TestASegmentThatWasEndedShrinksEvenIfItsConsumersCome(t *testing.T) {
	withColdFiles(t, broker.Config{SegmentSize: 1 << 20, RetainBytes: 1 << 30}, func(f *coldFixture) {
		fillInTurn(f.Fixture, scatteredQueues, randomBodies(100))
		for waited := 0; len(f.Broker.Log().Segments()) == 1; waited++ {
			if waited == 6000 {
				f.Fatal("the segment was not ended within a minute")
			}
			coretest.Elapse(10 * time.Millisecond)
		}
		for i := range scatteredQueues {
			f.Client().Empty(fmt.Sprint("q", i))
		}
		coretest.Elapse(time.Minute)
		if file := f.Broker.Log().Segments()[0]; file.Size > 200<<10 {
			f.Errorf("100 KB take %d bytes", file.Size)
		}
	})
}

func TestRegroupedFilesStayInTheHistory(t *testing.T) {
	withColdFiles(t, someHistory, func(f *coldFixture) {
		began, bodies := time.Now(), randomBodies(1100)
		coretest.Elapse(time.Second)
		fillInTurn(f.Fixture, scatteredQueues, bodies)
		f.Client().Empty("q3")
		f.Client().MustPurge("q4")
		since := f.Broker.HistoryReach().Messages.Since
		coretest.Elapse(time.Minute)
		wantRegrouped(f.Fixture)
		f.Restart()
		coretest.Want(f, "the start of the history", f.Broker.HistoryReach().Messages.Since, since)
		f.Client().MustSeek("q3", began.Add(time.Second/2))
		f.Client().UndoLast("q4", past.Purge)
		wantQueueHas(f.Fixture, "q3", dealtTo(3, bodies))
		wantQueueHas(f.Fixture, "q4", dealtTo(4, bodies))
	})
}

// A regrouped file still has the messages that were acknowledged before, so their acknowledgements must stay as long.
func TestRegroupedFilesAreCompactedOnceTheyAreDead(t *testing.T) {
	withColdFiles(t, noHistory, func(f *coldFixture) {
		bodies := randomBodies(1100)
		fillInTurn(f.Fixture, scatteredQueues, bodies)
		f.Client().Empty("q1")
		coretest.Elapse(time.Minute)
		wantRegrouped(f.Fixture)
		f.Restart()
		f.Traffic(1000)
		coretest.Elapse(time.Minute)
		f.Crash(coretest.LoseIndex)
		wantQueueHas(f.Fixture, "q1", nil)
		for i := 1; i < scatteredQueues; i++ {
			f.Client().Empty(fmt.Sprint("q", i))
		}
		f.Traffic(500)
		coretest.Elapse(time.Minute)
		for _, file := range f.Broker.Log().Segments() {
			coretest.Want(f, file.Path+" has all its records", file.Complete, false)
		}
		f.Crash(coretest.LoseIndex)
		wantQueueHas(f.Fixture, "q0", dealtTo(0, bodies))
		wantQueueHas(f.Fixture, "q2", nil)
	})
}

func TestRegroupingGivesWayToABackupAndOutlastsAFailure(t *testing.T) {
	withColdFiles(t, longHistory, func(f *coldFixture) {
		bodies := randomBodies(1100)
		fillInTurn(f.Fixture, scatteredQueues, bodies)
		writing, resume, held := make(chan struct{}), make(chan struct{}), make(chan func())
		f.onWrite.Store(new(func() error { close(writing); <-resume; return nil }))
		<-writing
		f.onWrite.Store(nil)
		killed := f.CopyData()
		go func() { held <- f.Broker.Log().Hold() }()
		go func() { coretest.Elapse(time.Second); close(resume) }()
		release := <-held
		coretest.Elapse(5 * time.Minute)
		wantNoCompaction(f.Fixture, "before the end of the backup")
		f.onWrite.Store(new(func() error { return unix.ENOSPC }))
		release()
		coretest.Elapse(5 * time.Minute)
		f.onWrite.Store(nil)
		coretest.Elapse(10 * time.Minute)
		wantRegrouped(f.Fixture)

		f.Stop()
		f.Config.Data = killed
		f.Start()
		coretest.Elapse(time.Minute)
		wantRegrouped(f.Fixture)
		wantQueueHas(f.Fixture, "q7", dealtTo(7, bodies))
	})
}

func TestNoFileIsRegroupedOnANearlyFullDisk(t *testing.T) {
	withColdFiles(t, noHistory, func(f *coldFixture) {
		fillInTurn(f.Fixture, scatteredQueues, randomBodies(1100))
		f.free.Store(500 << 10)
		coretest.Elapse(10 * time.Minute)
		for _, file := range f.Broker.Log().Segments() {
			coretest.Want(f, file.Path+" is regrouped", file.Complete, false)
		}
	})
}
