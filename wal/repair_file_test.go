package wal

import (
	"bytes"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

// noHeads knows no file, so every file is read.
var noHeads *Heads

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// twoMembers returns two logs with the same records, and different epochs and watermarks.
func twoMembers(t *testing.T) (leader, follower *Log) {
	leader, follower = leaderWithSets(t), openLog(t, followerConfig(t))
	for _, e := range entriesOf(t, leader.cfg.Dir) {
		adopt(t, follower, e)
		if e.Begins { // a start would distrust the snapshot
			continue
		}
		succeed(t, follower.Close())
		follower = openLog(t, follower.cfg)
	}
	return leader, follower
}

func piecesOf(t *testing.T, dir string) PieceSource {
	r, err := OpenReader(dir)
	succeed(t, err)
	t.Cleanup(func() { r.Close() })
	return func(p Piece) iter.Seq[[]byte] { return slices.Values([][]byte{nil, []byte("rubbish"), r.Piece(p)}) }
}

func TestRepairedSegmentHasAllItsRecords(t *testing.T) {
	t.Parallel()
	leader, follower := twoMembers(t)
	closeLog(t, leader)
	closeLog(t, follower)
	for name, damage := range map[string]func([]byte) []byte{
		"header":       flip(50),
		"batch header": flip(segment.HeaderSize + 20),
		"record":       flip(2 * segment.HeaderSize),
		"table":        func(data []byte) []byte { return flip(len(data) - segment.TrailerSize - 8)(data) },
		"sector":       func(data []byte) []byte { clear(data[8<<10 : 12<<10]); return data },
		"end":          func(data []byte) []byte { return data[:9<<10] },
	} {
		t.Run(name, func(t *testing.T) {
			own, other := clone(t, follower.cfg.Dir), clone(t, leader.cfg.Dir)
			path, backup := segmentPaths(t, own)[0], filepath.Join(t.TempDir(), "backup")
			edit(t, path, damage)
			edit(t, segmentPaths(t, other)[0], flip(6<<10))
			succeed(t, os.Link(path, backup))
			repaired, err := RepairFile(path, piecesOf(t, other))
			succeed(t, err)
			succeed(t, ReplaceFile(path, repaired))
			if got, want := verify(t, own).Records, int(leader.Last()); got != want {
				t.Errorf("%d of %d records", got, want)
			}
			if shared, err := os.ReadFile(backup); err != nil || bytes.Equal(shared, repaired) {
				t.Errorf("the backup has changed: %v", err)
			}
		})
	}
}

func TestRepairingTakesOnlyTheSameRecords(t *testing.T) {
	t.Parallel()
	l, stranger := openLog(t, Config{Dir: t.TempDir()}), leaderWithSets(t)
	rotated(t, l, 3)
	awaitSealed(t, l, 2)
	other := clone(t, l.cfg.Dir)
	compactFiles(t, l, 0, 0, keep(func(lsn segment.LSN) bool { return lsn == 5 }))
	compacted := l.Segments()[0].Path
	closeLog(t, l)
	closeLog(t, stranger)
	uncompacted := segmentPaths(t, clone(t, other))[0]
	for _, path := range []string{compacted, uncompacted} {
		edit(t, path, flip(segment.HeaderSize+90))
		if _, err := RepairFile(path, piecesOf(t, stranger.cfg.Dir)); err == nil {
			t.Errorf("%s was repaired from another log", path)
		}
		repaired, err := RepairFile(path, piecesOf(t, other))
		succeed(t, err)
		succeed(t, ReplaceFile(path, repaired))
		verify(t, filepath.Dir(path))
	}
}

func TestAssemblyOfTwoMembersFilesIsASoundLog(t *testing.T) {
	t.Parallel()
	leader, follower := twoMembers(t)
	compactFiles(t, leader, 1, 1, every(2))
	closeLog(t, leader)
	closeLog(t, follower)
	for from, own := range map[string]string{leader.cfg.Dir: follower.cfg.Dir, follower.cfg.Dir: leader.cfg.Dir} {
		files, _, err := logFiles(from)
		succeed(t, err)
		dir, names := t.TempDir(), []string{}
		for _, f := range files {
			name := filepath.Base(f.path)
			if names = append(names, name); noHeads.Contents(f.path).Fingerprint == noHeads.Contents(filepath.Join(own, name)).Fingerprint {
				succeed(t, os.Link(filepath.Join(own, name), filepath.Join(dir, name)))
			}
		}
		a, err := noHeads.Assemble(t.Context(), dir, names)
		succeed(t, err)
		if own == follower.cfg.Dir && len(a.Kept()) == 0 {
			t.Error("no file was kept")
		}
		for _, name := range names {
			if slices.Contains(a.Kept(), name) {
				continue
			}
			data, err := os.ReadFile(filepath.Join(from, name))
			succeed(t, err)
			file, err := os.Create(filepath.Join(dir, name))
			succeed(t, err)
			_, err = file.Write(data)
			succeed(t, err)
			succeed(t, a.Add(file))
			succeed(t, file.Close())
		}
		succeed(t, a.Check())
		if got, want := verify(t, dir).Records, verify(t, from).Records; got != want {
			t.Errorf("%d of %d records", got, want)
		}
	}
}

func TestRefillBeforeACompactedFileTakesOnlyTheSameFiles(t *testing.T) {
	t.Parallel()
	l, list := openLog(t, Config{Dir: t.TempDir()}), filepath.Join(t.TempDir(), "inventory")
	rotated(t, l, 5)
	awaitSealed(t, l, 4)
	uncompacted := clone(t, l.cfg.Dir)
	compactFiles(t, l, 1, 1, every(2))
	compactFiles(t, l, 2, 2, every(2))
	listing := &Log{cfg: Config{Member: &Member{Inventory: list}}}
	listing.segments.Store(l.segments.Load())
	listing.saveInventory()
	same, own, files := clone(t, l.cfg.Dir), clone(t, l.cfg.Dir), l.Segments()
	compactFiles(t, l, 1, 1, every(4))
	closeLog(t, l)
	for _, f := range files[:2] {
		succeed(t, os.Remove(filepath.Join(own, filepath.Base(f.Path))))
	}
	for _, other := range []string{uncompacted, l.cfg.Dir} {
		if noHeads.Refill(own, list, 1, piecesOf(t, other), ReplaceFile) == nil {
			t.Error("a compacted file was replaced by other records")
		}
	}
	succeed(t, noHeads.Refill(own, list, 1, piecesOf(t, same), ReplaceFile))
	if got, want := verify(t, own).Records, verify(t, same).Records; got != want {
		t.Errorf("%d of %d records", got, want)
	}
	succeed(t, os.Remove(files[0].Path))
	succeed(t, noHeads.Refill(l.cfg.Dir, list, 1, piecesOf(t, same), func(path string, _ []byte) error {
		t.Errorf("%s was fetched by an outdated inventory", path)
		return nil
	}))
}
