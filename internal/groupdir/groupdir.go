package groupdir

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Max is the largest number of groups in a cluster.
const Max = 64

const parent = "groups"

// MemberFile names the file in a group's folder that holds the raft state and the membership. Package cluster defines its format.
const MemberFile = "member"

// Afresh names an empty file in a group's folder. It counts as data, so the node founds the group without queues or messages.
const Afresh = "afresh"

// BackupParent names a file in the data folder that holds the id of the line of a continuous backup from which the data comes.
// The ids of older lines may follow.
const BackupParent = "backup-parent"

// Restoring names an entry of the data folder that exists while a restore exchanges its contents.
const Restoring = "restoring"

// CheckRestored fails if a data folder may hold only a part of its old or restored contents.
func CheckRestored(data string) error {
	if _, err := os.Lstat(filepath.Join(data, Restoring)); err != nil {
		return nil
	}
	return fmt.Errorf("data folder %s holds an unfinished restore; run 'millrace restore' again", data)
}

// Outgoing names the only place in a group's folder, or in its log, that may hold backups. They are hard links that wait to be sent, and a
// node's start removes them.
const Outgoing = "outgoing"

// OutgoingPath returns the absolute path for a new backup in [Outgoing]. The caller removes that backup.
func OutgoingPath(folder string) (string, error) {
	if err := os.Mkdir(filepath.Join(folder, Outgoing), 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return filepath.Abs(filepath.Join(folder, Outgoing, rand.Text()))
}

// OutgoingPathNearLog is like OutgoingPath, but the path is on the log's file system even if the log has its own. So the backup links the
// log's files instead of copying them.
func OutgoingPathNearLog(folder string) (string, error) {
	var outer, inner syscall.Stat_t
	if log := filepath.Join(folder, "log"); errors.Join(syscall.Stat(folder, &outer), syscall.Stat(log, &inner)) == nil && outer.Dev != inner.Dev {
		folder = log
	}
	return OutgoingPath(folder)
}

// RemoveOutgoing removes all backups from a group's folder.
func RemoveOutgoing(folder string) error {
	return errors.Join(os.RemoveAll(filepath.Join(folder, Outgoing)), os.RemoveAll(filepath.Join(folder, "log", Outgoing)))
}

// systemEntries are created by file systems, file servers and desktops, as are many hidden names.
var systemEntries = []string{"lost+found", "@eaDir", "#recycle", "#snapshot", "$RECYCLE.BIN", "System Volume Information", "desktop.ini", "Thumbs.db"}

// IsSystemEntry reports whether a folder counts as empty despite an entry of this name, such as .snapshot or .DS_Store. Some of these
// entries cannot be read, moved or deleted.
func IsSystemEntry(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains(systemEntries, name)
}

// Contains reports whether a path is a folder or lies below it. The path must be absolute and free of symbolic links, and need not exist.
func Contains(folder, path string) bool {
	own, err := os.Stat(folder)
	for ; err == nil && path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, own) {
			return true
		}
	}
	return false
}

// Split is the inverse of Path.
func Split(folder string) (data string, group int) {
	above := filepath.Dir(filepath.Clean(folder))
	if group, err := strconv.Atoi(filepath.Base(folder)); err == nil && group > 0 && filepath.Base(above) == parent {
		return filepath.Dir(above), group
	}
	return folder, 0
}

// Path returns the folder of a group.
func Path(data string, group int) string {
	if group == 0 {
		return data
	}
	return filepath.Join(data, parent, strconv.Itoa(group))
}

// List returns 0 and the other groups that have a folder, in ascending order.
func List(data string) ([]int, error) {
	entries, err := os.ReadDir(filepath.Join(data, parent))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	groups := []int{0}
	for _, entry := range entries {
		if n, err := strconv.Atoi(entry.Name()); err == nil && n > 0 && n < Max && strconv.Itoa(n) == entry.Name() {
			groups = append(groups, n)
		}
	}
	slices.Sort(groups)
	return groups, nil
}

// IsMember reports whether a data folder belongs to a cluster. Such a folder must not be opened as a single node.
func IsMember(data string) bool { return Has(data, MemberFile) }

// Sync makes the entries of folders durable. It accepts a file system that has no sync for folders, such as SMB.
func Sync(paths ...string) error { return SyncWith((*os.File).Sync, paths...) }

// SyncWith is [Sync] with the caller's function for the sync of an open folder.
func SyncWith(sync func(*os.File) error, paths ...string) error {
	for _, path := range paths {
		dir, err := os.Open(path)
		if err != nil {
			return err
		}
		if err = sync(dir); errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
			err = nil
		}
		if err := errors.Join(err, dir.Close()); err != nil {
			return fmt.Errorf("sync %s: %w", path, err)
		}
	}
	return nil
}
