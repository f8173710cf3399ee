package wal

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// Disk holds the functions with which the log writes to the disk. Tests replace them to inject faults. A nil field means the
// operating system's.
type Disk struct {
	WriteAt  func(file *os.File, p []byte, offset int64) (int, error)
	Datasync func(file *os.File) error
	// Allocate gives an empty file size bytes of zeros, whose blocks are its own, and syncs it. If it has to write them, it calls rest
	// after each piece, which waits while others need the disk. An error of rest ends it.
	Allocate func(file *os.File, size int64, rest func(written int64) error) error
	// Free is how many bytes the file system of a folder has room for.
	Free func(folder string) (uint64, error)
	// Refused, if set, is called with the size of a write or an allocation for which the disk had no space. It must not block.
	Refused func(bytes int64)
	// ReadWaited is called after a wait for the disk in a read of a record or an entry, or in [View.Preload]. Tests count those waits, or
	// prolong them.
	ReadWaited func()

	vectored bool // WriteAt is the operating system's, so pwritev may stand in for it
}

func (d Disk) withDefaults() Disk {
	if d.WriteAt == nil {
		d.WriteAt, d.vectored = (*os.File).WriteAt, true
	}
	if d.Datasync == nil {
		d.Datasync = platform.Datasync
	}
	if d.Allocate == nil {
		d.Allocate = allocate
	}
	if d.Free == nil {
		d.Free = Free
	}
	return d
}

// write is WriteAt with a short write as an error. It returns how many bytes were written in any case.
func (d Disk) write(file *os.File, p []byte, offset int64) (int, error) {
	n, err := d.WriteAt(file, p, offset)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	if errors.Is(err, unix.EAGAIN) { // so a full btrfs may answer a write to reserved blocks; no file of the log is opened not to block
		err = fmt.Errorf("%w: %w", err, unix.ENOSPC)
	}
	if err != nil {
		d.noteRefusal(err, int64(len(p)))
		return n, fmt.Errorf("write %s at %d: %w", file.Name(), offset, err)
	}
	return n, nil
}

func (d Disk) noteRefusal(err error, bytes int64) {
	if noSpace(err) && d.Refused != nil {
		d.Refused(bytes)
	}
}

func (d Disk) writeFull(file *os.File, p []byte, offset int64) error {
	_, err := d.write(file, p, offset)
	return err
}

// writePaced is writeFull in the steps of a job. An error may be that of a sync: see [pace.Job.Write].
func (d Disk) writePaced(job *pace.Job, file *os.File, p []byte, offset int64) error {
	return job.Write(file.Fd(), p, func(piece []byte) error {
		offset += int64(len(piece))
		return d.writeFull(file, piece, offset-int64(len(piece)))
	})
}

// writeVectors writes pieces one behind the other, in one system call if it can.
func (d Disk) writeVectors(file *os.File, pieces [][]byte, offset int64) error {
	written := 0
	if d.vectored {
		n, err := unix.Pwritev(int(file.Fd()), pieces, offset)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("write %s at %d: %w", file.Name(), offset, err)
		}
		written = max(n, 0)
	}
	for _, p := range pieces {
		if written < len(p) {
			if err := d.writeFull(file, p[written:], offset+int64(written)); err != nil {
				return err
			}
		}
		written, offset = max(written-len(p), 0), offset+int64(len(p))
	}
	return nil
}

func (d Disk) sync(file *os.File) error {
	if err := d.Datasync(file); err != nil {
		return fmt.Errorf("fdatasync %s: %w", file.Name(), err)
	}
	return nil
}

// blockSize is what file systems read and allocate at once, or a multiple of it. It divides the size of a segment.
const blockSize = segment.HeaderSize

// zeros is never written to, so it costs no memory but the kernel's zero page. Its size is what is written at once: little enough not
// to delay other writes for long.
var zeros [256 << 10]byte

// allocate reserves the blocks, which fails at once on a full disk. The file gets its size last, so a file of full size is a finished one.
func allocate(file *os.File, size int64, rest func(int64) error) error {
	err := reserveBlocks(file, size, platform.Reserve)
	if errors.Is(err, errors.ErrUnsupported) {
		return fill(file, size, rest)
	}
	if err == nil {
		err = file.Truncate(size)
	}
	if err != nil {
		return err
	}
	return platform.Datasync(file)
}

// fill gives a file its blocks where the file system cannot reserve them.
func fill(file *os.File, size int64, rest func(int64) error) error {
	for at := int64(0); at < size; at += int64(len(zeros)) {
		n := min(int64(len(zeros)), size-at)
		if _, err := file.WriteAt(zeros[:n], at); err != nil {
			return err
		}
		if err := platform.WriteBack(file.Fd(), true); err != nil {
			return err
		}
		if err := rest(n); err != nil {
			return err
		}
	}
	return platform.Datasync(file)
}

// reserveBlocks reserves the blocks of a file up to size, in sixteen pieces. btrfs keeps what was reserved at once until none of it is
// needed: of a file that is cut, it would give nothing back.
func reserveBlocks(file *os.File, size int64, reserve func(file *os.File, at, n int64) error) error {
	piece := (size/16 + 4095) &^ 4095
	for at := int64(0); at < size; at += piece {
		if err := reserve(file, at, min(piece, size-at)); err != nil {
			return err
		}
	}
	return nil
}

// Free is how many bytes the file system of a folder has room for, for a process without privileges.
func Free(folder string) (uint64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(folder, &stat); err != nil {
		return 0, fmt.Errorf("statfs %s: %w", folder, err)
	}
	return platform.Available(&stat), nil
}

// noRoom reports whether err means that something has run out for now: disk space, the user's quota, the size that a process may give its
// files, descriptors or memory. Any other error of the disk is a failure.
func noRoom(err error) bool {
	return isAny(err, unix.ENOSPC, unix.EDQUOT, unix.EFBIG, unix.EMFILE, unix.ENFILE, unix.ENOMEM)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
