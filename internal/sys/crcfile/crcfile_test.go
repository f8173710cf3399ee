package crcfile

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyASoundValueIsRead(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*os.File) error
		want   uint64
	}{
		"overwritten": {func(f *os.File) error { return Write(f, uint64(8)) }, 8},
		"damaged":     {func(f *os.File) error { _, err := f.WriteAt([]byte{1}, 3); return err }, 0},
		"truncated":   {func(f *os.File) error { return f.Truncate(10) }, 0},
		"missing":     {func(f *os.File) error { return os.Remove(f.Name()) }, 0},
	} {
		file, err := Open(filepath.Join(t.TempDir(), "value"))
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(Write(file, uint64(7)), c.change(file), file.Close())
		if got := Read[uint64](file.Name()); err != nil || got != c.want {
			t.Errorf("%s: read %d, want %d; error %v", name, got, c.want, err)
		}
	}
}
