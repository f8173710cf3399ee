package wholefile

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Write makes or replaces the file at path. What write gives is buffered. After an error all is as it was.
//
// What is no file, as a pipe, a terminal or /dev/null, stays what it is and is written to.
func Write(path string, write func(io.Writer) error) error { return put(path, write, 0o666, true) }

// WriteSecret writes as Write does what has passwords in it: a new file is its owner's alone.
func WriteSecret(path string, data []byte) error {
	return put(path, func(w io.Writer) error { _, err := w.Write(data); return err }, 0o600, true)
}

// Create makes the file at path as Write does, and refuses to replace one in which there is something: the error matches
// fs.ErrExist. An empty file, as mktemp makes it, is taken for the place that was meant.
func Create(path string, write func(io.Writer) error) error { return put(path, write, 0o666, false) }

// put gives a new file the mode, less the umask.
func put(path string, write func(io.Writer) error, mode fs.FileMode, replace bool) error {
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
		mode = before.Mode() & 0o666
	}
	f, err := create(path, mode)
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

// create makes a file beside path that nobody else writes. It is not os.CreateTemp, whose files keep out whom the umask
// lets in.
func create(path string, mode fs.FileMode) (*os.File, error) {
	for {
		name := fmt.Sprintf(".%s.%08x.tmp", filepath.Base(path), rand.Uint32())
		f, err := os.OpenFile(filepath.Join(filepath.Dir(path), name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
		if !errors.Is(err, fs.ErrExist) {
			return f, err
		}
	}
}
