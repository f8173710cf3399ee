package maintain

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/filelock"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/tools/internal/choice"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

const (
	stagingPrefix = "restore.unfinished-"
	asidePrefix   = "before-"
	asideTime     = "20060102T150405.000"
)

// destination is the data folder that a restore fills. It may be a mount point, so only its entries are ever renamed.
type destination struct {
	data    string
	force   bool     // set old contents aside
	mounts  []string // the entries that are mount points themselves
	command *cobra.Command
}

// check reports why fill would refuse the folder. It changes nothing.
func (d destination) check() error {
	if _, err := d.contents(); err != nil {
		return err
	}
	for _, name := range []string{".", "LOCK"} {
		release, err := d.lock(name)
		if err != nil {
			return err
		}
		release()
	}
	return nil
}

// fill has write fill an empty folder like a data folder, and then syncs and installs its entries. If it fails, the old contents stay.
func (d destination) fill(write func(staging string) error) (err error) {
	if _, err := choice.Folder(d.command.Flags()); err != nil {
		return err
	}
	if err := d.check(); err != nil {
		return err
	}
	defer func() {
		if err == nil {
			choice.SayChangedFolder(d.command.ErrOrStderr(), d.data)
		}
	}()
	_, missing := os.Lstat(d.data)
	if missing != nil {
		// The broker's user must be able to pass through new parents.
		if err := errors.Join(os.MkdirAll(filepath.Dir(filepath.Clean(d.data)), 0o755), os.MkdirAll(d.data, 0o750)); err != nil {
			return err
		}
		defer func() {
			if err != nil {
				_ = os.Remove(d.data) // unless someone else has filled it
			}
		}()
	}
	release, err := d.lock(".")
	if err != nil {
		return err
	}
	defer release()
	root, err := os.OpenRoot(d.data)
	if err != nil {
		return err
	}
	defer root.Close()
	d.removeLeftovers(root)
	defer d.removeLeftovers(root)
	user := owner.OfNew(d.data)
	if missing != nil { // at once, in case the restore is killed
		giveFolder(root, ".", user)
	}
	staging, err := stage(root, user, write)
	if err != nil {
		return err
	}
	if err := d.command.Context().Err(); err != nil {
		return err
	}
	return d.install(root, user, staging)
}

// lock locks an entry of the folder, if it exists. A single node holds LOCK; a cluster node and a restore hold the folder itself.
func (d destination) lock(name string) (release func(), err error) {
	f, take, err := d.openLock(name)
	if errors.Is(err, fs.ErrNotExist) {
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	lock, err := take(f)
	if errors.Is(err, filelock.ErrHeld) {
		err = fmt.Errorf("data folder %s is in use by another millrace (it holds %s); stop the broker before restoring", d.data, f.Name())
	} else if err != nil {
		err = fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return func() { lock.Close() }, err
}

// openLock opens an entry, and says how to lock it. NFS locks a file exclusively only if it is open for writing. If writing is
// forbidden, a shared lock keeps brokers away too.
func (d destination) openLock(name string) (f *os.File, take func(*os.File) (*filelock.Lock, error), err error) {
	path := filepath.Join(d.data, name)
	if f, err = os.OpenFile(path, os.O_RDWR|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0); err == nil {
		return f, filelock.Exclusive, nil
	}
	if f, err = os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0); name == "." {
		return f, filelock.Exclusive, err
	}
	return f, filelock.Shared, err
}

// folders returns the folders whose entries a restore exchanges.
func (d destination) folders() []string { return append([]string{"."}, d.mounts...) }

// contents lists the entries that must make way. They need --force, unless a killed restore has left them unusable.
func (d destination) contents() (names []string, err error) {
	empty := true
	for _, folder := range d.folders() {
		entries, err := os.ReadDir(filepath.Join(d.data, folder))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, entry := range entries {
			name, path := entry.Name(), filepath.Join(folder, entry.Name())
			_, notAside := time.Parse(asidePrefix+asideTime, name)
			if !groupdir.IsSystemEntry(name) && name != groupdir.Restoring && !isLeftover(name) && notAside != nil && !slices.Contains(d.mounts, path) {
				names, empty = append(names, path), empty && d.isBlank(path)
			}
		}
	}
	switch {
	case empty:
		return slices.DeleteFunc(names, func(name string) bool { return name == "LOCK" }), nil
	case d.force || groupdir.CheckRestored(d.data) != nil:
		return names, nil
	}
	return nil, fmt.Errorf("%s is not empty: it contains %s; choose another --data, or use --force to rename the folder", d.data, names[0])
}

// isBlank reports whether an entry is the lock, or an empty folder that a deployment or a failed start has created for the broker.
func (d destination) isBlank(name string) bool {
	path := filepath.Join(d.data, name)
	if info, err := os.Lstat(path); err != nil || !info.IsDir() || !isDataEntry(name) {
		return name == "LOCK"
	}
	entries, err := os.ReadDir(path)
	return err == nil && len(entries) == 0
}

// isLeftover reports whether an entry is a staging folder of this version or an earlier one.
func isLeftover(name string) bool {
	return strings.HasPrefix(name, stagingPrefix) || name == "log.unfinished" || name == "index.unfinished" || name == "groups.unfinished"
}

// removeLeftovers deletes staging folders. It ignores errors, because a leftover does not block a restore or a start.
func (d destination) removeLeftovers(root *os.Root) {
	for _, folder := range d.folders() {
		entries, _ := fs.ReadDir(root.FS(), folder)
		for _, entry := range entries {
			if isLeftover(entry.Name()) {
				_ = root.RemoveAll(filepath.Join(folder, entry.Name()))
			}
		}
	}
}

// stage returns the name of a folder below root that write has filled, and whose files are durable and belong to user.
func stage(root *os.Root, user owner.User, write func(staging string) error) (string, error) {
	name := fmt.Sprintf("%s%08x", stagingPrefix, rand.Uint32())
	if err := root.Mkdir(name, 0o700); err != nil {
		return "", err
	}
	private, err := root.Open(name)
	if err != nil {
		return "", err
	}
	defer private.Close()
	path := filepath.Join(root.Name(), name)
	// The user cannot enter the folder, but could put a link in its place. A descriptor's path always leads to the folder itself.
	pinned := platform.ProcPath(fmt.Sprint("self/fd/", private.Fd()))
	if _, err := os.Stat(pinned); err == nil && user.Other() {
		path = pinned
	}
	if !owner.IsRoots(private) { // it was replaced already, or the file system maps root to another user
		if err := owner.Become(root.Name()); err != nil {
			return "", err
		}
		user = owner.User{}
	}
	path = filepath.Join(path, "data")
	if err := os.Mkdir(path, 0o750); err != nil {
		return "", err
	}
	if err := write(path); err != nil {
		return "", err
	}
	return filepath.Join(name, "data"), filepath.WalkDir(path, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return errors.Join(user.Give(f), f.Close(), groupdir.Sync(path))
		}
		return errors.Join(user.Give(f), f.Sync(), f.Close())
	})
}

// install replaces the folder's contents by those of staging.
func (d destination) install(root *os.Root, user owner.User, staging string) error {
	release, err := d.lock("LOCK") // a broker may have started meanwhile
	if err != nil {
		return err
	}
	defer release()
	old, err := d.contents()
	if err != nil {
		return err
	}
	fresh, err := d.arrivals(root, user, staging)
	if err != nil {
		return err
	}
	aside := asidePrefix + time.Now().UTC().Format(asideTime)
	var changed []string
	for _, folder := range d.folders() {
		if err := root.Mkdir(filepath.Join(folder, aside), 0o750); err != nil {
			return err
		}
		defer func() { _ = root.Remove(filepath.Join(folder, aside)) }() // if it is empty
		giveFolder(root, folder, user)
		giveFolder(root, filepath.Join(folder, aside), user)
		changed = append(changed, filepath.Join(d.data, folder, aside), filepath.Join(d.data, folder))
	}
	var moves []move
	for _, name := range old {
		moves = append(moves, move{name, filepath.Join(filepath.Dir(name), aside, filepath.Base(name))})
	}
	if err := moveAll(root, append(moves, fresh...), changed); err != nil {
		return err
	}
	for _, folder := range d.folders() {
		if !slices.ContainsFunc(old, func(name string) bool { return filepath.Dir(name) == folder }) {
			continue
		}
		from, to := filepath.Join(d.data, folder), filepath.Join(d.data, folder, aside)
		if folder == "." {
			from, to = d.data, d.moveOut(aside)
		}
		display.Warn(d.command, "moved the old contents of %s to %s", from, to)
	}
	_ = groupdir.Sync(d.data + "/..") // a parent that cannot be synced has not been written to
	return nil
}

// arrivals returns the moves that install the entries of staging. Those for a mount point are first copied to its disk.
func (d destination) arrivals(root *os.Root, user owner.User, staging string) (moves []move, err error) {
	for _, folder := range d.folders() {
		from := staging
		if folder != "." {
			if _, err := root.Stat(filepath.Join(staging, folder)); errors.Is(err, fs.ErrNotExist) {
				continue
			}
			from = filepath.Join(folder, filepath.Dir(staging))
			if err := copyFolder(root, filepath.Join(staging, folder), from, user); err != nil {
				return nil, err
			}
		}
		entries, err := fs.ReadDir(root.FS(), from)
		if err != nil {
			return nil, err
		}
		for _, entry := range entries {
			if to := filepath.Join(folder, entry.Name()); !slices.Contains(d.mounts, to) {
				moves = append(moves, move{filepath.Join(from, entry.Name()), to})
			}
		}
	}
	return moves, nil
}

// giveFolder hands a folder of root's to user, unless the file system forbids that, as NFS may.
func giveFolder(root *os.Root, name string, user owner.User) {
	dir, err := root.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return
	}
	defer dir.Close()
	if owner.IsRoots(dir) {
		_ = user.Give(dir)
	}
}

// move is a rename within the data folder.
type move struct{ from, to string }

// moveAll makes all moves or none, and syncs the changed folders. If the process dies in between, a marker keeps brokers off the folder.
func moveAll(root *os.Root, moves []move, changed []string) error {
	data := root.Name()
	err := root.Mkdir(groupdir.Restoring, 0o750)
	usable := err == nil
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	done := 0
	for err = groupdir.Sync(data); err == nil && done < len(moves); {
		if err = root.Rename(moves[done].from, moves[done].to); err == nil {
			done++
		}
	}
	if err != nil {
		for _, m := range slices.Backward(moves[:done]) {
			usable = usable && root.Rename(m.to, m.from) == nil
		}
		if !usable {
			return err
		}
	}
	if failed := groupdir.Sync(changed...); failed != nil {
		return errors.Join(err, failed)
	}
	return errors.Join(err, root.Remove(groupdir.Restoring), groupdir.Sync(data))
}

// moveOut moves the old contents next to the data folder if it can, and returns where they are.
func (d destination) moveOut(aside string) string {
	data := filepath.Clean(d.data)
	inside, beside := filepath.Join(data, aside), data+"."+aside
	if info, err := os.Lstat(data); err != nil || !info.IsDir() || strings.Trim(data, "./") == "" || os.Rename(inside, beside) != nil {
		return inside
	}
	return beside
}
