package owner

import (
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
)

// service is the broker's user in the Debian package and in the image.
const service = "millrace"

// User is the user for whom root works. With the zero value the process works for itself, and the methods do nothing.
type User struct{ uid, gid int }

// Other reports whether the process works for another user.
func (u User) Other() bool { return u.uid != 0 }

// Of returns the user of a data folder, if the process is root's. The log decides, because a volume often belongs to someone else than
// the broker that uses it.
func Of(data string) User {
	if os.Geteuid() != 0 {
		return User{}
	}
	log := filepath.Join(data, "log")
	if info, err := os.Lstat(log); err == nil && userOf(info).Other() { // only root's own link is followed
		return userOf(info)
	}
	for _, path := range []string{log, data} {
		if info, err := os.Stat(path); err == nil {
			return userOf(info)
		}
	}
	return User{}
}

// OfNew is like Of for a folder that is about to get new contents. Root has often just made or mounted it, so the service is a better
// guess than root, who can use the folder either way.
func OfNew(data string) User {
	if u := Of(data); u.Other() || os.Geteuid() != 0 {
		return u
	}
	if info, err := os.Stat(data); err == nil && userOf(info).Other() {
		return userOf(info)
	}
	if account, err := user.Lookup(service); err == nil {
		uid, _ := strconv.Atoi(account.Uid) // always numbers on Linux
		gid, _ := strconv.Atoi(account.Gid)
		return User{uid, gid}
	}
	if info, err := os.Stat(data + "/.."); err == nil {
		return userOf(info)
	}
	return User{}
}

func userOf(info fs.FileInfo) User {
	stat := info.Sys().(*syscall.Stat_t)
	return User{int(stat.Uid), int(stat.Gid)}
}

// Give hands an open file or folder to the user.
func (u User) Give(f *os.File) error {
	if !u.Other() {
		return nil
	}
	return f.Chown(u.uid, u.gid)
}

// IsRoots reports whether an open file or folder belongs to root.
func IsRoots(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && !userOf(info).Other()
}
