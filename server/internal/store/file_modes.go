package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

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
