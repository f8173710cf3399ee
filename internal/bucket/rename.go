package bucket

import (
	"os"

	"github.com/millrace-mq/millrace/internal/platform"
)

// renameExclusive gives a file a name that must not be taken. The old name may remain.
// Both ways are needed: NFS has no exclusive rename, and FAT has no links.
func renameExclusive(from, to string) error {
	if platform.RenameExclusive(from, to) == nil {
		return nil
	}
	return os.Link(from, to)
}
