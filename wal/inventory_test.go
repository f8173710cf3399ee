package wal

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestACompactionAppendsOnlyItsFileToTheInventory(t *testing.T) {
	t.Parallel()
	for _, files := range []int{20, 200} {
		l, path := logOfFiles(t, files), filepath.Join(t.TempDir(), "inventory")
		listing := &Log{cfg: Config{Member: &Member{Inventory: path}}}
		compact := func(from, to int) []byte {
			compactFiles(t, l, from, to, every(2))
			whole := &Log{cfg: Config{Member: &Member{Inventory: filepath.Join(t.TempDir(), "whole")}}}
			for _, saver := range []*Log{listing, whole} {
				saver.segments.Store(l.segments.Load())
				saver.saveInventory()
			}
			if got, want := loadInventory(path), loadInventory(whole.cfg.Member.Inventory); len(got) <= from || !slices.Equal(got, want) {
				t.Fatalf("inventory %v, want %v", got, want)
			}
			data, err := os.ReadFile(path)
			must(t, err)
			return data
		}
		before := compact(files-5, files-5)
		for _, group := range [][2]int{{files - 3, files - 3}, {2, 4}, {2, 2}, {1, 3}} {
			after := compact(group[0], group[1])
			if added, ok := bytes.CutPrefix(after, before); !ok || len(added) > 300 {
				t.Errorf("%d files: a compaction wrote %d bytes", files, len(added))
			}
			before = after
		}
		if parseInventory(before[:len(before)-5]) != nil {
			t.Error("a torn inventory is used")
		}
		must(t, os.Remove(path))
		before = compact(0, 0)
		if after := compact(0, files-8); len(after) > len(before)/4 {
			t.Errorf("outdated entries take %d bytes", len(after))
		}
	}
}

func FuzzInventory(f *testing.F) {
	f.Add([]byte(`[{"name":"` + segmentName(1) + `","last":4}][{"name":"` + oldName(1, 9) + `","last":9}]`))
	f.Fuzz(func(t *testing.T, data []byte) {
		v := parseInventory(data)
		for i := 1; i < len(v); i++ {
			if v[i-1].Last >= v[i].Last {
				t.Fatalf("files overlap: %v", v)
			}
		}
	})
}
