package wholefile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestCreateReplacesNothing(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := Create(path, text("first")); err != nil {
		t.Fatal(err)
	}
	asked := false
	err := Create(path, func(io.Writer) error { asked = true; return nil })
	if !errors.Is(err, fs.ErrExist) || asked || read(t, path) != "first" {
		t.Errorf("%v, asked %v: %s", err, asked, read(t, path))
	}
	if err := errors.Join(os.Truncate(path, 0), Create(path, text("second"))); err != nil || read(t, path) != "second" {
		t.Errorf("an empty file: %v: %s", err, read(t, path))
	}
	// Somebody else makes the file while it is written.
	meanwhile := filepath.Join(filepath.Dir(path), "meanwhile")
	err = Create(meanwhile, func(io.Writer) error { return os.WriteFile(meanwhile, []byte("other"), 0o600) })
	if entries, _ := os.ReadDir(filepath.Dir(path)); !errors.Is(err, fs.ErrExist) || read(t, meanwhile) != "other" || len(entries) != 2 {
		t.Errorf("%v: %s, %v", err, read(t, meanwhile), entries)
	}
}

// /dev/null, a pipe and a link stay what they are.
func TestWhatIsNoFileIsWrittenTo(t *testing.T) {
	dir := t.TempDir()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	pipe := fmt.Sprintf("/dev/fd/%d", w.Fd())
	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	if err := errors.Join(os.WriteFile(target, nil, 0o600), os.Symlink(target, link)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Create(pipe, text("piped")), Create(link, text("linked"))); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 5)
	if _, err := io.ReadFull(r, got); err != nil || string(got) != "piped" {
		t.Errorf("%q, %v", got, err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode().Type() != fs.ModeSymlink || read(t, target) != "linked" {
		t.Errorf("%v, %v: %s", info, err, read(t, target))
	}
}
