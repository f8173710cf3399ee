package shipper_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
)

// objects returns the paths of the files that match a pattern below the line's folder.
func (n *node) objects(pattern string) []string {
	n.t.Helper()
	paths, _ := filepath.Glob(filepath.Join(n.bucket.String(), "*", pattern))
	if len(paths) == 0 {
		n.t.Fatalf("no object matches %s", pattern)
	}
	return paths
}

// writeChunks logs records, and waits until each is a chunk of its own.
func (n *node) writeChunks(count int) {
	n.t.Helper()
	for range count {
		must(n.t, n.write(1))
		pass(6 * time.Second)
	}
}

// snapshot copies the target, and returns a function that puts the copy in its place.
func (n *node) snapshot() (revert func()) {
	root, saved := n.bucket.String(), n.t.TempDir()
	must(n.t, os.CopyFS(saved, os.DirFS(root)))
	return func() {
		must(n.t, os.RemoveAll(root))
		must(n.t, os.Rename(saved, root))
	}
}

// upToDate asks as an operator does.
func (n *node) upToDate() bool {
	n.Check(n.t.Context())
	status := n.Status()
	return status.UpToDate()
}

func (n *node) wantRepaired() {
	n.t.Helper()
	if s := n.Status(); !s.UpToDate() || s.Lost.IsZero() {
		n.t.Fatalf("the status is %+v, want a repaired loss", s)
	}
	n.wantRestorable()
}

// A mishap prepares a change of the target, and returns the function that makes it. Four chunks are written in between.
type mishap func(*node) (strike func())

// ofObject returns a mishap of the nth object that matches a pattern, counted from the end.
func ofObject(pattern string, nth int, harm func(path string) error) mishap {
	return func(n *node) func() {
		return func() {
			paths := n.objects(pattern)
			must(n.t, harm(paths[len(paths)-nth]))
		}
	}
}

func truncate(path string) error { return os.Truncate(path, 30) }

var mishaps = map[string]mishap{
	"group deleted":         ofObject("0", 1, os.RemoveAll),
	"rolled back":           (*node).snapshot,
	"no description":        ofObject("line", 1, os.RemoveAll),
	"no chunks":             ofObject("0/log", 1, os.RemoveAll),
	"last chunk deleted":    ofObject("0/log/*", 1, os.Remove),
	"last chunk truncated":  ofObject("0/log/*", 1, truncate),
	"inner chunk deleted":   ofObject("0/log/*", 3, os.Remove),
	"inner chunk truncated": ofObject("0/log/*", 3, truncate),
	"base deleted":          ofObject("0/bases/*", 1, os.Remove),
	"base truncated":        ofObject("0/bases/*", 1, truncate),
	"part deleted":          ofObject("0/files/*", 1, os.Remove),
	"part truncated":        ofObject("0/files/*", 1, truncate),
}

func mishapNames() []string { return slices.Sorted(maps.Keys(mishaps)) }

func TestLostObjectsAreNoticedAndReplaced(t *testing.T) {
	for _, name := range mishapNames() {
		prepare := mishaps[name]
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.start()
				strike := prepare(n)
				n.writeChunks(4)
				strike()
				pass(15 * time.Second) // the log is idle, and no status is requested
				n.wantRepaired()
				if n.errors.Load() != 1 {
					t.Errorf("%d errors were logged, want 1", n.errors.Load())
				}

				t.Log("the same while records are logged")
				strike = prepare(n)
				n.writeChunks(4)
				strike()
				n.writeChunks(3)
				n.wantRepaired()

				t.Log("the same between two terms")
				strike = prepare(n)
				n.writeChunks(4)
				n.stop()
				strike()
				n.start()
				if !n.upToDate() {
					t.Fatalf("the status is %+v", n.Status())
				}
				n.wantRestorable()
			})
		})
	}
}

func TestStatusIsNeverUpToDateAfterALoss(t *testing.T) {
	for _, name := range mishapNames() {
		prepare := mishaps[name]
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(t *testing.T, n *node) {
				n.start()
				strike := prepare(n)
				n.writeChunks(4)
				n.bucket.readOnly.Store(true)
				strike()
				if n.upToDate() {
					t.Fatal("the first answer after the loss is up to date")
				}
				pass(time.Minute)
				if n.upToDate() || n.Status().Problem == "" {
					t.Fatalf("without a repair, the status is %+v", n.Status())
				}
				n.bucket.readOnly.Store(false)
				pass(time.Minute)
				n.wantRepaired()
			})
		})
	}
}

func TestIdleLogGetsANewBaseUnderTheSameName(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		for _, part := range n.objects("0/files/*") {
			must(t, os.Remove(part))
		}
		pass(15 * time.Second)
		n.wantRepaired()
		n.wantComplete(1)
	})
}

func TestDiskThatIsMountedLateGetsWhatItLacks(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.writeChunks(2)
		n.stop()
		mount := n.snapshot()
		must(t, os.RemoveAll(n.bucket.String()))
		n.start()
		n.writeChunks(2)
		n.wantAbsent()
		if _, err := os.Stat(n.bucket.String()); err == nil {
			t.Error("the mount point was written to")
		}
		mount()
		n.writeChunks(3)
		n.wantComplete(1)
		if report, err := n.group().Verify(t.Context(), nil); err != nil || len(report.Faults) > 0 {
			t.Errorf("got %+v, %v", report, err)
		}
	})
}

func TestMarkSparesTheNextTermFromReadingChunks(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.writeChunks(70)
		n.stop()
		startWithFewDownloads(t, n)
		if marks := n.objects("0/alive/*"); len(marks) != 1 {
			t.Errorf("the marks are %q", marks)
		}
		n.stop()
		must(t, os.Remove(n.objects("0/log/*")[5]))
		n.start()
		n.wantRepaired()
	})
}

// A crash writes no last mark, so only the renewals bound what the next start reads.
func TestStartAfterACrashReadsFewChunks(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.writeChunks(70)
		loseLastMark := n.snapshot()
		n.stop()
		loseLastMark()
		startWithFewDownloads(t, n)
	})
}

// startWithFewDownloads starts a node, which must continue its backup without reading many chunks.
func startWithFewDownloads(t *testing.T, n *node) {
	t.Helper()
	before := n.bucket.gets.Load()
	n.start()
	if gets := n.bucket.gets.Load() - before; len(n.bases()) != 1 || gets > 25 {
		t.Errorf("%d bases and %d downloads", len(n.bases()), gets)
	}
}

func TestLargeBackupIsListedWholeLessOften(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.page = 2
		n.start()
		n.writeChunks(10)
		before := n.bucket.lists.Load() + n.bucket.gets.Load()
		pass(time.Minute)
		if requests := n.bucket.lists.Load() + n.bucket.gets.Load() - before; requests > 13 { // each of six checks identifies the target
			t.Errorf("%d requests in a minute", requests)
		}
		must(t, os.Remove(n.objects("0/log/*")[3]))
		pass(3 * time.Minute)
		n.wantRepaired()

		t.Log("each check finds a rollback, even after a later chunk")
		revert := n.snapshot()
		n.writeChunks(1)
		n.bucket.stallsBases.Store(true)
		revert()
		n.writeChunks(1)
		if n.upToDate() && n.Status().Lost.Before(time.Now().Add(-10*time.Second)) {
			t.Errorf("the status is %+v", n.Status())
		}
		n.bucket.stallsBases.Store(false)
		pass(time.Minute)
		n.wantRepaired()
	})
}

func TestSwapForAnotherBrokersTargetRaisesAnAlarm(t *testing.T) {
	inFakeTime(t, func(t *testing.T, other *node) {
		other.start()
		other.stop()
		swap := other.snapshot()
		must(t, os.RemoveAll(other.bucket.String()))
		n := newNode(t, other.bucket)
		n.start()
		swap()
		pass(15 * time.Second)
		n.wantProblem("another broker")
		if !n.Status().NewestBase.IsZero() {
			t.Errorf("the status is %+v", n.Status())
		}
	})
}

func TestIdleBrokerNoticesThatItsCloneWritesToTheLine(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		clone := newNode(t, n.bucket)
		for _, name := range []string{"log", "index"} {
			must(t, os.CopyFS(filepath.Join(clone.cfg.Data, name), os.DirFS(filepath.Join(n.cfg.Data, name))))
		}
		_, err := groupdir.OwnLine(clone.cfg.Data, n.Status().Line)
		must(t, err)
		clone.start()
		pass(15 * time.Second)
		if !n.Status().Stopped {
			t.Errorf("the status is %+v", n.Status())
		}
	})
}

func TestUnreachableTargetIsNotUpToDate(t *testing.T) {
	inFakeTime(t, func(t *testing.T, n *node) {
		n.start()
		n.bucket.stallsLists.Store(true)
		if began := time.Now(); n.upToDate() || time.Since(began) > 2*time.Second {
			t.Errorf("after %v, the status is %+v", time.Since(began), n.Status())
		}
		pass(2 * time.Minute)
		if n.Status().Problem == "" {
			t.Errorf("a hanging target has the status %+v", n.Status())
		}
		n.bucket.stallsLists.Store(false)
		n.bucket.down.Store(true)
		pass(15 * time.Second)
		if n.Status().Problem != errDown.Error() {
			t.Errorf("a failing target has the status %+v", n.Status())
		}
		n.bucket.down.Store(false)
		pass(15 * time.Second)
		if !n.upToDate() || !n.Status().Lost.IsZero() || len(n.bases()) != 1 {
			t.Errorf("after the outage, the status is %+v", n.Status())
		}
		must(t, n.write(1))
		if n.upToDate() {
			t.Error("a record that was just logged counts as uploaded")
		}
	})
}
