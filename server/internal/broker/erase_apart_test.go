package broker_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// endFile ends the active segment, and returns it once it is sealed.
func endFile(f *coretest.Fixture) wal.SegmentInfo {
	f.Helper()
	log := f.Broker.Log()
	active := func() segment.LSN { files := log.Segments(); return files[len(files)-1].Base }
	for last := log.Last(); active() <= last; { // an attempt may only wait for a spare
		f.Succeeds(log.EndSegment(last))
	}
	f.Seal()
	files := log.Segments()
	return files[len(files)-2]
}

func rewriteOf(f *coretest.Fixture, file wal.SegmentInfo) store.Rewrite {
	files := f.Broker.DiskUse().Files
	return files[slices.IndexFunc(files, func(use store.FileUse) bool { return use.From == file.Base })].Rewrite
}

func flipByteOf(f *coretest.Fixture, path, text string) {
	f.Helper()
	data, err := os.ReadFile(path)
	f.Succeeds(err)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	f.Succeeds(err)
	at := bytes.Index(data, []byte(text)) - 1
	f.Succeeds(coretest.ErrorOf(file.WriteAt([]byte{data[at] ^ 1}, int64(at))), file.Close())
}

func TestAnErasureDoesNotWaitForAnEarlierOneInOtherFiles(t *testing.T) {
	const other = "Xr4&mT8@cY1*jL6^"
	for why, block := range map[string]func(f *coldFixture, file wal.SegmentInfo, on bool){
		"is damaged": func(f *coldFixture, file wal.SegmentInfo, _ bool) { flipByteOf(f.Fixture, file.Path, "neighbour") },
		"the continuous backup must catch up first": func(f *coldFixture, file wal.SegmentInfo, on bool) {
			f.Broker.Internals().Store.Floor.SetUploaded(map[bool]segment.LSN{true: file.Base, false: 1 << 60}[on])
		},
		"the disk is too full": func(f *coldFixture, file wal.SegmentInfo, on bool) {
			f.onWrite.Store(new(func() error {
				if written, _ := filepath.Glob(strings.TrimSuffix(file.Path, ".seg") + "-*.old.tmp"); on && len(written) > 0 {
					return unix.ENOSPC
				}
				return nil
			}))
		},
	} {
		t.Run(why, func(t *testing.T) {
			withColdFiles(t, longHistory, func(f *coldFixture) {
				c := f.Client()
				c.SendConfirmed(c.Durable("q"), other)
				endFile(f.Fixture)
				c.SendConfirmed("q", leaked, "a neighbour")
				file := endFile(f.Fixture)
				listed := slices.Concat(firstWithBody(f.Fixture, leaked), firstWithBody(f.Fixture, other))
				block(f, file, true)
				for i := range listed {
					f.Succeeds(coretest.ErrorOf(f.Broker.Eraser.Erase(f.Context(), listed[i:i+1], f.Broker.Log().Last(), access.Author{})))
				}
				coretest.Elapse(10 * time.Second)
				if left := f.Broker.Eraser.Unfinished(); len(left) != 1 || !strings.Contains(fmt.Sprint(left), why) {
					f.Fatalf("unfinished: %v", left)
				}
				coretest.Want(f, "files with the later message", filesWithText(f.Fixture, other), nil)
				coretest.Want(f, "files with the earlier one", filesWithText(f.Fixture, leaked), []string{file.Path})
				if shown := rewriteOf(f.Fixture, file); shown.Reason != "erasure" || !strings.Contains(shown.Delay, why) {
					f.Errorf("the file waits for %+v", shown)
				}
				progress := f.Broker.Internals().Store.Erasures.Progress()
				coretest.Want(f, "the record up to which the node is clean", progress.CleanTo, 0)

				block(f, file, false)
				coretest.Elapse(10 * time.Second)
				coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
				coretest.Want(f, "files", filesWithText(f.Fixture, leaked), nil)
				coretest.Want(f, "the file's rewrite", rewriteOf(f.Fixture, file).Reason, "")
			})
		})
	}
}

func TestStaleBytesInAFileThatCannotBeRewrittenHoldUpNoErasure(t *testing.T) {
	withColdFiles(t, longHistory, func(f *coldFixture) {
		c := f.Client()
		c.SendConfirmed(c.Durable("q"), leaked)
		endFile(f.Fixture)
		c.SendConfirmed("q", "a neighbour")
		file := endFile(f.Fixture)
		listed, shared := firstWithBody(f.Fixture, leaked), filepath.Join(f.TempDir(), "backup")
		stale, err := os.OpenFile(file.Path, os.O_WRONLY, 0)
		f.Succeeds(err)
		f.Succeeds(coretest.ErrorOf(stale.WriteAt([]byte(leaked), file.End)), stale.Close(), os.Link(file.Path, shared))
		flipByteOf(f.Fixture, file.Path, "neighbour")
		f.Succeeds(coretest.ErrorOf(f.Broker.Eraser.Erase(f.Context(), listed, f.Broker.Log().Last(), access.Author{})))
		coretest.Elapse(10 * time.Second)
		coretest.Want(f, "unfinished while a backup shares the file", len(f.Broker.Eraser.Unfinished()), 1)
		coretest.Want(f, "the shared file is unchanged", slices.Contains(filesWithText(f.Fixture, leaked), file.Path), true)

		f.Succeeds(os.Remove(shared))
		coretest.Elapse(10 * time.Second)
		coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
		coretest.Want(f, "files", filesWithText(f.Fixture, leaked), nil)
		flipByteOf(f.Fixture, file.Path, "neighbour")
		f.Crash(f.Verifies())
		coretest.Want(f, "queue", f.Client().InOrder("q"), "a neighbour")
	})
}

func TestACompactionThatWaitsForABackupDoesNotDelayAnErasure(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		f.onWrite.Store(new(func() error { return unix.EIO }))
		c := f.Client()
		c.SendConfirmed(c.Durable("q"), "a", leaked, "b", "c")
		f.Traffic(200)
		release := f.Broker.Log().Hold()
		f.onWrite.Store(nil)
		for _, body := range []string{leaked, "b"} { // the second time, the compaction has just given way
			coretest.Elapse(time.Minute)
			backupEnds := time.AfterFunc(time.Second, release)
			eraseBody(f.Fixture, body)
			if !backupEnds.Stop() {
				f.Fatalf("the erasure of %q has waited for the backup", body)
			}
		}
		coretest.Want(f, "ready", c.Ready("q"), 2)
		release()
		coretest.Elapse(10 * time.Second)
		coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
		coretest.Want(f, "files", filesWithText(f.Fixture, leaked), nil)
	})
}

// A client that follows an erasure looks only at that one's holders.
func TestAnErasureWaitsForALaterOneOnlyIfThatHasItsCopies(t *testing.T) {
	for _, later := range []string{"another message", "a copy", "a copy that is erased at once"} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(later, ", restart ", restarts), func(t *testing.T) {
				withColdFiles(t, longHistory, func(f *coldFixture) {
					const other = "Xr4&mT8@cY1*jL6^"
					c := f.Client()
					c.SendConfirmed(c.Durable("q"), leaked)
					own := endFile(f.Fixture)
					original := firstWithBody(f.Fixture, leaked)[0].LSN
					failing := func(prefix string) {
						f.onWrite.Store(new(func() error {
							if written, _ := filepath.Glob(strings.TrimSuffix(prefix, ".seg") + "*.old.tmp"); len(written) > 0 {
								return unix.EIO
							}
							return nil
						}))
					}
					failing(filepath.Dir(own.Path) + "/")
					first := eraseBody(f.Fixture, leaked)
					head := segment.PublishHead{
						VHost: f.Broker.VHost("/").ID, Time: time.Now().UnixMilli(), BodySize: len(other),
						Keys: amqp.MakeKeys("", "k"), Header: amqp.AppendHeader(nil, uint64(len(other)), &amqp.Properties{}),
					}
					if later != "another message" {
						head.Link.Original = original
					}
					var late segment.Batch
					late.BeginPublish(&head)
					late.AppendBody([]byte(other))
					late.EndPublish()
					f.Succeeds(f.Broker.Log().Append(&late, func(segment.LSN) {}))
					file := endFile(f.Fixture)
					if later != "a copy" {
						eraseBody(f.Fixture, other)
					}
					coretest.Elapse(10 * time.Second)
					if restarts {
						f.Restart()
					}
					failing(file.Path)
					coretest.Elapse(20 * time.Second)
					coretest.Want(f, "files with the original", filesWithText(f.Fixture, leaked), nil)
					left := f.Broker.Eraser.Unfinished()
					coretest.Want(f, "the first erasure has holders", left[0].Record == first && len(left[0].Holders) > 0, later != "another message")
					f.onWrite.Store(nil)
					coretest.Elapse(20 * time.Second)
					coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
					coretest.Want(f, "files", filesWithText(f.Fixture, other), nil)
				})
			})
		}
	}
}

func TestTheErasuresOfANodeOfTheLastReleaseAreUnderstood(t *testing.T) {
	var old group.Erasing
	coretest.Want(t, "error", json.Unmarshal([]byte(`{"clean_to":7,"holds":"1 log file, being rewritten"}`), &old), nil)
	_, clean := old.Of(7)
	holds, later := old.Of(9)
	coretest.Want(t, "progress", fmt.Sprint(clean, later, holds), "true false1 log file, being rewritten")
}

func TestAnErasureCancelsALongJob(t *testing.T) {
	withColdFiles(t, longHistory, func(f *coldFixture) {
		bodies := randomBodies(1100)
		fillInTurn(f.Fixture, scatteredQueues, bodies)
		f.Client().SendConfirmed("q0", leaked)
		writing, resume := make(chan struct{}), make(chan struct{})
		f.onWrite.Store(new(func() error { close(writing); <-resume; return nil }))
		<-writing
		f.onWrite.Store(nil)
		first := f.Broker.Log().Segments()[0]
		coretest.Want(f, "the running job", rewriteOf(f.Fixture, first).Reason, "regrouping")
		eraseBody(f.Fixture, leaked)
		coretest.Elapse(time.Second)
		close(resume)
		coretest.Elapse(4 * time.Second)
		coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
		coretest.Want(f, "the first file is regrouped", f.Broker.Log().Segments()[0].Old, false)
		coretest.Elapse(time.Minute)
		wantRegrouped(f.Fixture)
		wantQueueHas(f.Fixture, "q0", dealtTo(0, bodies))
	})
}

func TestACompactionAlsoErases(t *testing.T) {
	withColdFiles(t, broker.Config{}, func(f *coldFixture) {
		f.onWrite.Store(new(func() error { return unix.EIO }))
		c := f.Client()
		c.Stream("s", nil)
		c.SendConfirmed("s", "a", leaked, "b")
		f.Traffic(200)
		eraseBody(f.Fixture, leaked)
		coretest.Elapse(10 * time.Second)
		f.onWrite.Store(nil)
		f.Succeeds(f.Compact())
		runs := f.Broker.CompactionStats().Runs
		coretest.Elapse(10 * time.Second)
		coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
		coretest.Want(f, "rewrites", f.Broker.CompactionStats().Runs, runs)
		coretest.Want(f, "files", filesWithText(f.Fixture, leaked), nil)
		f.Crash(f.Verifies(), coretest.LoseIndex)
		coretest.Want(f, "other messages", len(firstWithBody(f.Fixture, "a"))+len(firstWithBody(f.Fixture, "b")), 2)
	})
}

// The cost is that of the whole process from the request to the logged end, without syncs and in fake time. Only a soak run has 10,000 earlier
// erasures, and judges the CPU time too.
func TestAnErasureDoesNotPayForEarlierOnes(t *testing.T) {
	earlier := testsize.Pick(100, 100, 10_000)
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, coretest.WithoutSyncs(broker.Config{SegmentSize: 4 << 20, RetainBytes: 64 << 20, CheckpointEvery: time.Second}))
		c := f.Client()
		c.Durable("q")
		erase := func(n int) {
			from := f.Broker.Log().Last()
			c.SendConfirmed("q", slices.Repeat([]string{leaked}, n)...)
			cursor := f.Broker.Log().Cursor(from + 1)
			var listed []segment.Erased
			for cursor.Next() {
				f.Succeeds(cursor.Use(func(r segment.Record) error {
					if r.Kind() == segment.KindPublish {
						listed = append(listed, segment.Erased{LSN: r.LSN(), Time: r.Time()})
					}
					return nil
				}))
			}
			cursor.Close()
			for i := range listed {
				f.Succeeds(coretest.ErrorOf(f.Broker.Eraser.Erase(f.Context(), listed[i:i+1], f.Broker.Log().Last(), access.Author{})))
			}
			coretest.Elapse(5 * time.Second)
			coretest.Want(f, "unfinished", f.Broker.Eraser.Unfinished(), nil)
		}
		used := func() (cpu time.Duration, allocated uint64) {
			var usage unix.Rusage
			var memory runtime.MemStats
			f.Succeeds(unix.Getrusage(unix.RUSAGE_SELF, &usage))
			runtime.ReadMemStats(&memory)
			return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), memory.TotalAlloc
		}
		median := func() (time.Duration, uint64) {
			var times []time.Duration
			var sizes []uint64
			for range 9 {
				cpuBefore, before := used()
				erase(1)
				cpu, allocated := used()
				times, sizes = append(times, cpu-cpuBefore), append(sizes, allocated-before)
			}
			slices.Sort(times)
			slices.Sort(sizes)
			return times[4], sizes[4]
		}
		firstTime, firstBytes := median()
		for range earlier / 100 {
			erase(100)
		}
		nextTime, nextBytes := median()
		t.Logf("at first %v and %d bytes; after %d erasures %v and %d bytes", firstTime, firstBytes, earlier, nextTime, nextBytes)
		if nextBytes > 2*firstBytes || earlier > 100 && nextTime > 2*firstTime {
			t.Error("an erasure costs more than twice as much")
		}
	})
}
