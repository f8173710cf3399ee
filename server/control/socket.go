package control

import (
	"net"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/platform"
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
	var l *net.UnixListener
	if err := within(data, unnamed, func(path string) (err error) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		return err
	}); err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // it will have another name
	err := os.Chmod(filepath.Join(data, unnamed), 0o600)
	if err == nil {
		err = os.Rename(filepath.Join(data, unnamed), filepath.Join(data, name))
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}
