package wholefile

import (
	"bufio"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Write creates or replaces the file at path. The output of write is buffered. After an error, nothing has changed.
//
// The file may hold messages or secrets, so only its owner can read it, whatever the mode of a file that it replaces. A pipe or device is
// written to directly, not replaced.
func Write(path string, write func(io.Writer) error) error { return put(path, write, true) }

// WriteBytes is Write for data that is already in memory.
func WriteBytes(path string, data []byte) error {
	return Write(path, func(w io.Writer) error { _, err := w.Write(data); return err })
}

// Create is Write, but refuses to replace a file that has contents: the error matches fs.ErrExist. It does replace an empty file, such as
// one from mktemp.
func Create(path string, write func(io.Writer) error) error { return put(path, write, false) }

func put(path string, write func(io.Writer) error, replace bool) error {
	empty := false
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real // a link to the file stays one
	}
	if before, err := os.Stat(path); err == nil {
		if !before.Mode().IsRegular() {
			return into(path, write)
		}
		if empty = before.Size() == 0; !empty && !replace {
			return taken(path)
		}
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp") // with the mode 0600
	if err != nil {
		return err
	}
	err = errors.Join(through(f, write), f.Close())
	if err == nil {
		err = rename(f.Name(), path, replace || empty)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // what is wrong is told
	}
	return err
}

// through writes to a file and syncs it.
func through(f *os.File, write func(io.Writer) error) error {
	out := bufio.NewWriterSize(f, 64<<10)
	if err := write(out); err != nil {
		return err
	}
	return errors.Join(out.Flush(), f.Sync())
}

// into writes to what is no file.
func into(path string, write func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(f, 64<<10)
	if err = write(out); err == nil {
		err = out.Flush()
	}
	return errors.Join(err, f.Close())
}

// rename gives a file its name. If it may replace none, one that somebody else has made meanwhile stays, as far as the file
// system can see to that.
func rename(from, to string, replace bool) error {
	if replace {
		return os.Rename(from, to)
	}
	err := platform.RenameExclusive(from, to)
	switch {
	case errors.Is(err, fs.ErrExist):
		return taken(to)
	case errors.Is(err, errors.ErrUnsupported):
		return os.Rename(from, to)
	}
	return err
}

func taken(path string) error { return &fs.PathError{Op: "write", Path: path, Err: fs.ErrExist} }
