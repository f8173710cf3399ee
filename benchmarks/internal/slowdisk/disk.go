package slowdisk

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Disk is a mounted file system.
type Disk struct {
	Folder string // the mount point
	Stat   string // the file with the kernel's counters for the device

	server *exec.Cmd
	input  io.Closer
	stderr strings.Builder // owned by server until it has exited
}

func folderIn(dir string) string { return filepath.Join(dir, "disk") }

// Mount makes a file system, and mounts it below dir, an empty folder.
func Mount(dir string) (*Disk, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	// A real disk does not wait for a CPU. So the server has a high priority, and enough threads for those that sleep.
	d := &Disk{Folder: folderIn(dir), server: exec.Command("nice", "-n", "-15", self)}
	d.server.Env = append(os.Environ(), dirVariable+"="+dir, "GOMAXPROCS=32")
	d.server.Stderr, d.server.SysProcAttr = &d.stderr, &syscall.SysProcAttr{Setpgid: true} // it must outlive a kill of our process group
	if d.input, err = d.server.StdinPipe(); err != nil {
		return nil, err
	}
	output, err := d.server.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.server.Start(); err != nil {
		return nil, err
	}
	device, err := bufio.NewReader(output).ReadString('\n')
	if err != nil {
		_ = d.server.Wait() // its output says more than its exit code
		return nil, fmt.Errorf("mount a throttled disk, which needs root on Linux: %s", strings.TrimSpace(d.stderr.String()))
	}
	d.Stat = filepath.Join("/sys/block", strings.TrimSpace(device), "stat")
	return d, nil
}

// Close unmounts the file system, and waits until no process uses it. Its contents are gone.
func (d *Disk) Close() error {
	d.input.Close()
	if err := d.server.Wait(); err != nil {
		return fmt.Errorf("unmount the throttled disk: %w: %s", err, d.stderr.String())
	}
	return nil
}

// Counts are the operations that a device has completed, and their bytes.
type Counts struct{ Reads, Writes, BytesRead, BytesWritten int64 }

// Since returns the difference from earlier counts.
func (c Counts) Since(old Counts) Counts {
	return Counts{c.Reads - old.Reads, c.Writes - old.Writes, c.BytesRead - old.BytesRead, c.BytesWritten - old.BytesWritten}
}

// Plus returns the sum of two counts.
func (c Counts) Plus(d Counts) Counts {
	return Counts{c.Reads + d.Reads, c.Writes + d.Writes, c.BytesRead + d.BytesRead, c.BytesWritten + d.BytesWritten}
}

// Bytes returns the bytes read and written.
func (c Counts) Bytes() int64 { return c.BytesRead + c.BytesWritten }

// Counts returns the device's totals, which include the file system's journal.
func (d *Disk) Counts() (c Counts, err error) {
	text, err := os.ReadFile(d.Stat)
	if err != nil {
		return c, err
	}
	var skip int64
	_, err = fmt.Sscan(string(text), &c.Reads, &skip, &c.BytesRead, &skip, &c.Writes, &skip, &c.BytesWritten)
	c.BytesRead, c.BytesWritten = c.BytesRead*512, c.BytesWritten*512
	return c, err
}

// DropCache removes the disk's files from the page cache, also where the process pid has mapped them. Other disks keep their cache.
func (d *Disk) DropCache(pid int) error {
	if err := pageOut(pid, d.Folder); err != nil {
		return fmt.Errorf("reclaim the mapped files of process %d: %w", pid, err)
	}
	return filepath.WalkDir(d.Folder, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = dropFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the process has deleted it meanwhile
			return nil
		}
		return err
	})
}

func dropFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), platform.DropCache(file, 0), file.Close())
}
