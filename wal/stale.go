package wal

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// After a failed write-back, Linux marks the pages clean and keeps them cached. The next process would read records that the disk does not
// have, and its own fdatasync would succeed without writing them. So recovery compares the bytes that no watermark covers with the disk.
// If they differ, it drops the cached pages and begins again, and then finds what it would find after a power cut.
//
// Rejected: dropping the pages at every start, which does nothing while another process maps them; and writing the bytes again, which
// needs free space on a copy-on-write file system.

var errStalePages = errors.New("the page cache differs from the disk after a failed write; stop other programs that read the log, or reboot")

// checkCachedTail returns errStalePages if recovery has read bytes that are not on the disk. It has then asked the kernel to drop them.
// newest is the last file with a footer, or nil.
func checkCachedTail(candidates []*candidate, newest *candidate) (err error) {
	synced := watermark(candidates)
	for _, c := range candidates {
		switch {
		case c == newest && c.footer != nil:
			err = errors.Join(err, c.dropIfStale(c.footer.End, c.size))
		case c.scan != nil && c.scan.Last > synced:
			from := int64(0)
			if synced >= c.base {
				from = int64(c.scan.Places[synced-c.base]) * 8
			}
			err = errors.Join(err, c.dropIfStale(from, c.scan.End))
		}
	}
	return err
}

func (c *candidate) dropIfStale(from, to int64) error {
	if err := c.pin(); err != nil {
		return err
	}
	file, err := platform.OpenDirect(c.path, os.O_RDONLY)
	if errors.Is(err, unix.EINVAL) { // the file system cannot bypass its cache
		return nil
	} else if err != nil {
		return err
	}
	defer file.Close()
	stale, err := c.differsFromDisk(file, from, to)
	if err = errors.Join(err, c.mapping.ReleasePages()); err != nil || !stale {
		return err
	}
	// Only clean pages can be dropped.
	return errors.Join(fmt.Errorf("%s: %w", c.path, errStalePages), platform.Datasync(file), platform.DropCache(file, 0))
}

// differsFromDisk compares a part of the mapping with a direct read, before which the kernel writes back any dirty pages.
func (c *candidate) differsFromDisk(file *os.File, from, to int64) (differs bool, err error) {
	const piece = 1 << 20
	buffer, err := unix.Mmap(-1, 0, piece, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned for O_DIRECT
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, unix.Munmap(buffer)) }()
	for at := from &^ (blockSize - 1); at < to && !differs; at += piece {
		size := min(to-at, piece)
		n, err := file.ReadAt(buffer[:(size+blockSize-1)&^(blockSize-1)], at)
		if int64(n) < size && (errors.Is(err, unix.EINVAL) || err == io.EOF) { // the device needs a larger alignment
			return false, nil
		}
		// A page that the mapping cannot read is not cached, and its reader reports it.
		_ = guarded(mappingsOf([]*candidate{c}), func() error {
			differs = !bytes.Equal(buffer[:size], c.mapping.Bytes()[at:at+size])
			return nil
		})
	}
	return differs, nil
}
