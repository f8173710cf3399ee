package groupdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// The folders in which a group keeps records that are not part of its log, for an operator to look at.
const (
	Cut              = "cut"         // batches that a new leader has replaced
	Damaged          = "damaged"     // files that a member has replaced
	QuarantinePrefix = "quarantine-" // files that 'log verify --repair' has replaced
)

// RemoveSetAside removes those folders from a group's folder, and syncs it if there were any.
func RemoveSetAside(folder string) error {
	entries, err := os.ReadDir(folder)
	removed := false
	for _, entry := range entries {
		name := entry.Name()
		if entry.IsDir() && (name == Cut || name == Damaged || strings.HasPrefix(name, QuarantinePrefix)) {
			err, removed = errors.Join(err, os.RemoveAll(filepath.Join(folder, name))), true
		}
	}
	if err != nil || !removed {
		return err
	}
	return Sync(folder)
}

// HasStaged reports whether a group's folder has the files of a backup or a copy that is being sent or received.
func HasStaged(folder string) (found bool) {
	for _, staged := range []string{Outgoing, filepath.Join("log", Outgoing), filepath.Join("log", "incoming")} {
		_ = filepath.WalkDir(filepath.Join(folder, staged), func(_ string, entry fs.DirEntry, err error) error { // it is usually missing
			if found = found || err == nil && !entry.IsDir(); found {
				return fs.SkipAll
			}
			return nil
		})
	}
	return found
}
