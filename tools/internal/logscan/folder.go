package logscan

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/sys/filelock"
)

// ErrInUse says that a broker runs on a folder.
var ErrInUse = errors.New("a broker is using the folder")

// LogDir is the folder of a data folder's log.
func LogDir(data string) string { return filepath.Join(data, "log") }

// HasLog reports whether a data folder has a log.
func HasLog(data string) bool { return exists(LogDir(data)) }

// lockPath is the file of a data folder that a broker holds while it runs.
func lockPath(data string) string { return filepath.Join(data, "LOCK") }

// LockShared keeps brokers from starting on a data folder. It returns ErrInUse if one is running.
func LockShared(data string) (release func(), err error) {
	lock, err := os.Open(lockPath(data))
	if errors.Is(err, fs.ErrNotExist) { // no broker has used the folder
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	return releaseFunc(filelock.Shared(lock))
}

// LockExclusive takes the lock of a data folder, as a broker does.
func LockExclusive(data string) (release func(), err error) {
	if _, err := os.Stat(LogDir(data)); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(lockPath(data), os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	release, err = releaseFunc(filelock.Exclusive(lock))
	if errors.Is(err, ErrInUse) {
		err = fmt.Errorf("data folder %s is in use by another millrace (it holds %s); stop it first", data, lock.Name())
	}
	return release, err
}

// releaseFunc returns the function that releases a lock, or ErrInUse if another process holds it.
func releaseFunc(lock *filelock.Lock, err error) (release func(), _ error) {
	if errors.Is(err, filelock.ErrHeld) {
		return nil, ErrInUse
	}
	if err != nil {
		return nil, err
	}
	return func() { lock.Close() }, nil
}
