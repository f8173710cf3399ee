package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Become makes a process of root's continue as the user of a data folder, for good. A command calls it before it first writes there.
func Become(data string) error {
	u := Of(data)
	if !u.Other() {
		return nil
	}
	linked := u.reclaim(data)
	var groups []int
	if info, err := os.Stat(data); err == nil && info.Mode()&0o022 == 0o020 { // the user may write to a shared volume only through its group
		groups = []int{userOf(info).gid}
	}
	prepareCapabilities()
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(u.gid), syscall.Setuid(u.uid)); os.Geteuid() == 0 {
		if _, missing := os.Lstat(filepath.Join(data, "log")); missing != nil {
			return nil // root without capabilities is a user like any other, and has been allowed to begin a log here
		}
		return fmt.Errorf("data folder %s belongs to user %d; run the command as that user: %w", data, u.uid, err)
	}
	keepCapabilities(linked)
	if _, err := os.Stat(data); err != nil {
		return fmt.Errorf("data folder %s belongs to user %d, who cannot reach it: %w", data, u.uid, err)
	}
	return nil
}

// reclaim makes the user the owner of the broker's files that an earlier version has created as root. It must change nothing outside the
// folder, so it skips hard-linked files, and reports whether there were any. It ignores errors: opening such a file fails later, with its name.
func (u User) reclaim(data string) (linked bool) {
	root, err := os.OpenRoot(data)
	if err != nil {
		return false
	}
	defer root.Close()
	give := func(name string, _ fs.DirEntry, _ error) error {
		info, err := root.Lstat(name)
		if err != nil || userOf(info).Other() || !info.IsDir() && !info.Mode().IsRegular() {
			return nil
		}
		if !info.IsDir() && info.Sys().(*syscall.Stat_t).Nlink > 1 {
			linked = true
			return nil
		}
		if f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			if opened, err := f.Stat(); err == nil && os.SameFile(info, opened) {
				_ = u.Give(f)
			}
			f.Close()
		}
		return nil
	}
	if info, err := root.Stat("."); err == nil && info.Mode()&0o022 == 0 { // a shared volume stays root's
		_ = give(".", nil, nil)
	}
	for _, name := range []string{"LOCK", "log", "index", "groups", "member", "synced", "extent", "inventory", "heads", "check-position", "filters"} {
		if info, err := root.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink == 0 {
			_ = fs.WalkDir(root.FS(), name, give)
		}
	}
	return linked
}
