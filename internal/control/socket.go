package control

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// name is the socket's in the data folder.
const name = "control.sock"

// within calls fn with a path by which the kernel finds a file of a folder, however long the folder's own path is.
func within(folder, name string, fn func(path string) error) error {
	if path := filepath.Join(folder, name); len(path) <= platform.MaxSocketPath {
		return fn(path)
	}
	return platform.WithShortPath(folder, func(short string) error { return fn(filepath.Join(short, name)) })
}

// listen replaces any existing socket, so the caller must hold the folder's lock. Only the owner can
// connect at any time, since the socket has its mode before it has its name.
func listen(data string) (*net.UnixListener, error) {
	unnamed := name + ".new"
	if err := os.RemoveAll(filepath.Join(data, unnamed)); err != nil {
		return nil, err
	}
	var l net.Listener
	config := net.ListenConfig{Control: presetMode}
	if err := within(data, unnamed, func(path string) (err error) {
		l, err = config.Listen(context.Background(), "unix", path)
		return err
	}); err != nil {
		return nil, err
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false) // it will have another name
	err := restrict(filepath.Join(data, unnamed))
	if err == nil {
		err = os.Rename(filepath.Join(data, unnamed), filepath.Join(data, name))
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l.(*net.UnixListener), nil
}

// presetMode makes Linux create the socket's file for its owner only. Other systems refuse the call, and rely on restrict.
func presetMode(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) { _ = syscall.Fchmod(int(fd), 0o600) })
}

// restrict closes a socket to other users. It avoids a needless chmod, which virtiofs refuses for sockets.
func restrict(path string) error {
	if info, err := os.Lstat(path); err == nil && info.Mode().Perm() == 0o600 {
		return nil
	}
	return os.Chmod(path, 0o600)
}
