//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
)

// The steps of -backup-folder.

// backupDisks is the folder to which the nodes back up, and the disks that can be mounted there. A disk is a bind mount of a plain folder.
type backupDisks struct {
	point   string
	mounted string // the disk at point, or ""
}

// insert mounts a new, empty disk in place of the present one.
func (d *backupDisks) insert() error {
	disk, err := os.MkdirTemp(filepath.Dir(d.point), "backup.disk-")
	if err != nil {
		return err
	}
	return d.mount(disk)
}

// mount mounts a disk in place of the present one. The mount point is bare for a moment.
func (d *backupDisks) mount(disk string) error {
	if err := d.unmount(); err != nil {
		return err
	}
	d.mounted = disk
	return syscall.Mount(disk, d.point, "", syscall.MS_BIND, "")
}

func (d *backupDisks) unmount() error {
	if d.mounted == "" {
		return nil
	}
	d.mounted = ""
	return syscall.Unmount(d.point, syscall.MNT_DETACH)
}

// empty deletes the folder's contents. What the nodes write meanwhile may stay.
func (d *backupDisks) empty() error {
	entries, err := os.ReadDir(d.point)
	for _, entry := range entries {
		if groupdir.IsSystemEntry(entry.Name()) {
			continue
		}
		if failed := os.RemoveAll(filepath.Join(d.point, entry.Name())); !errors.Is(failed, syscall.ENOTEMPTY) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// changeTarget changes the backup's folder while the cluster is idle or busy, at times just before a failover, and checks the backup.
func (r *run) changeTarget(n roles, what string, change func() error) {
	idle, failover := r.rand.IntN(2) == 0, r.rand.IntN(3) == 0
	if idle {
		r.pauseLoads(true)
		r.checkUpToDate()
	}
	r.print("  %s (idle: %v, then a failover: %v)", what, idle, failover)
	r.do(change)
	if failover {
		r.kill(n.leader)
		r.heal()
	}
	if !idle {
		r.pause(0, 7*time.Second) // often a chunk arrives before the next check
	}
	r.checkBackup()
}

// unmountTarget takes the disk away, and brings it back when the nodes have written to the bare mount point.
func unmountTarget(r *run, n roles) {
	disk := r.disks.mounted
	r.changeTarget(n, "unmount the target", r.disks.unmount)
	r.awaitHealthy()
	n.leader = r.leader(r.target)
	r.changeTarget(n, "mount the target again", func() error { return r.disks.mount(disk) })
}
