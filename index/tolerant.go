package index

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// tolerantFS lets Pebble copy an index to a file system without hard links or without a sync for folders, such as FAT or SMB.
type tolerantFS struct{ vfs.FS }

// Link hides the EPERM with which such a file system refuses a link. After any other error, Pebble copies the file.
func (f tolerantFS) Link(from, to string) error {
	err := f.FS.Link(from, to)
	if errors.Is(err, fs.ErrPermission) {
		return errors.ErrUnsupported
	}
	return err
}

func (f tolerantFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return tolerantFolder{dir}, nil
}

func (f tolerantFS) Unwrap() vfs.FS { return f.FS }

type tolerantFolder struct{ vfs.File }

func (f tolerantFolder) Sync() error {
	if err := f.File.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	return nil
}
