package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// CopyIndex copies the index as of its last checkpoint to a new folder with this name in the data folder. The caller removes it later.
// Only the next checkpoint waits, while hard links are made.
func (d *Store) CopyIndex(name string) error {
	if name != filepath.Base(name) || name == "." || name == ".." {
		return notBegun{fmt.Errorf("%q is not a folder name", name)}
	}
	if d.indexDamaged.Load() {
		return notBegun{errors.New("the index is damaged; the next start rebuilds it")}
	}
	to := filepath.Join(d.cfg.Data, name)
	if _, err := os.Lstat(to); err == nil {
		return notBegun{fmt.Errorf("%s already exists", to)}
	}
	if _, err := d.Index.CopyTo(to); err != nil {
		return errors.Join(err, os.RemoveAll(to))
	}
	return nil
}
