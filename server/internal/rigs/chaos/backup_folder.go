//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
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

// empty deletes the folder's contents, and then what the nodes have written meanwhile.
func (d *backupDisks) empty() error {
	for {
		names, err := contentsOf(d.point)
		for _, name := range names {
			if failed := os.RemoveAll(filepath.Join(d.point, name)); !errors.Is(failed, syscall.ENOTEMPTY) {
				err = errors.Join(err, failed)
			}
		}
		if len(names) == 0 || err != nil {
			return err
		}
	}
}

// checkUnwritten returns an error unless the folder is empty.
func (d *backupDisks) checkUnwritten() error {
	names, err := contentsOf(d.point)
	if len(names) > 0 {
		return fmt.Errorf("the target is absent, but %s has got %q", d.point, names)
	}
	return err
}

// contentsOf returns the names in a folder, apart from those of the file system.
func contentsOf(folder string) (names []string, err error) {
	entries, err := os.ReadDir(folder)
	for _, entry := range entries {
		if !groupdir.IsSystemEntry(entry.Name()) {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// changeTarget changes the backup's folder while the cluster is idle or busy, at times just before a failover.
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
		r.pause(0, 7*time.Second) // often a chunk is due before the next check
	}
}

// checkAbsent waits until `millrace attention` reports the target as absent. Clients must still be served, and the folder must stay empty.
func (r *run) checkAbsent() {
	r.await("the target to be reported as absent", func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, r.program, "attention", "--url", r.managementURL())
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != 1 || !bytes.Contains(out, []byte("the target is absent")) {
			return errors.Join(fmt.Errorf("attention says %s", out), err)
		}
		return nil
	})
	r.pauseLoads(false)
	r.awaitService()
	r.pause(5*time.Second, 7*time.Second) // each group has a chunk to upload by then
	r.do(r.disks.checkUnwritten)
	if r.ok() {
		r.print("  the target is reported as absent, and nothing was written there")
	}
}

// replaceTarget loses the backup for good. The nodes may begin a new one only after `millrace target init`.
func (r *run) replaceTarget(n roles, what string, change func() error) {
	r.changeTarget(n, what, change)
	r.checkAbsent()
	r.do(func() error {
		cmd := exec.CommandContext(r.ctx, r.program, "target", "init", r.backupTo)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w\n%s", cmd, err, out)
		}
		return nil
	})
	r.checkBackup()
}

// unmountTarget takes the disk away, and brings it back when the nodes have refused the bare mount point. They must go on by themselves.
func unmountTarget(r *run, n roles) {
	disk := r.disks.mounted
	r.changeTarget(n, "unmount the target", r.disks.unmount)
	r.checkAbsent()
	r.awaitHealthy()
	r.do(r.disks.checkUnwritten)
	r.print("  mount the target again")
	r.do(func() error { return r.disks.mount(disk) })
	if r.rand.IntN(3) == 0 {
		r.kill(r.leader(r.target))
		r.heal()
	}
	r.checkBackup()
}
