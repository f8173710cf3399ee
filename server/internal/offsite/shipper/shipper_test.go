package shipper_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/wal"
)

func TestRecordsArriveWithinTenSecondsAndIdleBrokerOnlyChecks(t *testing.T) {
	for _, level := range []wal.Level{wal.SyncDisk, wal.SyncOS} {
		t.Run(level.String(), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.cfg.Sync, n.cfg.CheckpointEvery = level, time.Hour
				n.start()
				for range 2 {
					must(t, n.write(1))
					pass(7 * time.Second)
					n.wantComplete(1)
					if log := n.broker.Log(); log.Durable() < log.Last() {
						t.Error("an unsynced record was uploaded")
					}
					puts, reads := n.bucket.puts.Load(), n.bucket.lists.Load()+n.bucket.gets.Load()
					pass(time.Minute)
					if puts, reads = n.bucket.puts.Load()-puts, n.bucket.lists.Load()+n.bucket.gets.Load()-reads; puts > 0 || reads > 18 {
						t.Errorf("an idle broker has sent %d puts and %d other requests in a minute", puts, reads)
					}
				}
			})
		})
	}
}

func TestUncommittedRecordsAreNotUploaded(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.cfg.Replicate = func(committed func()) { time.AfterFunc(time.Minute, committed) }
		n.start()
		pass(5 * time.Minute)
		written := make(chan error, 1)
		go func() { written <- n.write(1) }()
		pass(30 * time.Second)
		if n.lastUploaded() != n.broker.Synced() || n.Status().OldestUnsent.IsZero() {
			t.Errorf("record %d is uploaded, and %d is safe", n.lastUploaded(), n.broker.Synced())
		}
		must(t, <-written)
		pass(10 * time.Second)
		n.wantComplete(1)
	})
}

func TestStopUploadsTheTailButDoesNotWaitLong(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		must(t, n.write(1))
		last := n.broker.Log().Last()
		n.stop()
		if n.lastUploaded() < last {
			t.Error("the backup lacks the tail")
		}
		if mark, err := n.group().NewestMark(t.Context()); mark.Last != n.lastUploaded() {
			t.Errorf("the mark %+v would not reveal the loss of the tail: %v", mark, err)
		}
		n.bucket.stallsChunks.Store(true)
		n.start()
		must(t, n.write(1))
		pass(10 * time.Second)
		if n.lastUploaded() >= n.broker.Log().Last() {
			t.Fatal("the upload has not stalled")
		}
		began := time.Now()
		n.stop()
		if time.Since(began) > 4*time.Second {
			t.Errorf("the stop took %v", time.Since(began))
		}
	})
}

func TestOutageAcrossRestartAndLostRepliesLeaveNoGap(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.bucket.down.Store(true)
		n.fill(7)
		n.wantProblem(errDown.Error())
		if n.errors.Load() != 1 {
			t.Errorf("%d errors were logged, want 1", n.errors.Load())
		}
		n.start()
		n.fill(3)
		n.bucket.losesReplies.Store(true)
		n.bucket.down.Store(false)
		pass(time.Minute)
		n.wantComplete(1)
		if files := len(n.broker.Log().Segments()); files > 5 {
			t.Errorf("the log still has %d files", files)
		}
	})
}

func TestBacklogReachesADistantBucketAtOver100MiBPerSecond(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.bucket.chunkLatency, n.cfg.SegmentSize, n.cfg.Sync = 100*time.Millisecond, 8<<20, wal.SyncOS
		n.start()
		n.bucket.down.Store(true)
		n.fill(22)
		puts := n.bucket.puts.Load()
		for n.bucket.down.Store(false); n.bucket.puts.Load() == puts; {
			pass(10 * time.Millisecond)
		}
		pass(200 * time.Millisecond)
		n.wantComplete(1)
	})
}

func TestOnlyLinesThatThisBrokerHasEndedExpire(t *testing.T) {
	repair := func(n *node) {
		n.stop()
		must(n.t, groupdir.EndLine(n.cfg.Data))
		n.start()
	}
	// The snapshot of a whole disk cannot be told from the original.
	snapshot := func(n *node) { must(n.t, os.Remove(filepath.Join(n.cfg.Data, "backup-origin"))) }
	for name, c := range map[string]struct {
		begin func(original, next *node)
		want  string // the number of lines after each day
	}{
		"repaired twice":                  {func(_, n *node) { snapshot(n); repair(n); repair(n) }, "[3 1]"},
		"clone whose original is stopped": {func(_, n *node) { repair(n) }, "[2 2]"},
		"restored and repaired": {func(_, n *node) {
			snapshot(n)
			must(n.t, os.Rename(filepath.Join(n.cfg.Data, groupdir.BackupLine), filepath.Join(n.cfg.Data, groupdir.BackupParent)))
			n.start()
			repair(n)
		}, "[3 2]"},
		"clone whose original goes on": {func(o, n *node) { snapshot(n); repair(n); n.stop(); pass(time.Hour); o.start() }, "[2 2]"},
		"clone whose original is idle": {func(o, n *node) {
			snapshot(n)
			o.keep, n.keep = 6*time.Minute, 6*time.Minute
			o.start()
			pass(time.Minute)
			repair(n)
			pass(7 * time.Minute)
			n.start() // a start deletes expired lines
		}, "[2 2]"},
		"clone that was noticed": {func(o, n *node) { snapshot(n); o.start(); n.start(); repair(n) }, "[2 2]"},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, original *node) {
				original.start()
				original.stop()
				n := newNode(t, original.bucket)
				must(t, os.CopyFS(n.cfg.Data, os.DirFS(original.cfg.Data)))
				c.begin(original, n)
				original.stop()
				var counts []int
				for range 2 {
					n.stop()
					pass(24 * time.Hour)
					n.start()
					lines, err := n.bucket.Folders(t.Context(), "")
					must(t, err)
					counts = append(counts, len(lines))
				}
				n.wantComplete(1)
				if fmt.Sprint(counts) != c.want || counts[1] > 1 && len(original.bases()) == 0 {
					t.Errorf("got %v lines, want %s; the first has %d bases", counts, c.want, len(original.bases()))
				}
			})
		})
	}
}

func TestGapIsFollowedByBaseEvenAfterRestart(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.used.Store(diskBytes - 2<<20)
		n.start()
		n.bucket.down.Store(true)
		n.fill(4)
		if !n.Status().Gap {
			t.Fatalf("no gap in %+v", n.Status())
		}
		n.bucket.stallsBases.Store(true)
		n.bucket.down.Store(false)
		pass(20 * time.Second)
		n.start()
		if !n.Status().Gap {
			t.Fatalf("no gap after a restart in %+v", n.Status())
		}
		n.bucket.stallsBases.Store(false)
		pass(20 * time.Second)
		n.wantComplete(2)
	})
}

func TestSlowBaseDelaysNoChunkAndYieldsDiskSpace(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.bucket.down.Store(true)
		n.start()
		n.fill(3)
		n.bucket.stallsBases.Store(true)
		n.bucket.down.Store(false)
		pass(20 * time.Second)
		n.fill(1)
		if n.lastUploaded() != n.broker.Log().Last() {
			t.Error("the chunks wait for the base")
		}
		pending, _ := filepath.Glob(filepath.Join(n.cfg.Data, groupdir.Outgoing, "*"))
		if len(pending) != 1 {
			t.Fatalf("the pending bases are %q", pending)
		}
		n.used.Store(diskBytes - 1<<20)
		pass(5 * time.Second)
		if _, err := os.Stat(pending[0]); err == nil {
			t.Error("the base keeps retired files on a full disk")
		}
		n.bucket.stallsBases.Store(false)
		pass(time.Minute)
		n.wantComplete(1)
	})
}

func TestDailyBasesReplaceOldOnes(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		for day, want := range []int{1, 2, 3, 3} {
			n.start()
			n.start()
			if got := len(n.bases()); got != want {
				t.Errorf("day %d has %d bases, want %d", day, got, want)
			}
			n.stop()
			pass(25 * time.Hour)
		}
	})
}

func TestDamagedLastChunkIsFollowedByBase(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		must(t, n.write(1))
		n.stop()
		chunks, _ := filepath.Glob(filepath.Join(n.bucket.String(), "*/0/log/*"))
		must(t, os.Truncate(chunks[len(chunks)-1], 40))
		n.start()
		if len(n.bases()) != 2 || n.Status().Gap {
			t.Errorf("%d bases, and the status %+v", len(n.bases()), n.Status())
		}
	})
}

func TestDamagedUnsentRecordIsFollowedByBase(t *testing.T) {
	t.Run("restart", func(t *testing.T) { damageUnsentRecord(t, (*node).start) })
	t.Run("full file", func(t *testing.T) { damageUnsentRecord(t, func(n *node) { n.fill(2) }) })
	t.Run("idle", func(t *testing.T) { damageUnsentRecord(t, func(*node) {}) })
}

func damageUnsentRecord(t *testing.T, duringOutage func(*node)) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.bucket.down.Store(true)
		must(t, n.write(100))
		pass(20 * time.Second)
		files := n.broker.Log().Segments()
		path := files[len(files)-1].Path
		content, err := os.ReadFile(path)
		must(t, err)
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(t, err)
		defer file.Close()
		_, err = file.WriteAt([]byte("y"), int64(bytes.Index(content, []byte("xxxxxxxx"))))
		must(t, err)
		duringOutage(n)
		n.bucket.down.Store(false)
		pass(30 * time.Second)
		n.wantComplete(2)
		must(t, n.write(1))
		pass(20 * time.Second)
		n.wantComplete(2)
		n.wantRestorable()
	})
}

func TestAdviceMendsADamagedPart(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.bucket.down.Store(true)
		n.start()
		n.fill(2)
		n.bucket.down.Store(false)
		n.cfg.RetainBytes = 1 << 30
		n.start()
		files := n.bases()[0].Files
		sealed := files[slices.IndexFunc(files, func(f offsite.File) bool { return strings.HasPrefix(f.Path, "log/") })]
		part := filepath.Join(n.bucket.String(), n.Status().Line, "0/files", sealed.Parts[0])
		must(t, os.Truncate(part, 40))
		report, err := n.group().Verify(t.Context(), nil)
		must(t, err)
		if !strings.Contains(fmt.Sprint(report.Faults), "delete this object") {
			t.Errorf("no advice in %v", report.Faults)
		}
		must(t, os.Remove(part))
		pass(15 * time.Second)
		n.wantComplete(1)
	})
}

func TestStartDeletesWhatHasExpired(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		for _, hours := range []time.Duration{25, 25, 12} {
			n.start()
			n.stop()
			pass(hours * time.Hour)
		}
		n.start()
		if len(n.bases()) != 2 {
			t.Errorf("%d bases are left, want 2", len(n.bases()))
		}
		n.wantComplete(1)
	})
}

func TestClonedFolderStopsUntilTheAdviceIsFollowed(t *testing.T) {
	for ahead, want := range []string{"differs from the log's", "but the log ends with"} {
		t.Run(fmt.Sprint(ahead), func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.start()
				clone := n.cloned()
				clone.cfg.Alarms.Sources.Free = func(string) (uint64, error) { return diskBytes - clone.used.Load(), nil }
				n.start()
				n.fill(ahead)
				n.stop()
				n.bucket.down.Store(true)
				clone.start()
				for range 5 {
					must(t, clone.write(1))
				}
				n.bucket.down.Store(false)
				pass(20 * time.Second)
				clone.wantProblem(want)

				clone.used.Store(diskBytes)
				clone.fill(4) // the records that differ are retired
				clone.start()
				if !clone.Status().Stopped {
					t.Fatalf("after a restart, the status is %+v", clone.Status())
				}
				clone.wantProblem("rename the file backup-line in the data folder to backup-parent")
				must(t, os.Rename(filepath.Join(clone.cfg.Data, groupdir.BackupLine), filepath.Join(clone.cfg.Data, groupdir.BackupParent)))
				for _, each := range []*node{clone, n} {
					each.start()
					pass(time.Minute)
					each.wantComplete(1)
				}
			})
		})
	}
}

func TestAnotherBrokersBackupIsLeftAlone(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.stop()
		other, puts := newNode(t, n.bucket), n.bucket.puts.Load()
		other.start()
		other.wantProblem("another broker")
		if n.bucket.puts.Load() != puts {
			t.Error("something was written")
		}
		other.wantProblem("write " + n.Status().Line + " to the file backup-parent")
		must(t, os.WriteFile(filepath.Join(other.cfg.Data, groupdir.BackupParent), []byte(n.Status().Line), 0o600))
		pass(20 * time.Second)
		other.wantComplete(1)
	})
}

func TestOtherKeysWriteNothing(t *testing.T) {
	keys := map[string]offsite.Keys{}
	for _, digit := range []string{"a", "b"} {
		path := filepath.Join(t.TempDir(), "key")
		must(t, os.WriteFile(path, []byte(strings.Repeat(digit, 64)), 0o600))
		var err error
		keys[digit], err = offsite.ReadKeys(path)
		must(t, err)
	}
	for _, change := range [][2]string{{"a", "b"}, {"a", "none"}, {"none", "a"}} {
		t.Run(change[0]+" to "+change[1], func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.keys = keys[change[0]]
				n.start()
				n.stop()
				n.keys = keys[change[1]]
				puts := n.bucket.puts.Load()
				n.start()
				n.wantProblem("--backup-key-file")
				if n.bucket.puts.Load() != puts {
					t.Error("something was written")
				}
			})
		})
	}
}
