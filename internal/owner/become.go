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
	"kernel.org/pub/linux/libs/security/libcap/psx"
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
	onAllThreads(unix.SYS_PRCTL, unix.PR_SET_KEEPCAPS, 1, 0) // for keepCapabilities
	if err := errors.Join(syscall.Setgroups(groups), syscall.Setgid(u.gid), syscall.Setuid(u.uid)); os.Geteuid() == 0 {
		if _, missing := os.Lstat(filepath.Join(data, "log")); missing != nil {
			return nil // root without capabilities is a user like any other, and has been allowed to begin a log here
		}
		return fmt.Errorf("data folder %s belongs to user %d; run the command as that user: %w", data, u.uid, err)
	}
	keepCapabilities(linked || errors.Is(unix.Access("/proc/self/exe", unix.X_OK), unix.EACCES)) // the broker runs itself to search the log
	if _, err := os.Stat(data); err != nil {
		return fmt.Errorf("data folder %s belongs to user %d, who cannot reach it: %w", data, u.uid, err)
	}
	return nil
}

// keepCapabilities lets the process listen on any port, and lets it and its children read any file, such as a TLS key. With fullAccess they
// can also write and run any file. The same holds in Docker, which grants no capability for reading alone.
func keepCapabilities(fullAccess bool) {
	header := &unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	sets := new([2]unix.CapUserData)
	_ = unix.Capget(header, &sets[0]) // otherwise none is kept
	files := uintptr(unix.CAP_DAC_READ_SEARCH)
	if fullAccess || sets[0].Permitted&(1<<files) == 0 {
		files = unix.CAP_DAC_OVERRIDE
	}
	kept := sets[0].Permitted & (1<<files | 1<<unix.CAP_NET_BIND_SERVICE)
	*sets = [2]unix.CapUserData{{Effective: kept, Permitted: kept, Inheritable: kept}}
	onAllThreads(unix.SYS_CAPSET, uintptr(unsafe.Pointer(header)), uintptr(unsafe.Pointer(sets)), 0)
	onAllThreads(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, files)
}

// onAllThreads makes a system call on every thread, as a best effort. Go refuses that in a build with cgo. Package psx can do it there,
// but kills the process if /proc does not list the threads.
//
//go:uintptrescapes
func onAllThreads(call, a, b, c uintptr) {
	do := psx.Syscall6
	if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", os.Getpid())); err != nil {
		do = syscall.AllThreadsSyscall6
	}
	_, _, _ = do(call, a, b, c, 0, 0, 0)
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
	for _, name := range []string{"LOCK", "log", "index", "groups", "member", "synced", "extent", "inventory", "check-position"} {
		if info, err := root.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink == 0 {
			_ = fs.WalkDir(root.FS(), name, give)
		}
	}
	return linked
}
