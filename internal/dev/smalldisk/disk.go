package smalldisk

import (
	"bytes"
	"errors"
	"os/exec"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// Disk is a file system mounted for one test. Its methods wrap those of [Volume], and fail the test on an error.
type Disk struct {
	Kind
	Folder string // the mount point

	t      *testing.T
	volume *Volume
}

// Each runs test on ext4, XFS and btrfs, in a subtest for each.
func Each(t *testing.T, test func(t *testing.T, disk *Disk)) {
	EachOf(t, []Kind{Ext4, XFS, Btrfs}, test)
}

// EachOf is Each with kinds of the caller's choice.
func EachOf(t *testing.T, kinds []Kind, test func(t *testing.T, disk *Disk)) {
	for _, kind := range kinds {
		t.Run(kind.Name, func(t *testing.T) { test(t, New(t, kind)) })
	}
}

// New makes a disk and mounts it until the test ends. The test is skipped under -short, and where the machine cannot do that.
func New(t *testing.T, kind Kind) *Disk {
	t.Helper()
	if testing.Short() {
		t.Skip("mounting a disk starts processes")
	}
	d := &Disk{Kind: kind, t: t}
	volume, err := Mount(t.TempDir(), kind)
	d.check(err)
	t.Cleanup(func() {
		if err := volume.Close(); err != nil {
			t.Error(err)
		}
	})
	d.Folder, d.volume = volume.Folder, volume
	return d
}

// Fill uses up disk space until leave bytes are free. With 0, no further block can be allocated.
func (d *Disk) Fill(leave int64) {
	d.t.Helper()
	d.check(d.volume.Fill(leave))
}

// Empty frees the space that Fill used.
func (d *Disk) Empty() {
	d.t.Helper()
	d.check(d.volume.Empty())
}

// CutPower discards the file system's cached writes, and mounts it again. Writes that reached the device survive, flushed or not. No file
// on it may be open. The test is skipped if the kernel cannot shut the file system down.
func (d *Disk) CutPower() {
	d.t.Helper()
	d.check(d.volume.Shutdown())
	d.check(d.volume.Remount())
}

// Free returns the free space in bytes.
func (d *Disk) Free() int64 {
	d.t.Helper()
	free, err := d.volume.Free()
	d.check(err)
	return free
}

// FreeWhenSynced is like Free, but first commits the pending changes. btrfs counts the space of a deleted file as free only after that.
func (d *Disk) FreeWhenSynced() int64 {
	d.t.Helper()
	for range 2 { // the first commit may only release the space for the next
		d.check(d.volume.sync())
	}
	return d.Free()
}

func (d *Disk) check(err error) {
	d.t.Helper()
	if errors.Is(err, ErrUnavailable) {
		lane.Unsupported(d.t, "%v", err)
	} else if err != nil {
		d.t.Fatal(err)
	}
}

// LoseWrite syncs the disk, and then zeroes the first occurrence of data on the device. The page cache keeps the data, as it does after a
// failed write-back.
func (d *Disk) LoseWrite(data []byte) {
	d.t.Helper()
	d.check(d.volume.sync())
	device, err := unix.Mmap(int(d.volume.image.Fd()), 0, int(d.size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	d.check(err)
	defer func() { d.check(unix.Munmap(device)) }()
	at := bytes.Index(device, data)
	if at < 0 {
		d.t.Fatal("the data is not on the disk")
	}
	clear(device[at : at+len(data)])
}

// Written returns the bytes that the device has been asked to write.
func (d *Disk) Written() int64 {
	d.t.Helper()
	bytes, err := d.volume.Written()
	d.check(err)
	return bytes
}

// SetQuota limits a btrfs disk to some bytes. statfs does not show that limit.
func (d *Disk) SetQuota(bytes int64) {
	d.t.Helper()
	for _, args := range [][]string{{"quota", "enable"}, {"quota", "rescan", "-w"}, {"qgroup", "limit", strconv.FormatInt(bytes, 10)}} {
		if out, err := exec.Command("btrfs", append(args, d.Folder)...).CombinedOutput(); err != nil {
			d.t.Fatalf("btrfs %s: %v: %s", args, err, out)
		}
	}
}
