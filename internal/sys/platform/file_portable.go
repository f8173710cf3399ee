//go:build !linux || portable

package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Datasync makes a file's contents durable. On macOS, [os.File.Sync] uses F_FULLFSYNC, because fsync leaves the data in the drive's cache.
// It falls back to fsync on a file system that does not support that. Pebble and all other writers use the same method.
func Datasync(file *os.File) error { return file.Sync() }

// Reserve is unsupported.
func Reserve(*os.File, int64, int64) error { return errors.ErrUnsupported }

// Extend is unsupported.
func Extend(*os.File, int64, int64) error { return errors.ErrUnsupported }

// WriteBack leaves the work to the next sync.
func WriteBack(uintptr, bool) error { return nil }

// WriteInPlace does nothing.
func WriteInPlace(*os.File) {}

// OverwritesInPlace assumes that any write may need new blocks.
func OverwritesInPlace(*os.File) bool { return false }

// OpenDirect fails like a file system without direct I/O.
func OpenDirect(path string, _ int) (*os.File, error) {
	return nil, &fs.PathError{Op: "open", Path: path, Err: unix.EINVAL}
}

// DropCache does nothing.
func DropCache(*os.File, int64) error { return nil }

// DisableReadAhead does nothing.
func DisableReadAhead(*os.File) {}

// ReadCached reads nothing.
func ReadCached(uintptr, []byte, int64) bool { return false }

// RenameExclusive renames a file unless the new name is taken. Without hard links, the error matches [errors.ErrUnsupported].
func RenameExclusive(from, to string) error {
	switch err := os.Link(from, to); {
	case errors.Is(err, unix.EPERM):
		return errors.ErrUnsupported
	case err != nil:
		return err
	}
	_ = os.Remove(from) // the file has its new name in any case
	return nil
}

// IsMountPoint reports whether a folder is on another device than its parent.
func IsMountPoint(dir string) bool {
	var own, parent unix.Stat_t
	return unix.Stat(dir, &own) == nil && unix.Stat(dir+"/..", &parent) == nil && own.Dev != parent.Dev
}

// WithShortPath calls fn with a symbolic link to a folder. The link is in a private folder, so no other user can replace it.
func WithShortPath(folder string, fn func(short string) error) error {
	target, err := filepath.Abs(folder)
	if err != nil {
		return err
	}
	private, err := os.MkdirTemp("/tmp", "millrace-") // TMPDIR may be long itself
	if err != nil {
		return err
	}
	defer os.RemoveAll(private)
	link := filepath.Join(private, "link")
	if err := os.Symlink(target, link); err != nil {
		return err
	}
	return fn(link)
}
