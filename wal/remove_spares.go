package wal

import (
	"errors"
	"os"
	"path/filepath"
)

// RemoveSpares frees the space that a closed log has allocated for its next segments. A start allocates it again.
func RemoveSpares(dir string) error {
	lock, err := lockDir(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if parseName(entry.Name()).kind == spareFile {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}
