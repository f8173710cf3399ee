package bucket

import (
	"os"

	"golang.org/x/sys/unix"
)

// renameExclusive gives a file a name that must not be taken. The old name may remain.
// Both ways are needed: NFS has no exclusive rename, and FAT has no links.
func renameExclusive(from, to string) error {
	if unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE) == nil {
		return nil
	}
	return os.Link(from, to)
}
