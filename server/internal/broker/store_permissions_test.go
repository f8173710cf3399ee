package broker_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// openToAll lists what others than owner and group can get at in a folder.
func openToAll(t *testing.T, folder string) (paths []string) {
	t.Helper()
	if err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil && info.Mode()&0o007 != 0 && path != folder {
			paths = append(paths, path)
		} else if err == nil && entry.IsDir() && path != folder {
			return fs.SkipDir
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return paths
}

// An older version, cp or a mount point has left everything readable by all. Not parallel: the umask is the process's.
func TestADataFolderThatWasOpenIsClosedAtTheStart(t *testing.T) {
	defer unix.Umask(unix.Umask(0o022))
	f := coretest.OpenAt(t, t.TempDir(), broker.Config{})
	f.Client().Durable("q")
	f.Stop()
	data := f.Config.Data
	theirs := filepath.Join(data, "theirs")
	if err := errors.Join(os.Mkdir(filepath.Join(data, "quarantine-1"), 0o755), os.WriteFile(theirs, nil, 0o644),
		os.WriteFile(filepath.Join(data, "quarantine-1", "record"), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	if err := filepath.WalkDir(data, func(path string, entry fs.DirEntry, err error) error {
		mode := fs.FileMode(0o644)
		if entry.IsDir() {
			mode = 0o755
		}
		return errors.Join(err, os.Chmod(path, mode))
	}); err != nil {
		t.Fatal(err)
	}
	f.Start()
	if paths := openToAll(t, data); len(paths) != 1 || paths[0] != theirs { // which Millrace knows nothing of
		t.Errorf("open to all: %s", strings.Join(paths, ", "))
	}
	if info, err := os.Stat(data); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("the data folder itself has mode %v, %v", info.Mode(), err)
	}

	to := t.TempDir() // there already, and open
	if err := os.Chmod(to, 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Broker.Backup(t.Context(), to); err != nil {
		t.Fatal(err)
	}
	if paths := openToAll(t, to); len(paths) > 0 {
		t.Errorf("open to all in a backup: %s", strings.Join(paths, ", "))
	}
}
