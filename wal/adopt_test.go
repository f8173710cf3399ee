package wal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/segment"
)

// entriesOf reads all entries of a log's directory.
func entriesOf(t testing.TB, dir string) (all []Entry) {
	t.Helper()
	r, err := OpenReader(dir)
	must(t, err)
	defer r.Close()
	for entries := r.Entries(1); ; {
		e, err := entries.Next()
		if errors.Is(err, ErrNotWritten) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		e.Batch = bytes.Clone(e.Batch)
		all = append(all, e)
	}
}

// leaderWithSets returns a log of several segments, whose publishes refer to a route set. One of them is larger than a segment.
func leaderWithSets(t testing.TB) *Log {
	t.Helper()
	cfg := stating(50)
	cfg.Dir, cfg.SegmentSize = t.TempDir(), minSegmentSize
	l := openLog(t, cfg)
	set := &segment.RouteSet{ID: 1, Queues: []segment.QueueID{3, 4, 5}}
	for i := range 16 {
		size := 3000
		if i == 9 {
			size = 2 * minSegmentSize
		}
		var b segment.Batch
		b.BeginPublish(&segment.PublishHead{Set: set, Keys: testKeys, Header: []byte("h"), BodySize: size})
		b.AppendBody(make([]byte, size))
		b.EndPublish()
		must(t, l.Append(&b, nil))
	}
	return l
}

func followerConfig(t testing.TB) Config {
	cfg := stating(1) // never written
	cfg.Dir, cfg.SegmentSize, cfg.Follows, cfg.Now = t.TempDir(), minSegmentSize, true, func() int64 { return 1 << 50 }
	return cfg
}

func adopt(t testing.TB, l *Log, entries ...Entry) {
	t.Helper()
	for _, e := range entries {
		must(t, l.Adopt(e))
	}
}

// wantSameLog compares records, times, routes and segments.
func wantSameLog(t testing.TB, follower, leader *Log) {
	t.Helper()
	describe := func(l *Log) (lines []string) {
		for _, s := range l.Segments() {
			lines = append(lines, fmt.Sprint("segment ", s.Base, s.Last))
		}
		c := l.Cursor(1)
		defer c.Close()
		for c.Next() {
			queues, _ := c.Queues(nil)
			lines = append(lines, fmt.Sprintf("%x %v %v", c.Record()[:segment.RecordHeaderSize], c.Time().UnixMilli(), queues))
		}
		return lines
	}
	if got, want := describe(follower), describe(leader); !slices.Equal(got, want) {
		t.Errorf("the follower has\n%s\nand the leader\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestFollowerHasTheLeadersRecordsAndSegments(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(*testing.T, *Log) *Log{
		"in one run": func(_ *testing.T, l *Log) *Log { return l },
		"restarts": func(t *testing.T, l *Log) *Log {
			closeLog(t, l)
			closeLog(t, openLog(t, l.cfg)) // a run without entries
			return openLog(t, l.cfg)
		},
		"crashes": func(t *testing.T, l *Log) *Log {
			cfg := l.cfg
			cfg.Dir = clone(t, cfg.Dir)
			closeLog(t, l)
			return openLog(t, cfg)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			leader := leaderWithSets(t)
			for _, cfg := range bothFollowerConfigs(t) {
				follower := openLog(t, cfg)
				for _, e := range entriesOf(t, leader.cfg.Dir) {
					adopt(t, follower, e)
					if err := follower.SyncTo(t.Context(), follower.Last()); err != nil { // a crash loses the write buffer
						t.Fatal(err)
					}
					follower = between(t, follower)
				}
				wantSameLog(t, follower, leader)
				closeLog(t, follower)
			}
		})
	}
}

// bothFollowerConfigs returns a follower that uses the page cache, and one that writes directly.
func bothFollowerConfigs(t testing.TB) []Config {
	direct := followerConfig(t)
	direct.Direct, direct.WriteBuffer = DirectAlways, 64<<10
	return []Config{followerConfig(t), direct}
}

func TestAdoptRefusesWhatDoesNotContinueTheLog(t *testing.T) {
	t.Parallel()
	leader, follower := leaderWithSets(t), openLog(t, followerConfig(t))
	entries := entriesOf(t, leader.cfg.Dir)
	adopt(t, follower, entries[:2]...)
	changed := func(change func([]byte) []byte) Entry {
		e := entries[2]
		e.Batch = change(bytes.Clone(e.Batch))
		return e
	}
	for name, c := range map[string]struct {
		entry Entry
		want  error
	}{
		"repeated":       {entries[1], ErrDiverged},
		"after a gap":    {entries[3], ErrDiverged},
		"empty":          {Entry{}, segment.ErrCorrupt},
		"no file size":   {Entry{Batch: entries[2].Batch}, segment.ErrCorrupt},
		"damaged header": {changed(flip(34)), segment.ErrCorrupt},
		"damaged body":   {changed(flip(1000)), segment.ErrCorrupt},
		"cut short":      {changed(func(p []byte) []byte { return p[:len(p)-8] }), segment.ErrCorrupt},
		"too long":       {changed(func(p []byte) []byte { return append(p, 0) }), segment.ErrCorrupt},
	} {
		if err := follower.Adopt(c.entry); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	var own segment.Batch
	addPublish(&own, "own")
	if follower.Append(&own, nil) == nil || leader.Adopt(entries[0]) == nil {
		t.Error("a follower has appended, or a leader has adopted")
	}
	adopt(t, follower, entries[2:]...)
	wantSameLog(t, follower, leader)
}

func TestFollowerGoesOnAfterAFullDisk(t *testing.T) {
	t.Parallel()
	var room atomic.Int64 // writes that succeed
	cfg := followerConfig(t)
	cfg.Disk = unsyncedDisk()
	cfg.Disk.WriteAt = func(file *os.File, p []byte, at int64) (int, error) {
		if room.Add(-1) < 0 {
			return 0, unix.ENOSPC
		}
		return file.WriteAt(p, at)
	}
	const plenty = 1 << 30
	room.Store(plenty)
	leader, follower := leaderWithSets(t), openLog(t, cfg)
	for i, e := range entriesOf(t, leader.cfg.Dir) {
		if i%5 == 4 {
			closeLog(t, follower)
			follower = openLog(t, cfg)
		}
		for writes := int64(0); ; writes++ {
			room.Store(writes)
			err := follower.Adopt(e)
			room.Store(plenty)
			if err == nil {
				break
			} else if !errors.Is(err, ErrFull) {
				t.Fatal(err)
			}
		}
	}
	wantSameLog(t, follower, leader)
	closeLog(t, follower)
}

func TestOnlyVitalEntriesGoBelowKeepFree(t *testing.T) {
	t.Parallel()
	cfg := followerConfig(t)
	cfg.KeepFree, cfg.Disk = 1<<20, unsyncedDisk()
	cfg.Disk.Free = func(string) (uint64, error) { return 0, nil }
	leader, follower, refused := leaderWithSets(t), openLog(t, cfg), 0
	for _, e := range entriesOf(t, leader.cfg.Dir) {
		err := follower.Adopt(e)
		if e.Vital = errors.Is(err, ErrFull); e.Vital {
			refused++
			err = follower.Adopt(e)
		}
		must(t, err)
	}
	if segments := len(leader.Segments()); refused != segments-1 {
		t.Errorf("%d of %d segments were refused at first, want all but the first", refused, segments)
	}
	wantSameLog(t, follower, leader)
	closeLog(t, follower)
}

func TestFollowerDoesNotTrustASnapshotThatACrashMayHaveCut(t *testing.T) {
	t.Parallel()
	cfg := stating(50)
	cfg.Dir = t.TempDir()
	leader := openLog(t, cfg)
	appendBodies(t, leader, "one")
	closeLog(t, leader)
	closeLog(t, openLog(t, cfg)) // the second file has nothing but a snapshot
	appendBodies(t, openLog(t, cfg), "two")
	entries := entriesOf(t, cfg.Dir)

	for _, cfg := range bothFollowerConfigs(t) {
		follower := openLog(t, cfg)
		for _, e := range entries[:len(entries)-1] {
			adopt(t, follower, e)
			must(t, errors.Join(follower.SyncTo(t.Context(), follower.Last()), follower.Retire(follower.Last()+1)))
			if follower.First() != 1 || follower.SnapshotLSN() > 1 {
				t.Fatalf("at record %d the log begins with %d and trusts the snapshot at %d", follower.Last(), follower.First(), follower.SnapshotLSN())
			}
		}
		adopt(t, follower, entries[len(entries)-1])
		closeLog(t, follower)
		if files := openLog(t, follower.cfg).Segments(); files[0].Continues || !files[1].Continues || files[2].Continues {
			t.Errorf("files: %+v", files)
		}
	}
}

func TestFollowerOpensALeadersLogThatEndsWithAnEmptySegment(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir(), SegmentSize: minSegmentSize}
	leader := openLog(t, cfg)
	want := appendSized(t, leader, 1, minSegmentSize/2)
	var b segment.Batch
	b.Append(segment.KindTopology, 0, 0, 1, make([]byte, minSegmentSize/2))
	if err := leader.AppendIf(&b, func() error { return os.ErrClosed }, nil); err == nil || len(leader.Segments()) != 2 {
		t.Fatalf("the refused batch has left %d segments: %v", len(leader.Segments()), err)
	}
	closeLog(t, leader)
	cfg.Follows = true
	wantBodies(t, openLog(t, cfg), want)
	if left, _ := filepath.Glob(filepath.Join(cfg.Dir, "0*")); len(left) != 1 { // the pattern is valid
		t.Errorf("files: %q", left)
	}
}

func TestEntriesNeverSkipARecord(t *testing.T) {
	t.Parallel()
	leader := leaderWithSets(t)
	pair := appendBodies(t, leader, "one", "two")
	await(t, "a sealed segment", func() bool { return leader.Segments()[0].Sealed })
	r, err := OpenReader(leader.cfg.Dir)
	must(t, err)
	defer r.Close()
	if _, err := r.Entries(pair + 1).Next(); !errors.Is(err, ErrDiverged) {
		t.Errorf("within a batch: %v", err)
	}
	edit(t, leader.Segments()[0].Path, flip(segment.HeaderSize+segment.BatchHeaderSize+segment.RecordHeaderSize))
	if _, err := r.Entries(1).Next(); !errors.Is(err, segment.ErrCorrupt) {
		t.Errorf("damaged: %v", err)
	}
	must(t, errors.Join(leader.SyncTo(t.Context(), pair), leader.Retire(pair)))
	if _, err := r.Entries(1).Next(); !errors.Is(err, ErrGone) {
		t.Errorf("retired: %v", err)
	}
}
