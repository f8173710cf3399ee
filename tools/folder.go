package tools

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/filelock"
)

// errInUse says that a broker runs on a folder.
var errInUse = errors.New("a broker is using the folder")

// logOf is the folder of a data folder's log.
func logOf(data string) string { return filepath.Join(data, "log") }

// hasLog reports whether a data folder has a log.
func hasLog(data string) bool { return exists(logOf(data)) }

// lockPath is the file of a data folder that a broker holds while it runs.
func lockPath(data string) string { return filepath.Join(data, "LOCK") }

// shareFolder keeps brokers from starting on a folder, and is errInUse if one runs there.
func shareFolder(data string) (release func(), err error) {
	lock, err := os.Open(lockPath(data))
	if errors.Is(err, fs.ErrNotExist) { // no broker has been here
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	return hold(filelock.Shared(lock))
}

// ownFolder takes the lock of a data folder, as a broker does.
func ownFolder(data string) (release func(), err error) {
	if _, err := os.Stat(logOf(data)); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(lockPath(data), os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	release, err = hold(filelock.Exclusive(lock))
	if errors.Is(err, errInUse) {
		err = fmt.Errorf("data folder %s is in use by another millrace (it holds %s); stop it first", data, lock.Name())
	}
	return release, err
}

// hold returns the function that releases a lock, or errInUse if another process holds it.
func hold(lock *filelock.Lock, err error) (release func(), _ error) {
	if errors.Is(err, filelock.ErrHeld) {
		return nil, errInUse
	}
	if err != nil {
		return nil, err
	}
	return func() { lock.Close() }, nil
}
