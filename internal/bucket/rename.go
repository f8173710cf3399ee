package bucket

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// claimTimeout is the age at which a claim counts as left by a crash. A claim normally lasts for two system calls.
const claimTimeout = time.Minute

// renameExclusive gives a scratch file a name that must not be taken. The old name may remain.
// All three ways are needed: NFS has no exclusive rename, FAT has no links, and shared folders and FUSE often have neither.
func (f folder) renameExclusive(scratch, name string) error {
	err := platform.RenameExclusive(scratch, f.path(name))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		err = os.Link(scratch, f.path(name))
	}
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, fs.ErrPermission) {
		return f.renameClaimed(scratch, name)
	}
	return err
}

// renameClaimed keeps other writers of the name away with a claim: a scratch file that only one of them can create.
func (f folder) renameClaimed(scratch, name string) error {
	written, err := os.Stat(scratch) // its time is that of the file server's clock
	if err != nil {
		return err
	}
	claim := f.claim(name)
	for range 200 {
		file, err := os.OpenFile(claim, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err == nil {
			file.Close()
			defer os.Remove(claim)
			return renameIfFree(scratch, f.path(name))
		} else if !errors.Is(err, fs.ErrExist) {
			return err
		}
		if held, err := os.Stat(claim); err == nil && written.ModTime().Sub(held.ModTime()) > claimTimeout {
			os.Remove(claim)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New("another writer is creating the object")
}

func (f folder) claim(name string) string {
	return f.path(fmt.Sprintf("%sclaim-%x", scratchPrefix, sha256.Sum256([]byte(name))))
}

func renameIfFree(from, to string) error {
	switch _, err := os.Lstat(to); {
	case err == nil:
		return fs.ErrExist
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return os.Rename(from, to)
}
