package smalldisk

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// ErrUnavailable matches errors caused by a missing feature or privilege.
var ErrUnavailable = errors.New("not possible here")

// Kind is a type of file system with its mkfs and mount options.
type Kind struct {
	Name    string
	mkfs    []string
	options string
	size    int64 // of the disk; its file is sparse
}

// Each uses the first three. The others lack features that a log must not rely on.
var (
	Ext4  = Kind{"ext4", []string{"mkfs.ext4", "-q", "-F", "-m", "0"}, "loop", 320 << 20}
	XFS   = Kind{"xfs", []string{"mkfs.xfs", "-q", "-f"}, "loop", 320 << 20}
	Btrfs = Kind{"btrfs", []string{"mkfs.btrfs", "-q", "-f"}, "loop", 320 << 20}

	// Compressed compresses its data, so writing zeros reserves almost no space.
	Compressed = Kind{"btrfs-compressed", Btrfs.mkfs, "loop,compress-force=zstd", 320 << 20}
	// Blocks does not support fallocate.
	Blocks = Kind{"ext4-without-extents", append(Ext4.mkfs[:len(Ext4.mkfs):len(Ext4.mkfs)], "-O", "^extent,^64bit"), "loop", 128 << 20}
)

// Sized returns the kind with a different disk size.
func (k Kind) Sized(megabytes int64) Kind {
	k.Name, k.size = fmt.Sprintf("%s-of-%d-MiB", k.Name, megabytes), megabytes<<20
	return k
}

// Volume is a small mounted file system. Tests use it through [Disk].
type Volume struct {
	Kind
	Folder string // the mount point

	mounter *exec.Cmd // runs mountScript
	image   *os.File  // the device's contents
	input   io.Closer
	stderr  strings.Builder
}

// mountScript takes the disk's file, its folder and the mount options. It prints "mounted", and unmounts when its input ends: at Close, or
// when the process ends in any way. The file needs no name once it is mounted. A frozen file system would outlive its mount, so it is
// thawed.
const mountScript = `trap '' INT TERM HUP PIPE
mount -o "$3" "$1" "$2" && rm "$1" && echo mounted && cat >/dev/null
mountpoint -q "$2" && fsfreeze -u "$2" 2>/dev/null
umount "$2" 2>/dev/null || umount -l "$2"`

// Mount makes a file system and mounts it below dir, an empty folder.
func Mount(dir string, kind Kind) (*Volume, error) {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return nil, fmt.Errorf("%w: only root on Linux can mount a small %s", ErrUnavailable, kind.Name)
	}
	image, folder := filepath.Join(dir, "image"), filepath.Join(dir, "disk")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, kind.size), os.Mkdir(folder, 0o700)); err != nil {
		return nil, err
	}
	if out, err := exec.Command(kind.mkfs[0], append(kind.mkfs[1:], image)...).CombinedOutput(); errors.Is(err, exec.ErrNotFound) {
		return nil, fmt.Errorf("%w: make a small %s: %w", ErrUnavailable, kind.Name, err)
	} else if err != nil {
		return nil, fmt.Errorf("%v: %w: %s", kind.mkfs, err, out)
	}

	v := &Volume{Kind: kind, Folder: folder, mounter: exec.Command("sh", "-c", mountScript, "sh", image, folder, kind.options)}
	v.mounter.Stderr = &v.stderr
	v.mounter.SysProcAttr = &unix.SysProcAttr{Setpgid: true} // it must outlive a kill of our process group
	var err error
	if v.input, err = v.mounter.StdinPipe(); err != nil {
		return nil, err
	}
	output, err := v.mounter.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if v.image, err = os.OpenFile(image, os.O_RDWR, 0); err != nil {
		return nil, err
	}
	if err := v.mounter.Start(); err != nil {
		v.image.Close()
		return nil, err
	}
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		v.image.Close()
		_ = v.mounter.Wait() // its output says more than its exit code
		return nil, fmt.Errorf("%w: mount a small %s: %s", ErrUnavailable, kind.Name, strings.TrimSpace(v.stderr.String()))
	}
	return v, nil
}

// Close unmounts the file system. Its contents are gone.
func (v *Volume) Close() error {
	v.image.Close()
	v.input.Close()
	if err := v.mounter.Wait(); err != nil {
		return fmt.Errorf("unmount the small %s: %w: %s", v.Name, err, v.stderr.String())
	}
	return nil
}

// Fill uses up disk space until leave bytes are free. With 0, no further block can be allocated.
func (v *Volume) Fill(leave int64) error {
	file, err := os.OpenFile(v.filler(), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("fill the disk: %w", err)
	}
	defer file.Close()
	for step := int64(64 << 20); step >= 4096; {
		if err := grow(file, step); errors.Is(err, unix.ENOSPC) {
			step /= 2
		} else if err != nil {
			return fmt.Errorf("fill the disk: %w", err)
		}
	}
	// Space that is freed by truncation is usable. Space that the file system merely reports as free may be reserved for its own use.
	info, err := file.Stat()
	if err == nil && leave > 0 {
		err = file.Truncate(max(info.Size()-leave, 0))
	}
	if err != nil {
		return fmt.Errorf("fill the disk: %w", err)
	}
	return v.sync()
}

// Empty frees the space that Fill used.
func (v *Volume) Empty() error {
	if err := os.Remove(v.filler()); err != nil {
		return fmt.Errorf("empty the disk: %w", err)
	}
	return v.sync()
}

// Shutdown discards the file system's cached writes, as in a power cut. Writes that reached the device survive, flushed or not. All I/O
// fails until Remount.
func (v *Volume) Shutdown() error {
	const shutdown, withoutFlush = 0x8004587d, 2 // XFS_IOC_GOINGDOWN, which ext4 and newer btrfs have too
	err := v.control("shut down", func(fd int) error { return unix.IoctlSetPointerInt(fd, shutdown, withoutFlush) })
	if errors.Is(err, unix.ENOTTY) {
		return fmt.Errorf("%w: this kernel cannot shut %s down", ErrUnavailable, v.Name)
	}
	return err
}

// Remount unmounts the file system and mounts it again. No file on it may be open.
func (v *Volume) Remount() error {
	// The open descriptor keeps the loop device attached to its file, which has no name any more.
	const script = `trap '' INT TERM HUP
device=$(findmnt -n -o SOURCE "$1") && exec 3<"$device" && umount "$1" && mount -o "$2" "$device" "$1"`
	options := "rw" + strings.TrimPrefix(v.options, "loop")
	if out, err := exec.Command("sh", "-c", script, "sh", v.Folder, options).CombinedOutput(); err != nil {
		return fmt.Errorf("mount the small %s again: %w: %s", v.Name, err, out)
	}
	return nil
}

// BypassCache makes the device use direct I/O on its file. Otherwise the machine's page cache holds the whole disk.
func (v *Volume) BypassCache() error {
	const script = `losetup --direct-io=on "$(findmnt -n -o SOURCE "$1")"`
	if out, err := exec.Command("sh", "-c", script, "sh", v.Folder).CombinedOutput(); err != nil {
		return fmt.Errorf("use direct I/O for the small %s: %w: %s", v.Name, err, out)
	}
	return nil
}

// Freeze makes all writes wait until Thaw, like a disk that hangs. A process blocked in such a write cannot be killed.
func (v *Volume) Freeze() error {
	const freeze = 0xc0045877 // FIFREEZE
	return v.control("freeze", func(fd int) error { return unix.IoctlSetInt(fd, freeze, 0) })
}

// Thaw ends a Freeze.
func (v *Volume) Thaw() error {
	const thaw = 0xc0045878 // FITHAW
	return v.control("thaw", func(fd int) error { return unix.IoctlSetInt(fd, thaw, 0) })
}

// Free returns the free space in bytes.
func (v *Volume) Free() (int64, error) {
	var stat unix.Statfs_t
	err := v.control("measure", func(fd int) error { return unix.Fstatfs(fd, &stat) })
	return int64(platform.Available(&stat)), err
}

func (v *Volume) filler() string { return filepath.Join(v.Folder, "filler") }

// grow extends file by size bytes that take up real disk space.
func grow(file *os.File, size int64) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if err = fallocate(file, info.Size(), size); !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	_, err = io.CopyN(file, rand.NewChaCha8([32]byte{}), size)
	return err
}

// sync brings the count of free space up to date. Some file systems update it only when they write.
func (v *Volume) sync() error { return v.control("sync", syncfs) }

// control calls do with a descriptor of the file system's root. It never acts on the file system around it, which the folder belongs to
// after a failed Remount.
func (v *Volume) control(verb string, do func(fd int) error) error {
	dir, err := os.Open(v.Folder)
	if err != nil {
		return fmt.Errorf("%s the small %s: %w", verb, v.Name, err)
	}
	defer dir.Close()
	var own, outer unix.Stat_t
	if err = errors.Join(unix.Fstat(int(dir.Fd()), &own), unix.Stat(filepath.Dir(v.Folder), &outer)); err == nil && own.Dev == outer.Dev {
		err = errors.New("it is not mounted")
	}
	if err == nil {
		err = do(int(dir.Fd()))
	}
	if err != nil {
		return fmt.Errorf("%s the small %s: %w", verb, v.Name, err)
	}
	return nil
}

// Written returns the bytes that the device has been asked to write, the file system's journal included. A process's write_bytes is no
// substitute: it counts a whole folio of the page cache, up to 2 MiB, whenever one block of it becomes dirty.
func (v *Volume) Written() (int64, error) { return v.deviceBytes(6) }

// BytesRead returns the bytes that the device has been asked to read.
func (v *Volume) BytesRead() (int64, error) { return v.deviceBytes(2) }

// deviceBytes converts a field of the device's statistics from sectors.
func (v *Volume) deviceBytes(field int) (int64, error) {
	var info unix.Stat_t
	if err := unix.Stat(v.Folder, &info); err != nil {
		return 0, err
	}
	device := uint64(info.Dev) //nolint:unconvert // its type depends on the platform
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return 0, err
	}
	sectors, err := strconv.ParseInt(strings.Fields(string(counters))[field], 10, 64)
	return sectors * 512, err
}
