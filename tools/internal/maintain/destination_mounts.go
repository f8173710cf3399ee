package maintain

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// mountPoints returns the entries of a data folder that have their own disk, as the log may. They cannot be renamed.
func mountPoints(data string) (names []string) {
	for _, name := range dataEntries {
		path := filepath.Join(data, name)
		if info, err := os.Lstat(path); err == nil && info.IsDir() && platform.IsMountPoint(path) {
			names = append(names, name)
		}
	}
	return names
}

// copyFolder durably copies a folder below root, and gives the copy to user.
func copyFolder(root *os.Root, from, to string, user owner.User) error {
	if err := root.Mkdir(to, 0o750); err != nil {
		return err
	}
	entries, err := fs.ReadDir(root.FS(), from)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		copyEntry := copyFile
		if entry.IsDir() {
			copyEntry = copyFolder
		}
		if err := copyEntry(root, filepath.Join(from, entry.Name()), filepath.Join(to, entry.Name()), user); err != nil {
			return err
		}
	}
	giveFolder(root, to, user)
	return groupdir.Sync(filepath.Join(root.Name(), to))
}

func copyFile(root *os.Root, from, to string, user owner.User) error {
	source, err := root.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	copied, err := root.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return err
	}
	_, err = io.Copy(copied, source)
	return errors.Join(err, user.Give(copied), copied.Sync(), copied.Close())
}
