package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// lockFolder locks the data folder against a second process, and closes its files to other users. The kernel releases the lock when the
// process ends, however it ends.
func lockFolder(dir string) (*os.File, error) {
	path := filepath.Join(dir, "LOCK")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o640)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf(
			"data folder %s is in use by another millrace (it holds %s); stop that one or choose another --data", dir, path)
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if err := restrictAccess(dir); err != nil {
		f.Close()
		return nil, fmt.Errorf("close data folder %s to other users: %w", dir, err)
	}
	return f, nil
}

// syncFolders syncs the data folder and its parent, so that the names of log and index survive a power cut. Without the names their synced
// files would be lost.
func syncFolders(data string) error {
	dir, err := os.Open(data)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", data, err)
	}
	parent, err := os.Open(filepath.Join(data, ".."))
	if err != nil {
		return nil // without permission to read it, we did not create the data folder in it either
	}
	defer parent.Close()
	if err := parent.Sync(); err != nil {
		return fmt.Errorf("sync the folder of %s: %w", data, err)
	}
	return nil
}

// restrictAccess makes Millrace's files in a data folder inaccessible to other users than owner and group, since they hold messages and
// password hashes. New files are created so; this is for files of older versions, copies and backups. The data folder itself is left
// alone: it may be a mount point that others have to pass. So are files of another user.
func restrictAccess(data string) error {
	entries, err := os.ReadDir(data)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if !ours(entry.Name()) {
			continue
		}
		path, err := filepath.EvalSymlinks(filepath.Join(data, entry.Name())) // the log may lie on a disk of its own
		if err == nil {
			err = filepath.WalkDir(path, restrictEntry)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// ours reports whether an entry of a data folder is Millrace's: log and index, also those set aside or unfinished, the files that a
// repair keeps, and the lock.
func ours(name string) bool {
	for _, prefix := range []string{"log", "index", "quarantine-", "LOCK"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func restrictEntry(path string, entry fs.DirEntry, err error) error {
	const others fs.FileMode = 0o007
	if err != nil {
		return passOver(err)
	}
	if entry.Type()&fs.ModeSymlink != 0 {
		return nil
	}
	info, err := entry.Info()
	if err != nil {
		return passOver(err)
	}
	if info.Mode()&others != 0 {
		return passOver(os.Chmod(path, info.Mode()&^others))
	}
	if entry.IsDir() {
		return fs.SkipDir // others cannot reach its contents
	}
	return nil
}

// passOver ignores errors of files that are gone or belong to another user.
func passOver(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}
