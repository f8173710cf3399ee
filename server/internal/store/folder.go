package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
)

// ErrInUse marks a data folder that another process has open.
var ErrInUse = errors.New("in use by another millrace")

// CheckUnused returns an error that matches ErrInUse if a process has the data folder open.
func CheckUnused(dir string) error {
	lock, err := lockFolder(dir)
	if err != nil {
		return err
	}
	return lock.Close()
}

// lockFolder locks the data folder against a second process and denies other users access to its files.
func lockFolder(dir string) (*filelock.Lock, error) {
	lock, err := takeLock(dir, os.O_CREATE|os.O_RDWR, filelock.Exclusive)
	if err != nil {
		return nil, err
	}
	if err := restrictAccess(dir); err != nil {
		lock.Close()
		return nil, fmt.Errorf("restrict the permissions of data folder %s: %w", dir, err)
	}
	return lock, nil
}

// lockToRead keeps brokers off the data folder without changing it. If no broker has used it yet, the log's own lock must do.
func lockToRead(dir string) (unlock func(), err error) {
	lock, err := takeLock(dir, os.O_RDONLY, filelock.Shared)
	if errors.Is(err, fs.ErrNotExist) {
		return func() {}, groupdir.CheckRestored(dir)
	}
	return func() { lock.Close() }, err
}

func takeLock(dir string, flags int, take func(*os.File) (*filelock.Lock, error)) (*filelock.Lock, error) {
	path := filepath.Join(dir, "LOCK")
	f, err := os.OpenFile(path, flags, 0o640)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	lock, err := take(f)
	if errors.Is(err, filelock.ErrHeld) {
		return nil, fmt.Errorf("data folder %s is %w (it holds %s); stop that process or choose a different --data", dir, ErrInUse, path)
	}
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if err := groupdir.CheckRestored(dir); err != nil {
		lock.Close()
		return nil, err
	}
	return lock, nil
}

// syncFolders syncs the data folder and its parent. Otherwise a power cut could lose the log and index folders, with their synced files.
func syncFolders(data string) error {
	if err := groupdir.Sync(data); err != nil {
		return err
	}
	err := groupdir.Sync(filepath.Join(data, ".."))
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Op == "open" {
		return nil // if we cannot read the parent, we did not create the data folder in it
	}
	return err
}

// restrictAccess limits Millrace's files to their owner and group, since they hold messages and password hashes. New files already have
// such modes; this is for copies, backups and files of older versions. It skips files of other users, and the data folder itself, which may
// be a mount point that others must traverse.
func restrictAccess(data string) error {
	entries, err := os.ReadDir(data)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if !ownedByBroker(entry.Name()) {
			continue
		}
		path, err := filepath.EvalSymlinks(filepath.Join(data, entry.Name())) // the log may be on its own disk
		if err == nil {
			err = filepath.WalkDir(path, restrictEntry)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// ownedByBroker reports whether Millrace created an entry of the data folder: the log and the index (also set aside or unfinished), the
// filters, the files kept by a repair, and the lock.
func ownedByBroker(name string) bool {
	prefixes := []string{"log", "index", "filters", "quarantine-", "LOCK"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func restrictEntry(path string, entry fs.DirEntry, err error) error {
	const others fs.FileMode = 0o007
	if err != nil {
		return ignoreInaccessible(err)
	}
	if entry.Type()&fs.ModeSymlink != 0 {
		return nil
	}
	info, err := entry.Info()
	if err != nil {
		return ignoreInaccessible(err)
	}
	if info.Mode()&others != 0 {
		return ignoreInaccessible(os.Chmod(path, info.Mode()&^others))
	}
	if entry.IsDir() {
		return fs.SkipDir // others cannot reach its contents
	}
	return nil
}

// ignoreInaccessible ignores errors of files that are gone or belong to another user.
func ignoreInaccessible(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
