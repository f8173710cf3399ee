package platform

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestExclusiveRenameReplacesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, errors.Join(os.WriteFile("new", []byte("new"), 0o600), os.WriteFile("taken", []byte("old"), 0o600)))
	if err := RenameExclusive("new", "taken"); !errors.Is(err, fs.ErrExist) {
		t.Errorf("rename to a name that is taken: %v", err)
	}
	check(t, RenameExclusive("new", "free"))
	for name, want := range map[string]string{"taken": "old", "free": "new", "new": ""} {
		if got, _ := os.ReadFile(name); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

func TestShortPathLeadsToADeepFolderAndLeavesItsFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	deep := strings.Repeat("d", 2*MaxSocketPath)
	check(t, os.Mkdir(deep, 0o700))
	check(t, WithShortPath(deep, func(short string) error {
		if len(short) > MaxSocketPath/2 {
			t.Errorf("%s leaves little room for a name", short)
		}
		return os.WriteFile(short+"/file", nil, 0o600)
	}))
	_, err := os.Stat(deep + "/file")
	check(t, err)
}

func TestHangUpIsSeenBehindUnreadInput(t *testing.T) {
	fds, err := SocketPair()
	check(t, err)
	defer unix.Close(fds[0])
	check(t, unix.SetNonblock(fds[0], true))
	near, buf := uintptr(fds[0]), make([]byte, 8)
	if n, errno := Receive(near, buf); n != 0 || errno != unix.EAGAIN {
		t.Errorf("without input: read %d bytes, %v", n, errno)
	}
	if n, errno := Send(uintptr(fds[1]), []byte("last")); n != 4 || HungUp(near) {
		t.Errorf("sent %d bytes, %v; hung up: %v", n, errno, HungUp(near))
	}
	check(t, unix.Close(fds[1]))
	if !HungUp(near) {
		t.Error("the hang-up was missed")
	}
	if n, errno := Receive(near, buf); string(buf[:n]) != "last" {
		t.Errorf("read %q, %v", buf[:n], errno)
	}
	if _, errno := Send(near, buf); errno != unix.EPIPE {
		t.Errorf("write to a closed peer: %v", errno)
	}
}

func TestMountPointsAreRecognised(t *testing.T) {
	if dev, plain := IsMountPoint("/dev"), IsMountPoint(t.TempDir()); !dev || plain {
		t.Errorf("/dev: %v; a new folder: %v", dev, plain)
	}
}
