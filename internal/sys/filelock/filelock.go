package filelock

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// ErrHeld means that another open file holds a conflicting lock.
const ErrHeld = unix.EWOULDBLOCK

// A Lock owns the file that it has locked.
type Lock struct{ File *os.File }

// Exclusive locks f without waiting. If it fails, it closes f.
func Exclusive(f *os.File) (*Lock, error) { return take(f, unix.LOCK_EX) }

// Shared is like Exclusive, but permits other shared locks.
func Shared(f *os.File) (*Lock, error) { return take(f, unix.LOCK_SH) }

func take(f *os.File, how int) (*Lock, error) {
	if err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, err
	}
	return &Lock{f}, nil
}

// Close releases the lock and closes the file. Closing alone is not enough: a child process that another goroutine is starting shares
// the open file, and with it the lock, until its exec.
func (l *Lock) Close() error {
	return errors.Join(unix.Flock(int(l.File.Fd()), unix.LOCK_UN), l.File.Close())
}
