package index

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// readerFS locks a folder without creating a file in it. A lock file of root's would keep the broker out.
type readerFS struct{ vfs.FS }

func (f readerFS) Lock(name string) (io.Closer, error) {
	file, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) { // no writer has opened the folder
		return f.OpenDir(f.PathDir(name))
	}
	if err != nil {
		return nil, err
	}
	if err := platform.LockShared(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

func (f readerFS) Unwrap() vfs.FS { return f.FS }

// copyReadOnly is CopyTo for a read-only view. Pebble copies only a database that it may write to, so it gets a clone next to dir.
func (s *Store) copyReadOnly(dir string) (mark segment.LSN, err error) {
	files, scratch := s.cfg.FS, dir+".clone"
	names, err := files.List(s.cfg.Dir)
	if err != nil {
		return 0, err
	}
	if err := files.MkdirAll(scratch, 0o750); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, files.RemoveAll(scratch)) }()
	for _, name := range names {
		from, to := files.PathJoin(s.cfg.Dir, name), files.PathJoin(scratch, name)
		info, unknown := os.Lstat(from)
		switch {
		case name == lockName || strings.HasPrefix(name, sparePrefix) || unknown == nil && !info.Mode().IsRegular():
		case strings.HasSuffix(name, ".sst"):
			err = vfs.LinkOrCopy(files, from, to)
		default:
			err = vfs.Copy(files, from, to)
		}
		if err != nil {
			return 0, err
		}
	}
	clone, err := Open(Config{Dir: scratch, FS: files, Logger: s.cfg.Logger})
	if err != nil {
		return 0, err
	}
	mark, err = clone.CopyTo(dir)
	return mark, errors.Join(err, clone.Close())
}
