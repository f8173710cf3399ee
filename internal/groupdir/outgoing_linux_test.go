package groupdir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestBackupCanLinkALogThatHasItsOwnDisk(t *testing.T) {
	disk, err := os.MkdirTemp("/dev/shm", "log-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(disk)
	data, file := t.TempDir(), filepath.Join(disk, "file")
	if err := errors.Join(os.Symlink(disk, filepath.Join(data, "log")), os.WriteFile(file, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	path, err := OutgoingPathNearLog(data)
	if err := errors.Join(err, os.Link(file, path), RemoveOutgoing(data)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(path); err == nil {
		t.Errorf("%s was not removed", path)
	}
}
