package wal

import (
	"os"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// scrubAll makes one pass in the smallest steps, and returns the damaged files.
func scrubAll(t *testing.T, l *Log) (damaged []string) {
	t.Helper()
	for at := (ScrubPosition{}); ; {
		done, err := l.Scrub(at, 1)
		must(t, err)
		if done.Damage != nil {
			t.Log(done.Damage)
			damaged = append(damaged, done.Path)
		}
		if at = done.Next; at == (ScrubPosition{}) {
			return damaged
		}
	}
}

func TestScrubReportsExactlyTheDamagedFiles(t *testing.T) {
	t.Parallel()
	l := openLog(t, Config{Dir: t.TempDir()})
	rotated(t, l, 5)
	awaitSealed(t, l, 4)
	keepAll := func(_ segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) { return queues, true }
	if _, err := l.Compact(t.Context(), 1, l.Segments()[0].Last, keepAll, func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	unsealed, _ := copied(t, l)
	if got := append(scrubAll(t, l), scrubAll(t, openLog(t, Config{Dir: unsealed}))...); len(got) > 0 {
		t.Fatalf("sound files were reported: %v", got)
	}
	files := l.Segments()
	edit(t, files[0].Path, flip(int(files[0].End+segment.HeaderSize)/2))
	edit(t, files[1].Path, flip(int(files[1].End-16)))
	must(t, os.Remove(files[3].Path))
	if got, want := scrubAll(t, l), []string{files[0].Path, files[1].Path, files[3].Path}; !slices.Equal(got, want) {
		t.Errorf("reported %v, want %v", got, want)
	}
}
