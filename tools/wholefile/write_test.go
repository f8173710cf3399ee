package wholefile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func text(s string) func(io.Writer) error {
	return func(out io.Writer) error {
		_, err := io.WriteString(out, s)
		return err
	}
}

// Not parallel: the umask is the process's.
func TestOnlyTheOwnerReadsAFile(t *testing.T) {
	for _, c := range []struct {
		umask        int
		before, want fs.FileMode // before 0 = there is no file yet
	}{
		{0o022, 0, 0o600},
		{0o002, 0, 0o600},
		{0o022, 0o644, 0o600},
		{0o022, 0o600, 0o600},
		{0o077, 0o644, 0o600},
	} {
		path := filepath.Join(t.TempDir(), "file")
		if c.before != 0 {
			if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chmod(path, c.before)); err != nil {
				t.Fatal(err)
			}
		}
		old := unix.Umask(c.umask)
		err := Write(path, text("new"))
		unix.Umask(old)
		if err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != c.want {
			t.Errorf("umask %03o, before %v: mode %v, want %v", c.umask, c.before, info.Mode(), c.want)
		}
	}
}

func TestAFileIsWrittenWholeOrNotAtAll(t *testing.T) {
	dir, broken := t.TempDir(), errors.New("broken")
	path := filepath.Join(dir, "file")
	if err := Write(path, text("old")); err != nil {
		t.Fatal(err)
	}
	err := Write(path, func(out io.Writer) error { return errors.Join(text("new")(out), broken) })
	if !errors.Is(err, broken) {
		t.Errorf("error %v", err)
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != "old" {
		t.Errorf("file holds %q, %v", got, err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("folder holds %v, %v", entries, err)
	}
}

func TestASecretIsItsOwners(t *testing.T) {
	dir := t.TempDir()
	shared := filepath.Join(dir, "shared")
	if err := errors.Join(os.WriteFile(shared, []byte("old"), 0o600), os.Chmod(shared, 0o640)); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]fs.FileMode{filepath.Join(dir, "new"): 0o600, shared: 0o600} {
		if err := WriteBytes(path, []byte("secret")); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := read(t, path); info.Mode() != want || got != "secret" {
			t.Errorf("%s: mode %v with %q, want %v", path, info.Mode(), got, want)
		}
	}
}
