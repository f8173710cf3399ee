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

	"github.com/millrace-mq/millrace/internal/filelock"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/owner"
	"github.com/millrace-mq/millrace/internal/platform"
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
	force   bool // set old contents aside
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
	choice.Folder(d.command.Flags()).Warn(d.command.ErrOrStderr())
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
	removeLeftovers(root)
	defer removeLeftovers(root)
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
	f, err := os.OpenFile(filepath.Join(d.data, name), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}
	lock, err := filelock.Exclusive(f)
	if errors.Is(err, filelock.ErrHeld) {
		err = fmt.Errorf("data folder %s is in use by another millrace (it holds %s); stop the broker before restoring", d.data, f.Name())
	}
	return func() { lock.Close() }, err
}

// contents lists the entries that must make way. They need --force, unless a killed restore has left them unusable.
func (d destination) contents() (names []string, err error) {
	entries, err := os.ReadDir(d.data)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		name := entry.Name()
		_, notAside := time.Parse(asidePrefix+asideTime, name)
		if name != groupdir.LostAndFound && name != groupdir.Restoring && !isLeftover(name) && notAside != nil {
			names = append(names, name)
		}
	}
	switch {
	case len(names) == 0 || slices.Equal(names, []string{"LOCK"}):
		return nil, nil
	case d.force || groupdir.CheckRestored(d.data) != nil:
		return names, nil
	}
	return nil, fmt.Errorf("%s is not empty: it contains %s; choose another --data, or use --force to rename the folder", d.data, names[0])
}

// isLeftover reports whether an entry is a staging folder of this version or an earlier one.
func isLeftover(name string) bool {
	return strings.HasPrefix(name, stagingPrefix) || name == "log.unfinished" || name == "index.unfinished" || name == "groups.unfinished"
}

// removeLeftovers deletes staging folders. It ignores errors, because a leftover does not block a restore or a start.
func removeLeftovers(root *os.Root) {
	entries, _ := fs.ReadDir(root.FS(), ".")
	for _, entry := range entries {
		if isLeftover(entry.Name()) {
			_ = root.RemoveAll(entry.Name())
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
	return filepath.Join(name, "data"), filepath.WalkDir(path, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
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
	fresh, err := fs.ReadDir(root.FS(), staging)
	if err != nil {
		return err
	}
	aside := asidePrefix + time.Now().UTC().Format(asideTime)
	if err := root.Mkdir(aside, 0o750); err != nil {
		return err
	}
	defer func() { _ = root.Remove(aside) }() // if it is empty
	giveFolder(root, ".", user)
	giveFolder(root, aside, user)
	var moves []move
	for _, name := range old {
		moves = append(moves, move{name, filepath.Join(aside, name)})
	}
	for _, entry := range fresh {
		moves = append(moves, move{filepath.Join(staging, entry.Name()), entry.Name()})
	}
	if err := moveAll(root, moves, aside); err != nil {
		return err
	}
	if len(old) > 0 {
		display.Warn(d.command, "moved the old contents of %s to %s", d.data, d.moveOut(aside))
	}
	_ = groupdir.Sync(d.data + "/..") // a parent that cannot be synced has not been written to
	return nil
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

// moveAll makes all moves or none. If the process dies in between, a marker keeps brokers off the folder.
func moveAll(root *os.Root, moves []move, aside string) error {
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
	if failed := groupdir.Sync(filepath.Join(data, aside), data); failed != nil {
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
