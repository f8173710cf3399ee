package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// Names within a data folder. A copy of the log is received inside the log's own directory, which may be another file system.
const (
	logDir        = "log"
	indexDir      = "index"
	incomingLog   = "log/incoming"
	incomingIndex = "index.incoming"
	damagedDir    = groupdir.Damaged
	inventoryName = "inventory"
	headsName     = "heads"
)

// lock keeps other nodes out of the folder, also while its store is closed for a change of role.
func (f folder) lock() (*filelock.Lock, error) {
	if err := os.MkdirAll(f.path, 0o750); err != nil {
		return nil, fmt.Errorf("data folder %s: %w", f.path, err)
	}
	dir, err := os.Open(f.path)
	if err != nil {
		return nil, err
	}
	lock, err := filelock.Exclusive(dir)
	if err != nil {
		return nil, fmt.Errorf("data folder %s is in use by another millrace; stop that one or choose another --data", f.path)
	}
	if err := store.CheckUnused(f.path); err != nil {
		lock.Close()
		return nil, err
	}
	return lock, nil
}

// logFiles returns the names of the files with records in a directory. Spares are not among them.
func logFiles(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if name := entry.Name(); name[0] >= '0' && name[0] <= '9' && entry.Type().IsRegular() {
			names = append(names, name)
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return names, err
}

func (f folder) hasData() (bool, error) {
	names, err := logFiles(f.join(logDir))
	_, absent := os.Lstat(f.join(groupdir.Afresh))
	return len(names) > 0 || absent == nil, err
}

// uncache drops the cached pages of a directory's log files before a check, since they may hide damage on the disk. It is best effort.
func (f folder) uncache(dir string) {
	names, _ := logFiles(f.join(dir))
	for _, name := range names {
		if file, err := os.Open(f.join(dir, name)); err == nil {
			_ = platform.DropCache(file, 0)
			file.Close()
		}
	}
}

// unmark removes the mark of StartAfresh.
func (f folder) unmark() error { return os.RemoveAll(f.join(groupdir.Afresh)) }

// IsEmpty reports whether a folder has neither a member nor data.
func IsEmpty(data string) bool {
	hasData, err := folder{path: data}.hasData()
	return err == nil && !hasData && !groupdir.IsMember(data)
}

// StartAfresh lets an empty folder found its group again, as one with data would.
func StartAfresh(data string) error {
	f := folder{path: data}
	return WhileStopped(data, func() error {
		if !IsEmpty(data) {
			return fmt.Errorf("%s is not empty; nothing was changed", data)
		}
		return errors.Join(os.WriteFile(f.join(groupdir.Afresh), nil, 0o640), groupdir.Sync(data))
	})
}

// Discard deletes the folder of a replica for which [HasLeft] holds. The member file says that it was removed, and goes last, so a start
// after a crash comes to the same result.
func Discard(data string) error {
	entries, err := os.ReadDir(data)
	for _, entry := range entries {
		if entry.Name() != memberName {
			err = errors.Join(err, os.RemoveAll(filepath.Join(data, entry.Name())))
		}
	}
	if err := errors.Join(err, groupdir.Sync(data)); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(data, memberName)), groupdir.Sync(data)); err != nil {
		return err
	}
	_ = unix.Rmdir(data) // a mount point or a link stays
	return nil
}

// discardIncoming removes a copy that was not installed.
func (f folder) discardIncoming() error {
	return errors.Join(os.RemoveAll(f.join(incomingLog)), os.RemoveAll(f.join(incomingIndex)))
}

// install replaces the log and the index by the copy that was received. The member file must say Installing, so that a start after a
// crash calls it again. The index moves last among the first steps, and so tells whether the old log is gone.
func (f folder) install(s *memberState) error {
	if _, err := os.Stat(f.join(incomingIndex)); err == nil {
		if err := f.moveLog(""); err != nil {
			return err
		}
		if err := errors.Join(os.RemoveAll(f.join(indexDir)), os.RemoveAll(index.RebuildMarker(f.join(indexDir)))); err != nil {
			return err
		}
		if err := errors.Join(os.Rename(f.join(incomingIndex), f.join(indexDir)), f.syncFolders(f.path)); err != nil {
			return err
		}
	}
	names, err := logFiles(f.join(incomingLog))
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := os.Rename(f.join(incomingLog, name), f.join(logDir, name)); err != nil {
			return err
		}
	}
	if err := errors.Join(f.discardIncoming(), f.syncFolders(f.join(logDir))); err != nil {
		return err
	}
	f.unlinkReused()
	s.Installing = false
	return f.save(s)
}

// moveLog moves the log's files to a directory. It deletes them if that is empty. If it is on another file system, they go to incomingLog,
// where the next copy finds them.
func (f folder) moveLog(to string) error {
	names, err := logFiles(f.join(logDir))
	if err != nil || len(names) == 0 {
		return err
	}
	for _, name := range names {
		if to != "" {
			err = os.Rename(f.join(logDir, name), filepath.Join(to, name))
		}
		if errors.Is(err, unix.EXDEV) && os.MkdirAll(f.join(incomingLog), 0o750) == nil {
			_ = os.Link(f.join(logDir, name), f.join(incomingLog, name)) // otherwise the file is fetched
		}
		if to == "" || errors.Is(err, unix.EXDEV) {
			err = os.Remove(f.join(logDir, name))
		}
		if err != nil {
			return err
		}
	}
	return f.syncFolders(f.join(logDir))
}

// setAside empties a damaged member's folder, and keeps its files in place of those that were set aside before. The member file is
// marked first and goes last, so that the files that a crash leaves behind are taken neither for a member's nor for a single node's.
func (f folder) setAside() error {
	if s, err := f.load(); err == nil {
		s.Lost = true
		if err := f.save(s); err != nil {
			return err
		}
	}
	if err := errors.Join(os.RemoveAll(f.join(damagedDir)), os.MkdirAll(f.join(damagedDir, logDir), 0o750)); err != nil {
		return err
	}
	if err := errors.Join(f.unmark(), f.moveLog(f.join(damagedDir, logDir))); err != nil {
		return err
	}
	if err := os.Rename(f.join(indexDir), f.join(damagedDir, indexDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return errors.Join(os.Remove(f.join(memberName)), f.syncFolders(f.path))
}

// Recover turns the folder of a stopped member into a plain one, which can run alone or found a new cluster. It keeps all records,
// uncommitted ones too. Those that only other members had are lost.
func Recover(data string) error {
	f := folder{path: data}
	if !groupdir.IsMember(data) {
		return fmt.Errorf("%s does not belong to a cluster", data)
	}
	return WhileStopped(data, func() error {
		s, err := f.load()
		if err == nil && s.Installing {
			err = f.install(s)
		}
		if err == nil { // a full disk must not prevent the recovery; the backup then says what to do
			_ = groupdir.EndLine(data, s.Membership.Layout.Lines(s.Cluster)...)
		}
		if err != nil && !errors.Is(err, ErrMemberFile) {
			return err
		}
		// The member file becomes the mark of the rewind. That is one step, and needs no disk space.
		return errors.Join(f.discardIncoming(), groupdir.RemoveOutgoing(data), os.Rename(f.join(memberName), f.join(groupdir.Rewound)), groupdir.Sync(data))
	})
}

// WhileStopped calls fn with a node's folder locked. It fails if the node runs.
func WhileStopped(data string, fn func() error) error {
	lock, err := folder{path: data}.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	return fn()
}

// CountGroups returns the number of groups that a stopped member knows of.
func CountGroups(data string) (count int, err error) {
	if !groupdir.IsMember(data) {
		return 0, fmt.Errorf("%s does not belong to a cluster", data)
	}
	err = WhileStopped(data, func() error {
		s, err := folder{path: data}.load()
		if s != nil {
			count = s.Membership.Layout.Count()
		}
		return err
	})
	return count, err
}

// incomingPath returns where a file of a copy is received. name is relative to the data folder.
func (f folder) incomingPath(name string) (string, error) {
	dir, base, _ := strings.Cut(name, "/")
	to := map[string]string{logDir: incomingLog, indexDir: incomingIndex}[dir]
	if to == "" || !filepath.IsLocal(base) || base != filepath.Base(base) {
		return "", fmt.Errorf("%q is not a file of a data folder", name)
	}
	return f.join(to, base), nil
}
