package powercut_test

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/rigs/powercut"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string, flag int) *os.File {
	t.Helper()
	file, err := os.OpenFile(path, flag, 0o600)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	return file
}

// wantOutcomes checks what many cuts leave of the file "f": the first byte of each sector, or "missing".
func wantOutcomes(t *testing.T, disk *powercut.Disk, want ...string) {
	t.Helper()
	found, random, to := map[string]bool{}, rand.New(rand.NewPCG(1, 2)), t.TempDir()
	for range 200 {
		must(t, os.RemoveAll(to))
		disk.Pause(func(p powercut.Paused) { must(t, p.Cut(to, random)) })
		data, err := os.ReadFile(filepath.Join(to, "f"))
		outcome := ""
		for sector := range slices.Chunk(data, 512) {
			outcome += string(sector[:1])
		}
		if err != nil {
			outcome = "missing"
		}
		found[outcome] = true
	}
	if got := slices.Sorted(maps.Keys(found)); !slices.Equal(got, want) {
		t.Errorf("cuts leave %q, want %q", got, want)
	}
}

func twoSectors(letter string) []byte { return []byte(strings.Repeat(letter, 1024)) }

func TestCutKeepsOnlyWhatWasSynced(t *testing.T) {
	dir := t.TempDir()
	disk := powercut.New(t, dir)
	log, file := disk.Log(nil), open(t, filepath.Join(dir, "f"), os.O_RDWR|os.O_CREATE)
	_, err := log.WriteAt(file, twoSectors("a"), 0)
	must(t, err, log.Datasync(file))
	wantOutcomes(t, disk, "aa", "missing")
	must(t, log.Datasync(open(t, dir, os.O_RDONLY)))
	wantOutcomes(t, disk, "aa")
	_, err = file.WriteAt(twoSectors("b"), 0) // as the member file is written
	must(t, err)
	wantOutcomes(t, disk, "aa", "ab", "ba", "bb")
	must(t, log.Datasync(file), os.Remove(file.Name()))
	wantOutcomes(t, disk, "bb", "missing")
}

func TestSyncDoesNotCoverWritesThatCameDuringIt(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "f"), twoSectors("a"), 0o600))
	disk := powercut.New(t, dir)
	log := disk.Log(func(file *os.File) error {
		_, err := disk.Log(nil).WriteAt(file, twoSectors("b"), 0)
		return err
	})
	must(t, log.Datasync(open(t, filepath.Join(dir, "f"), os.O_RDWR)))
	wantOutcomes(t, disk, "aa", "ab", "ba", "bb")
}
