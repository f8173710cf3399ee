package owner

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Become makes a process of root's continue as the user of a data folder, for good. A command calls it before it first writes there.
func Become(data string) error {
	u := Of(data)
	if !u.Other() {
		return nil
	}
	u.reclaim(data)
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, 1, 0) // for keepReading
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(u.gid), syscall.Setuid(u.uid)); os.Geteuid() == 0 {
		if _, missing := os.Lstat(filepath.Join(data, "log")); missing != nil {
			return nil // root without capabilities is a user like any other, and has been allowed to begin a log here
		}
		return fmt.Errorf("data folder %s belongs to user %d; run the command as that user: %w", data, u.uid, err)
	}
	keepReading()
	if _, err := os.Stat(data); err != nil {
		return fmt.Errorf("data folder %s belongs to user %d, who cannot reach it: %w", data, u.uid, err)
	}
	return nil
}

// keepReading leaves the process and its children two of root's rights: to read any file, such as a TLS key, and to use any port. It does
// nothing in an executable built with cgo, where Go cannot reach all threads.
func keepReading() {
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	sets := new([2]unix.CapUserData)
	_ = unix.Capget(header, &sets[0]) // otherwise none is kept
	reading := uintptr(unix.CAP_DAC_READ_SEARCH)
	if sets[0].Permitted&(1<<reading) == 0 {
		reading = unix.CAP_DAC_OVERRIDE // Docker grants only this one, which also allows writing
	}
	kept := sets[0].Permitted & (1<<reading | 1<<unix.CAP_NET_BIND_SERVICE)
	*sets = [2]unix.CapUserData{{Effective: kept, Permitted: kept, Inheritable: kept}}
	_, _, _ = syscall.AllThreadsSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(sets)), 0)
	_, _, _ = syscall.AllThreadsSyscall6(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, reading, 0, 0, 0)
}

// reclaim gives the user the broker's files that root has left with an earlier version. It never leaves the folder, and skips files with a
// second name, which may be outside. A file that it misses is named by the error of whoever needs it.
func (u User) reclaim(data string) {
	root, err := os.OpenRoot(data)
	if err != nil {
		return
	}
	defer root.Close()
	give := func(name string, _ fs.DirEntry, _ error) error {
		info, err := root.Lstat(name)
		if err != nil || userOf(info).Other() || !info.IsDir() && (!info.Mode().IsRegular() || info.Sys().(*syscall.Stat_t).Nlink > 1) {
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
	for _, name := range []string{"LOCK", "log", "index", "groups", "member", "synced", "extent", "inventory", "check-position"} {
		if info, err := root.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink == 0 {
			_ = fs.WalkDir(root.FS(), name, give)
		}
	}
}
