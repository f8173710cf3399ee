package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/segment"
)

// secretText has no repeats, so that a compressed block has it too.
const secretText = "Zq7#kV9!wB2$hN5%"

func erasureOf(records ...segment.LSN) (set *erasure.Set) {
	for _, lsn := range records {
		set = set.With([]segment.Erased{{LSN: lsn}})
	}
	return set
}

// logWithSecret returns a synced log of three files. The first one has secretText in its second record.
func logWithSecret(t *testing.T, disk Disk) (l *Log, secret *erasure.Set) {
	l = openLog(t, Config{Dir: t.TempDir(), Disk: disk})
	secret = erasureOf(appendBodies(t, l, "before", secretText, "after") + 1)
	rotated(t, l, 3)
	awaitSealed(t, l, 2)
	must(t, l.SyncTo(t.Context(), l.Last()))
	return l, secret
}

// filesWithSecret searches the raw bytes of a directory.
func filesWithSecret(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	must(t, err)
	for _, entry := range entries {
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if errors.Is(err, fs.ErrNotExist) { // a spare has got another name
			return filesWithSecret(t, dir)
		}
		must(t, err)
		if bytes.Contains(data, []byte(secretText)) {
			names = append(names, entry.Name())
		}
	}
	return names
}

func showsSecret(t *testing.T, c *Cursor) bool {
	t.Helper()
	return strings.Contains(fmt.Sprint(describeRecords(t, c, 1<<40)), secretText)
}

func TestAHiddenMessageIsNotReadAlthoughItsFileHasIt(t *testing.T) {
	t.Parallel()
	other, _ := logWithSecret(t, Disk{})
	other.Eraser.Hide([]segment.Erased{{LSN: 2, Time: 1}}) // of another history
	if !showsSecret(t, other.Cursor(1)) {
		t.Error("a record with another time is hidden")
	}
	l, secret := logWithSecret(t, Disk{})
	older := l.NewView()
	defer older.Release()
	l.Eraser.Hide(secret.All())
	r, err := older.Record(2)
	must(t, err)
	if _, err := r.Publish(); !errors.Is(err, segment.ErrErased) || showsSecret(t, l.Cursor(1)) {
		t.Errorf("the message can be read: %v", err)
	}
	if files := slices.DeleteFunc(l.Segments(), func(f SegmentInfo) bool { return !l.Eraser.Holds(f, secret) }); len(files) != 1 || files[0].Base != 1 {
		t.Errorf("the message is said to be in %+v", files)
	}
}

func TestARewriteChangesOnlyTheErasedRecords(t *testing.T) {
	t.Parallel()
	for _, form := range []string{"segment", "regrouped", "compacted"} {
		t.Run(form, func(t *testing.T) {
			l := fillWithEveryKind(t)
			awaitSealed(t, l, 2)
			must(t, l.SyncTo(t.Context(), l.Last()))
			switch form {
			case "regrouped":
				regroupFirst(t, l)
			case "compacted":
				compactFiles(t, l, 0, 0, every(3))
			}
			file := l.Segments()[0]
			publishes, routes := routesOf(t, l)
			erased := erasureOf(publishes[2], publishes[3]) // one has a route set
			original := describeRecords(t, l.Cursor(1), l.Last())
			l.Eraser.Hide(erased.All())
			want := describeRecords(t, l.Cursor(1), l.Last())
			if same := slices.DeleteFunc(slices.Clone(want), func(r string) bool { return !slices.Contains(original, r) }); len(same) != len(original)-2 {
				t.Fatalf("%d of %d records are as they were", len(same), len(original))
			}
			_, err := l.Eraser.Rewrite(t.Context(), file, erased)
			must(t, err)
			if f := l.Segments()[0]; f.Compacted() != file.Compacted() || f.Last != file.Last || l.Eraser.Holds(f, erased) {
				t.Errorf("the file was %+v, and is %+v", file, f)
			}
			closeLog(t, l)
			l = openLog(t, l.cfg) // which hides nothing
			if got := describeRecords(t, l.Cursor(1), l.Last()); !slices.Equal(got[:len(want)], want) {
				t.Errorf("got the records\n%q\nwant\n%q", got, want)
			}
			if _, got := routesOf(t, l); !slices.Equal(got, routes) {
				t.Errorf("got the routes\n%q\nwant\n%q", got, routes)
			}
		})
	}
}

// routesOf returns the publishes of a log, erased or not, and their queues.
func routesOf(t *testing.T, l *Log) (records []segment.LSN, routes []string) {
	t.Helper()
	c := l.Cursor(1)
	defer c.Close()
	for c.Next() {
		if c.Record().IsRouted() {
			queues, err := c.Queues(nil)
			must(t, err)
			records, routes = append(records, c.LSN()), append(routes, fmt.Sprint(c.LSN(), queues))
		}
	}
	must(t, c.Err())
	return records, routes
}

// A socket may still refer to the pages of a file that was sent.
func TestAnErasureDoesNotOverwriteAFileThatWasSent(t *testing.T) {
	t.Parallel()
	l, secret := logWithSecret(t, Disk{})
	file := l.Segments()[0]
	want, err := os.ReadFile(file.Path)
	must(t, err)
	old, err := os.Open(file.Path)
	must(t, err)
	defer old.Close()
	l.Eraser.Hide(secret.All())
	_, err = l.Eraser.Rewrite(t.Context(), file, secret)
	must(t, err)
	scour(t, l)
	rotated(t, l, 8)
	if got, err := io.ReadAll(old); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the replaced file has changed: %v", err)
	}
	if names := filesWithSecret(t, l.cfg.Dir); len(names) > 0 {
		t.Errorf("the message is in %v", names)
	}
}

func scour(t *testing.T, l *Log) {
	t.Helper()
	await(t, "a scouring", func() bool {
		err := l.Eraser.Scour(t.Context())
		if !errors.Is(err, ErrBusy) {
			must(t, err)
		}
		return err == nil
	})
}

func TestCrashAtEveryStepOfARewrite(t *testing.T) {
	crashAtEveryStep(t, 1, func(l *Log, file SegmentInfo, _ func()) (Compacted, error) {
		return l.Eraser.Rewrite(t.Context(), file, nil)
	})
}

func TestAFaultAtEachStepOfARewriteLeavesTheOldFileOrTheNewOne(t *testing.T) {
	t.Parallel()
	for step, failed := int64(1), true; failed; step++ {
		var left atomic.Int64
		fault := func(file *os.File) error {
			if !strings.HasSuffix(file.Name(), ".seg") && left.Add(-1) == 0 {
				return unix.EIO
			}
			return nil
		}
		disk := unsyncedDisk()
		disk.Datasync = fault
		disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
			if err := fault(file); err != nil {
				return 0, err
			}
			return file.WriteAt(p, at)
		}
		l, secret := logWithSecret(t, disk)
		await(t, "spares", func() bool { return sparesOf(l) == readySpares })
		last := l.Last()
		old := describeRecords(t, l.Cursor(1), last)
		l.Eraser.Hide(secret.All())
		rewritten := describeRecords(t, l.Cursor(1), last)
		left.Store(step)
		_, err := l.Eraser.Rewrite(t.Context(), l.Segments()[0], secret)
		failed = left.Swap(0) <= 0
		if !failed && (err != nil || step < 4) {
			t.Fatalf("no fault at step %d: %v", step, err)
		}
		if !slices.Equal(describeRecords(t, l.Cursor(1), last), rewritten) {
			t.Errorf("step %d: the open log has other records", step)
		}
		_ = l.Close() // it may report the fault
		l = openLog(t, Config{Dir: l.cfg.Dir})
		got := describeRecords(t, l.Cursor(1), last)
		if !slices.Equal(got, rewritten) && (err == nil || !slices.Equal(got, old)) {
			t.Errorf("step %d: after the error %v the log has other records", step, err)
		}
		closeLog(t, l)
	}
}

func TestScouringRemovesRetiredMessagesWhileAppendsGoOn(t *testing.T) {
	t.Parallel()
	for reused := range 4 { // how many files are begun after the retirement
		t.Run(fmt.Sprint(reused), func(t *testing.T) {
			l := openLog(t, Config{Dir: t.TempDir()})
			for len(l.Segments()) < 5 {
				appendBodies(t, l, strings.Repeat(secretText, 60))
			}
			endSegment(t, l)
			want := []string{"first"}
			first := appendBodies(t, l, want...)
			awaitSealed(t, l, len(l.Segments())-1)
			must(t, l.SyncTo(t.Context(), l.Last()))
			must(t, l.Retire(first))
			for range reused {
				endSegment(t, l)
				want = append(want, "in a short file")
				appendBodies(t, l, "in a short file")
			}
			if reused == 0 && len(filesWithSecret(t, l.cfg.Dir)) == 0 {
				t.Fatal("the retirement has left nothing to scour")
			}
			more := slices.Repeat([]string{strings.Repeat("y", 300)}, 100)
			var appending sync.WaitGroup
			appending.Go(func() {
				for _, body := range more {
					appendBodies(t, l, body)
				}
			})
			scour(t, l)
			appending.Wait()
			if names, stale := filesWithSecret(t, l.cfg.Dir), l.Eraser.Stale(); len(names)+len(stale) > 0 {
				t.Errorf("the message is in %v; stale files: %+v", names, stale)
			}
			must(t, l.SyncTo(t.Context(), l.Last()))
			if got := bodies(t, l); !slices.Equal(got, append(want, more...)) {
				t.Errorf("the log has %d messages, want %d", len(got), len(want)+len(more))
			}
			closeLog(t, l)
		})
	}
}

func endSegment(t *testing.T, l *Log) {
	t.Helper()
	await(t, "a spare", func() bool { return sparesOf(l) == readySpares })
	must(t, l.EndSegment(l.Last()))
}

func TestAReaderHidesTheMessagesOfAMarkedErasure(t *testing.T) {
	t.Parallel()
	l, secret := logWithSecret(t, Disk{})
	var b segment.Batch
	b.AppendErasure(0, secret.All())
	var record segment.LSN
	must(t, l.Append(&b, func(lsn segment.LSN) { record = lsn }))
	must(t, l.SyncTo(t.Context(), record))
	must(t, errors.Join(l.Eraser.Mark(1), l.Eraser.Mark(record+100))) // these name no erasure
	earlier := openReader(t, l.cfg.Dir)
	defer earlier.Close()
	if !showsSecret(t, earlier.Cursor(1)) {
		t.Fatal("the message is hidden without a mark")
	}
	must(t, errors.Join(l.Eraser.Unmark(1), l.Eraser.Unmark(record+100), l.Eraser.Unmark(1), l.Eraser.Mark(record), earlier.Refresh()))
	later := openReader(t, l.cfg.Dir)
	defer later.Close()
	if showsSecret(t, earlier.Cursor(1)) || showsSecret(t, later.Cursor(1)) || len(later.Stored(secret)) != 1 {
		t.Error("a reader shows the message, or does not know that a file has it")
	}
	closeLog(t, l)
	if marked, err := openLog(t, l.cfg).Eraser.Marked(); err != nil || !slices.Equal(marked, []segment.LSN{record}) {
		t.Errorf("after a restart the marks are %v, %v", marked, err)
	}
}

// The preallocator needs the lock of retirements to make a file, so a scouring must not hold that while it waits for the preallocator.
func TestScouringDoesNotBlockThePreallocator(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir()})
	for range 20 {
		appendBodies(t, l, "a")
		endSegment(t, l)
		scour(t, l)
	}
	closeLog(t, l)
}
