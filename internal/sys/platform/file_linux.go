//go:build !portable

package platform

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Datasync makes a file's contents durable.
func Datasync(file *os.File) error {
	for {
		if err := unix.Fdatasync(int(file.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// Reserve allocates the blocks of a range, and leaves the file's size alone. The error may match [errors.ErrUnsupported].
func Reserve(file *os.File, at, n int64) error {
	return fallocate(file, unix.FALLOC_FL_KEEP_SIZE, at, n)
}

// Extend is [Reserve], but the file grows to include the range.
func Extend(file *os.File, at, n int64) error { return fallocate(file, 0, at, n) }

func fallocate(file *os.File, mode uint32, at, n int64) error {
	for {
		if err := unix.Fallocate(int(file.Fd()), mode, at, n); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// WriteBack waits for the earlier write-back of a file, and starts to write its dirty pages. With wait it also waits for those. It writes
// data only: one commit of the file system's journal at the end is enough.
func WriteBack(fd uintptr, wait bool) error {
	flags := unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WRITE
	if wait {
		flags |= unix.SYNC_FILE_RANGE_WAIT_AFTER
	}
	err := unix.SyncFileRange(int(fd), 0, 0, flags)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.ESPIPE) {
		return nil // the sync at the end does it all
	}
	return err
}

// WriteInPlace tells btrfs to write each block of an empty file where it is. Else the second write to a block takes a new one, and on a
// full disk a start would fail. btrfs then keeps no checksums of the file; records have their own. Other file systems write in place or
// refuse, which changes nothing.
func WriteInPlace(file *os.File) {
	const noCopyOnWrite = 0x00800000 // FS_NOCOW_FL
	if flags, err := unix.IoctlGetUint32(int(file.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(file.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
}

// OverwritesInPlace reports whether a write to a file's reserved blocks needs no further space.
func OverwritesInPlace(dir *os.File) bool {
	var stat unix.Statfs_t
	return unix.Fstatfs(int(dir.Fd()), &stat) == nil && (stat.Type == unix.EXT4_SUPER_MAGIC || stat.Type == unix.XFS_SUPER_MAGIC)
}

// OpenDirect opens a file for I/O that bypasses the page cache. The error matches EINVAL if the file system has none.
func OpenDirect(path string, flag int) (*os.File, error) {
	return os.OpenFile(path, flag|unix.O_DIRECT, 0)
}

// DropCache drops the clean, unmapped pages of a file's first n bytes from the page cache. 0 means the whole file.
func DropCache(file *os.File, n int64) error {
	return unix.Fadvise(int(file.Fd()), 0, n, unix.FADV_DONTNEED)
}

// DisableReadAhead asks the kernel to read no more of an open file than is requested.
func DisableReadAhead(file *os.File) { _ = unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_RANDOM) }

// ReadCached fills p from the page cache, and reports whether it could. It never waits for the disk, so Go's scheduler need not know of it.
func ReadCached(fd uintptr, p []byte, offset int64) bool {
	vector := unix.Iovec{Base: &p[0]}
	vector.SetLen(len(p))
	n, _, errno := unix.RawSyscall6(unix.SYS_PREADV2, fd, uintptr(unsafe.Pointer(&vector)), 1, uintptr(offset), 0, unix.RWF_NOWAIT)
	return errno == 0 && int(n) == len(p)
}

// RenameExclusive renames a file unless the new name is taken. The error may match [errors.ErrUnsupported].
func RenameExclusive(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if errors.Is(err, unix.EINVAL) {
		return errors.ErrUnsupported
	}
	return err
}

// IsMountPoint reports whether a folder is known to be a mount point.
func IsMountPoint(dir string) bool {
	var own, parent unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, dir, 0, 0, &own) != nil || unix.Statx(unix.AT_FDCWD, dir+"/..", 0, 0, &parent) != nil {
		return false
	}
	return own.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 || own.Dev_major != parent.Dev_major || own.Dev_minor != parent.Dev_minor
}

// WithShortPath calls fn with a short path of a folder. The path is valid until fn returns.
func WithShortPath(folder string, fn func(short string) error) error {
	dir, err := os.Open(folder)
	if err != nil {
		return err
	}
	defer dir.Close()
	return fn(fmt.Sprint(DescriptorDir, "/", dir.Fd()))
}
