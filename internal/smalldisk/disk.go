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
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Kind is a file system, as it is made and mounted.
type Kind struct {
	Name    string
	mkfs    []string
	options string
	size    int64 // of the disk; its file is sparse
}

// The first three are what Each takes. The others differ from them in what a log must not rely on.
var (
	Ext4  = Kind{"ext4", []string{"mkfs.ext4", "-q", "-F", "-m", "0"}, "loop", 320 << 20}
	XFS   = Kind{"xfs", []string{"mkfs.xfs", "-q", "-f"}, "loop", 320 << 20}
	Btrfs = Kind{"btrfs", []string{"mkfs.btrfs", "-q", "-f"}, "loop", 320 << 20}

	// Compressed stores zeros in next to no room, so written zeros reserve none.
	Compressed = Kind{"btrfs-compressed", Btrfs.mkfs, "loop,compress-force=zstd", 320 << 20}
	// Blocks knows no fallocate.
	Blocks = Kind{"ext4-without-extents", append(Ext4.mkfs[:len(Ext4.mkfs):len(Ext4.mkfs)], "-O", "^extent,^64bit"), "loop", 128 << 20}
)

// Sized is a kind on a disk of another size.
func (k Kind) Sized(megabytes int64) Kind {
	k.Name, k.size = fmt.Sprintf("%s-of-%d-MiB", k.Name, megabytes), megabytes<<20
	return k
}

// Disk is a mounted file system of its own for one test.
type Disk struct {
	Kind
	Folder string // where it is mounted, empty but for what mkfs makes

	t *testing.T
}

// Each runs test on a disk of each of the kinds that brokers mostly run on, in subtests of their names.
func Each(t *testing.T, test func(t *testing.T, disk *Disk)) {
	EachOf(t, []Kind{Ext4, XFS, Btrfs}, test)
}

// EachOf is Each with kinds of the caller's choice.
func EachOf(t *testing.T, kinds []Kind, test func(t *testing.T, disk *Disk)) {
	for _, kind := range kinds {
		t.Run(kind.Name, func(t *testing.T) { test(t, New(t, kind)) })
	}
}

// mounting is told the disk's file and its folder. It says "mounted", and unmounts when its input ends: when the test
// ends or its process does, however that happens. The file needs no name once it is mounted.
const mounting = `trap '' INT TERM HUP
mount -o "$3" "$1" "$2" && rm "$1" && echo mounted && cat >/dev/null
umount "$2" 2>/dev/null || umount -l "$2"`

// New makes a disk and mounts it until the test ends. The test is skipped under -short, and where the machine cannot do that.
func New(t *testing.T, kind Kind) *Disk {
	t.Helper()
	if testing.Short() {
		t.Skip("mounting a disk starts processes")
	}
	if os.Geteuid() != 0 {
		t.Skipf("only root can mount a small %s", kind.Name)
	}
	dir := t.TempDir()
	image, folder := filepath.Join(dir, "image"), filepath.Join(dir, "disk")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, kind.size), os.Mkdir(folder, 0o700)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(kind.mkfs[0], append(kind.mkfs[1:], image)...).CombinedOutput(); errors.Is(err, exec.ErrNotFound) {
		t.Skipf("no small %s: %v", kind.Name, err)
	} else if err != nil {
		t.Fatalf("%v: %v\n%s", kind.mkfs, err, out)
	}

	keeper := exec.Command("sh", "-c", mounting, "sh", image, folder, kind.options)
	var faults strings.Builder
	keeper.Stderr = &faults
	input, err := keeper.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	output, err := keeper.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := keeper.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		keeper.Wait() //nolint:errcheck // what it says tells more
		t.Skipf("the machine mounts no small %s: %s", kind.Name, faults.String())
	}
	t.Cleanup(func() {
		input.Close()
		if err := keeper.Wait(); err != nil {
			t.Errorf("unmount the small %s: %v: %s", kind.Name, err, faults.String())
		}
	})
	return &Disk{kind, folder, t}
}

// Fill takes room until leave bytes are free for files. With 0 not one more block can be had.
func (d *Disk) Fill(leave int64) {
	d.t.Helper()
	file, err := os.OpenFile(d.filler(), os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o600)
	if err != nil {
		d.t.Fatalf("fill the disk: %v", err)
	}
	defer file.Close()
	for step := int64(64 << 20); step >= 4096; {
		if err := grow(file, step); errors.Is(err, unix.ENOSPC) {
			step /= 2
		} else if err != nil {
			d.t.Fatalf("fill the disk: %v", err)
		}
	}
	// What is given back is free in earnest. What the file system says is free may be for its own use.
	info, err := file.Stat()
	if err == nil && leave > 0 {
		err = file.Truncate(max(info.Size()-leave, 0))
	}
	if err != nil {
		d.t.Fatalf("fill the disk: %v", err)
	}
	d.settle()
}

// Empty gives back all that Fill took.
func (d *Disk) Empty() {
	d.t.Helper()
	if err := os.Remove(d.filler()); err != nil {
		d.t.Fatalf("empty the disk: %v", err)
	}
	d.settle()
}

// CutPower makes the file system lose what it has only in memory, and mounts it again. What it has sent to its device stays, whether or
// not it was flushed. No file on it may be open. The test is skipped if the kernel cannot shut the file system down.
func (d *Disk) CutPower() {
	d.t.Helper()
	const shutdown, withoutFlush = 0x8004587d, 2 // XFS_IOC_GOINGDOWN, which ext4 and newer btrfs have too
	dir, err := os.Open(d.Folder)
	if err != nil {
		d.t.Fatal(err)
	}
	err = unix.IoctlSetPointerInt(int(dir.Fd()), shutdown, withoutFlush)
	if dir.Close(); errors.Is(err, unix.ENOTTY) {
		d.t.Skipf("this kernel cannot shut %s down", d.Name)
	} else if err != nil {
		d.t.Fatalf("cut the power: %v", err)
	}
	// The open descriptor keeps the loop device attached to its file, which has no name any more.
	const script = `device=$(findmnt -n -o SOURCE "$1") && exec 3<"$device" && umount "$1" && mount -o "$2" "$device" "$1"`
	options := "rw" + strings.TrimPrefix(d.options, "loop")
	if out, err := exec.Command("sh", "-c", script, "sh", d.Folder, options).CombinedOutput(); err != nil {
		d.t.Fatalf("mount the small %s again: %v: %s", d.Name, err, out)
	}
}

// Free is how many bytes are free.
func (d *Disk) Free() int64 {
	d.t.Helper()
	var stat unix.Statfs_t
	if err := unix.Statfs(d.Folder, &stat); err != nil {
		d.t.Fatal(err)
	}
	return int64(stat.Bavail) * stat.Frsize
}

func (d *Disk) filler() string { return filepath.Join(d.Folder, "filler") }

// grow makes file size bytes longer, with bytes that no file system stores in less room.
func grow(file *os.File, size int64) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if err = unix.Fallocate(int(file.Fd()), 0, info.Size(), size); !errors.Is(err, unix.EOPNOTSUPP) {
		return err
	}
	_, err = io.CopyN(file, rand.NewChaCha8([32]byte{}), size)
	return err
}

// settle waits until the file system counts what has been taken and given back: some do so when they write it.
func (d *Disk) settle() {
	d.t.Helper()
	dir, err := os.Open(d.Folder)
	if err != nil {
		d.t.Fatal(err)
	}
	defer dir.Close()
	if err := unix.Syncfs(int(dir.Fd())); err != nil {
		d.t.Fatalf("sync the disk: %v", err)
	}
}
