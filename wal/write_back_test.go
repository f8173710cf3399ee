package wal

import (
	"errors"
	"os"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// logOfAllKinds returns a log with a compacted file, sealed segments, one that was sealed after a crash, and an active one.
func logOfAllKinds(t *testing.T) *Log {
	t.Helper()
	l := openLog(t, Config{Dir: t.TempDir()})
	rotated(t, l, 3)
	awaitSealed(t, l, len(l.Segments())-1)
	keepAll := func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) { return queues, true }
	_, err := l.Compact(t.Context(), 1, l.Segments()[0].Last, keepAll, func() error { return nil })
	succeed(t, err)
	l = openLog(t, Config{Dir: clone(t, l.cfg.Dir)})
	appendBodies(t, l, "newest")
	return l
}

func removeFiles(t *testing.T, l *Log) {
	t.Helper()
	for _, f := range l.Segments() {
		succeed(t, os.Remove(f.Path))
	}
}

func wantWholeLog(t *testing.T, dir string, last segment.LSN) {
	t.Helper()
	verify(t, dir)
	if l := openOnly(t, Config{Dir: dir}); l.First() != 1 || l.Last() != last || l.Recovery().Lost() > 0 {
		t.Errorf("records %d to %d, want 1 to %d; recovery: %+v", l.First(), l.Last(), last, l.Recovery())
	}
}

func TestRemovedFilesAreWrittenBackWhileTheLogRuns(t *testing.T) {
	t.Parallel()
	l := logOfAllKinds(t)
	removeFiles(t, l)
	l.WriteBack()
	appendBodies(t, l, "later")
	succeed(t, l.SyncTo(t.Context(), l.Last()))
	if damaged := scrubAll(t, l); len(damaged) > 0 {
		t.Errorf("damaged: %v", damaged)
	}
	wantWholeLog(t, clone(t, l.cfg.Dir), l.Last())
}

func TestRemovedFilesAreWrittenBackAtClose(t *testing.T) {
	t.Parallel()
	l := logOfAllKinds(t)
	removeFiles(t, l)
	succeed(t, l.Close())
	wantWholeLog(t, l.cfg.Dir, l.Last())
}

func TestLogStopsIfRemovedFilesCannotBeWrittenBack(t *testing.T) {
	t.Parallel()
	l := logOfAllKinds(t)
	succeed(t, os.Rename(l.cfg.Dir, l.cfg.Dir+"-gone"))
	l.WriteBack()
	if err := l.Close(); !errors.Is(err, ErrStopped) {
		t.Errorf("the log went on: %v", err)
	}
	wantWholeLog(t, l.cfg.Dir, l.Last())
}
