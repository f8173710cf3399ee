package simtest

import (
	"cmp"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/wal"
)

// FreeLimit is the free disk space that each machine keeps.
const FreeLimit = 1 << 20

// Disk returns a disk that injects the machine's faults, and skips the real syncs.
func (m *Machine) Disk() wal.Disk {
	disk := wal.Disk{Datasync: m.awaitSync, Allocate: allocate}
	if m.disk != nil {
		disk = m.disk.Log(m.awaitSync)
	}
	disk.Free = func(string) (uint64, error) {
		if m.Full.Load() {
			return 0, nil
		}
		return cmp.Or(m.Free.Load(), 1<<40), nil
	}
	return disk
}

func allocate(file *os.File, size int64, _ func(int64) error) error { return file.Truncate(size) }

// awaitSync takes as long as a sync does, and returns its result.
func (m *Machine) awaitSync(file *os.File) error {
	if filepath.Base(file.Name()) == groupdir.MemberFile {
		Pass(time.Duration(m.SyncTime.Load()))
	} else {
		Pass(time.Duration(m.LogSyncTime.Load()))
	}
	if hung := m.hung.Load(); hung != nil {
		<-*hung
	}
	if m.Failing.Load() {
		return unix.EIO
	}
	return nil
}

// Hang makes the machine's syncs wait until Resume.
func (m *Machine) Hang() { m.hung.CompareAndSwap(nil, new(make(chan struct{}))) }

// Resume ends a Hang, if there is one.
func (m *Machine) Resume() {
	if hung := m.hung.Swap(nil); hung != nil {
		close(*hung)
	}
}
