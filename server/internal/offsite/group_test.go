package offsite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// backup is a group's backup in a folder. Each batch has one record, and its time in seconds is that record's number.
type backup struct {
	*Group
	t    *testing.T
	root string
}

// newBackup writes a history such as "base 2, chunk 3 5, gap 8".
func newBackup(t *testing.T, history string) backup {
	root := t.TempDir()
	folder, err := bucket.Open(root, bucket.Config{})
	must(t, err)
	b := backup{New(folder, keysOf(t, oldKey)).Group("a", 0), t, root}
	for step := range strings.SplitSeq(history, ",") {
		var kind string
		var first, last segment.LSN
		_, _ = fmt.Sscan(step, &kind, &first, &last) // only a chunk has all three
		switch kind {
		case "base":
			must(t, b.PutBase(t.Context(), b.upload(first, []byte("unchanged"))))
		case "gap":
			must(t, b.MarkGap(t.Context(), first))
		case "chunk":
			var c ChunkBuilder
			for lsn := first; lsn <= last; lsn++ {
				c.Add(wal.Entry{Batch: batchOf(lsn)})
			}
			must(t, b.PutChunk(t.Context(), &c))
		case "damage":
			must(t, os.Truncate(filepath.Join(root, b.name(chunkFolder, first)), 40))
		case "damage-base":
			must(t, os.Truncate(filepath.Join(root, b.name(baseFolder, first)), 40))
		}
	}
	return b
}

func batchOf(lsn segment.LSN) []byte {
	var b segment.Batch
	b.AppendHorizon(0, 0, 1, 1)
	return b.Seal(lsn, 1, int64(lsn)*1000, 0)
}

// upload sends a folder with one log file and one other file.
func (b backup) upload(last segment.LSN, other []byte) Base {
	dir := b.t.TempDir()
	log := append(segment.AppendHeader(nil, segment.Header{Epoch: 1, Base: last, FileSize: 1 << 20}), batchOf(last)...)
	must(b.t, os.Mkdir(filepath.Join(dir, "log"), 0o750))
	must(b.t, os.WriteFile(filepath.Join(dir, "log", formatLSN(last)+".seg"), log, 0o600))
	must(b.t, os.WriteFile(filepath.Join(dir, "other"), other, 0o600))
	base, err := b.UploadFiles(b.t.Context(), dir, nil)
	must(b.t, err)
	return base
}

func (b backup) count(folder string) int {
	entries, _ := os.ReadDir(filepath.Join(b.root, b.prefix, folder))
	return len(entries)
}

func (b backup) verify() Report {
	report, err := b.Verify(b.t.Context(), nil)
	must(b.t, err)
	return report
}

func describe(spans []Span) string {
	var texts []string
	for _, s := range spans {
		texts = append(texts, fmt.Sprintf("%d-%d%s", s.From.Unix(), s.To.Unix(), map[bool]string{true: "+"}[s.Open]))
	}
	return strings.Join(texts, " ")
}

func TestRestorableTimesEndAtGaps(t *testing.T) {
	for history, want := range map[string]string{
		"base 2": "2-2+",
		"chunk 1 4, base 2, chunk 5 7, base 6, chunk 8 9":        "2-9+",
		"base 2, chunk 3 4, base 4":                              "2-4+",
		"base 2, chunk 3 4, base 6":                              "2-4 6-6+",
		"base 2, chunk 3 4, gap 7":                               "2-4",
		"base 2, gap 7, chunk 7 9":                               "2-2",
		"base 2, chunk 3 4, gap 7, base 6, chunk 7 9":            "2-4 6-9+",
		"base 2, chunk 3 4, gap 6, chunk 6 6, chunk 7 9, base 8": "2-4 8-9+",
	} {
		b := newBackup(t, history)
		bases, err := b.Bases(t.Context())
		must(t, err)
		spans, err := b.Spans(t.Context(), bases)
		must(t, err)
		if report := b.verify(); describe(spans) != want || describe(report.Spans) != want || report.Faults != nil {
			t.Errorf("%s: listed %s, verified %s with faults %v; want %s", history, describe(spans), describe(report.Spans), report.Faults, want)
		}
	}
}

func TestVerifyNamesTheBadObjectAndTheRemainingTimes(t *testing.T) {
	for _, c := range []struct{ history, fault, spans string }{
		{"chunk 1 2", "no complete base", ""},
		{"base 2, chunk 5 6", "records 3 to 4 are missing", "2-2"},
		{"base 2, chunk 3 4, chunk 7 9, base 8", "records 5 to 6 are missing", "2-4 8-9+"},
		{"base 2, chunk 3 4, chunk 5 6, chunk 7 9, damage 5", "log/00000000000000000005: the object is damaged", "2-4"},
		{"base 2, chunk 3 9, base 5, damage-base 2", "bases/00000000000000000002: the object is damaged", "5-9+"},
	} {
		report := newBackup(t, c.history).verify()
		if len(report.Faults) != 1 || !strings.Contains(report.Faults[0].Error(), c.fault) || describe(report.Spans) != c.spans {
			t.Errorf("%+v: got %v, %s", c, report.Faults, describe(report.Spans))
		}
	}
}

func TestIdleGroupDoesNotLimitTheOthers(t *testing.T) {
	span := func(from, to int64, open bool) Span { return Span{time.Unix(from, 0), time.Unix(to, 0), open} }
	busy := []Span{span(1, 4, false), span(6, 9, true)}
	for want, other := range map[string][]Span{"2-4 6-9+": {span(2, 3, true)}, "2-4 6-7": {span(2, 7, false)}, "": nil} {
		if got := describe(Common(busy, other)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBasesShareUnchangedParts(t *testing.T) {
	b, large, dir := newBackup(t, ""), append(make([]byte, partBytes), "end"...), t.TempDir()
	b.upload(1, large) // an attempt that fails
	must(t, b.PutBase(t.Context(), b.upload(2, large)))
	must(t, b.Download(t.Context(), b.upload(3, large), dir, nil))
	if got, err := os.ReadFile(filepath.Join(dir, "other")); !bytes.Equal(got, large) || b.count(partFolder) != 3+2 {
		t.Errorf("downloaded %d bytes, and the bucket has %d parts: %v", len(got), b.count(partFolder), err)
	}
}

// crashing deletes one object, and then fails.
type crashing struct{ bucket.Bucket }

func (c crashing) Delete(ctx context.Context, name string) error {
	return errors.Join(c.Bucket.Delete(ctx, name), errors.New("crash"))
}

func TestInterruptedCleaningHarmsNoRestore(t *testing.T) {
	b := newBackup(t, "base 1, chunk 2 2, gap 4, base 3, chunk 4 4, chunk 5 7, base 6, chunk 8 9, base 9")
	ofFormerLeader, inProgress := b.upload(8, []byte("orphan")), b.upload(12, []byte("unchanged"))
	otherLine := backup{b.catalog.Group("ab", 0), t, b.root}
	otherLine.upload(1, nil)
	for g := New(crashing{b.catalog.bucket}, b.catalog.keys).Group("a", 0); g.Clean(t.Context(), time.Unix(8, 0)) != nil; {
		if report := b.verify(); report.Faults != nil {
			t.Fatal(report.Faults)
		}
	}
	must(t, b.PutBase(t.Context(), ofFormerLeader))
	must(t, b.PutBase(t.Context(), inProgress))
	report := b.verify()
	got := fmt.Sprintln(describe(report.Spans), report.Faults, report.Bases, report.Chunks,
		b.count(partFolder), b.count(gapFolder), otherLine.count(partFolder))
	if want := "6-9 12-12+ [] 3 2 4 0 1\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCleaningDoesNotRelyOnADamagedBase(t *testing.T) {
	b := newBackup(t, "base 1, chunk 2 3, base 3, chunk 4 5, damage-base 3")
	must(t, b.Clean(t.Context(), time.Unix(9, 0)))
	if got := describe(b.verify().Spans); got != "1-5+" {
		t.Errorf("%s can be restored", got)
	}
}

func TestOldKeyCanBeDroppedAfterItsObjectsHaveExpired(t *testing.T) {
	b, ctx := newBackup(t, "base 1, chunk 2 3"), t.Context()
	must(t, b.catalog.EnsureLine(ctx, Line{ID: "a", Parent: "p"}))
	b.catalog.keys = keysOf(t, newerKey)
	if err := b.catalog.EnsureLine(ctx, Line{ID: "a"}); !errors.Is(err, ErrKey) {
		t.Fatalf("with only the new key: %v", err)
	}
	b.catalog.keys = keysOf(t, newerKey, oldKey)
	must(t, b.catalog.EnsureLine(ctx, Line{ID: "a"}))
	must(t, b.PutBase(ctx, b.upload(3, []byte("unchanged"))))
	var c ChunkBuilder
	c.Add(wal.Entry{Batch: batchOf(4)})
	must(t, b.PutChunk(ctx, &c))
	must(t, b.Clean(ctx, time.Unix(3, 0)))
	b.catalog.keys = keysOf(t, newerKey)
	lines, err := b.catalog.Lines(ctx)
	if report := b.verify(); len(lines) != 1 || lines[0].Parent != "p" || report.Faults != nil {
		t.Errorf("lines %v, error %v, faults %v", lines, err, report.Faults)
	}
}
