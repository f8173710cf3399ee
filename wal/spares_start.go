package wal

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// Disk space reserved for a start on a full disk.
//
// Consumers free space, but a start needs a new segment before it can serve them. The disk may have no free block then, and vital
// batches may have used up the last spare. So the log keeps two small files that only a start uses. The first becomes its
// segment. The second is the reserve for vital batches until there is a spare. If the directory needs a block for a new name,
// one of these files is shortened.
//
// Several starts may follow while the disk stays full. So when the files are missing, a stop and a start make them from the
// unused end of the newest segment.

const (
	startFiles = 2

	// startReserveSize is the size of each. It must last until the first checkpoint, after which the log deletes files.
	startReserveSize = 1 << 20

	// minStartReserve is the least that a start can use, if these files are gone and the disk is almost full.
	minStartReserve = 64 << 10
)

// startReserveSizeLocked is how large each file should be. snapshot is the length of the topology snapshot, with which the
// segment of a start begins.
func (sp *sparePool) startReserveSizeLocked(snapshot int64) int64 {
	size := max(startReserveSize, 2*snapshot+segment.HeaderSize)
	return min((size+segment.HeaderSize-1)&^(segment.HeaderSize-1), sp.log.cfg.SegmentSize)
}

// addStartReserve creates or enlarges one of the files, and reports whether it did. The preallocator calls it. It does nothing
// while there is no room for a spare: on a file system that copies on write, others may need the blocks.
func (sp *sparePool) addStartReserve() bool {
	sp.log.mu.Lock()
	size := sp.startReserveSizeLocked(sp.log.snapshots.sizeLocked())
	ready := sp.log.mu.active != nil && sp.err == nil
	sp.log.mu.Unlock()
	for i := 0; ready && i < startFiles; i++ {
		path := sp.log.file(startName(i))
		if info, err := os.Stat(path); err == nil && info.Size() >= size {
			continue
		}
		file, err := openStartFile(path, size)
		if err != nil {
			return false // it is tried again when a spare is made
		}
		err = sp.log.disk.sync(file)
		return errors.Join(err, file.Close()) == nil
	}
	return false
}

// openStartFile opens one of the files, or creates it. Its blocks are allocated but not zeroed, since each will be written only
// once.
func openStartFile(path string, size int64) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, err
	}
	before, has, err := allocatedSize(file)
	if before == 0 {
		platform.WriteInPlace(file)
	}
	if err == nil && has < max(size, before) { // XFS asks for free blocks for those that the file has, too
		err = reserveBlocks(file, max(size, before), platform.Extend)
		if errors.Is(err, errors.ErrUnsupported) {
			err = allocate(file, max(size, before), func(int64) error { return nil })
		}
	}
	if err == nil {
		return file, nil
	}
	file.Close()
	if before == 0 {
		err = errors.Join(err, os.Remove(path))
	}
	return nil, fmt.Errorf("reserve disk space for a start: %w", err)
}

// allocatedSize returns the size of a file, and how many bytes of it have blocks.
func allocatedSize(file *os.File) (size, has int64, err error) {
	info, err := file.Stat()
	if err != nil {
		return 0, 0, err
	}
	has = info.Size()
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		has = stat.Blocks * 512
	}
	return info.Size(), has, nil
}

// takeStartReserve turns the files into spares, for a start that has found no spare and no room for one. It reports whether there
// is any. If an earlier start has used up the files, it makes them from the unused ends of the segments that Open found.
func (sp *sparePool) takeStartReserve() bool {
	sp.log.mu.Lock()
	size, least := sp.startReserveSizeLocked(sp.needed), max(sp.needed, minStartReserve)
	sp.log.mu.Unlock()
	if _, err := os.Stat(sp.log.file(startName(0))); err != nil {
		sp.log.trimUnsealed()
	}
	var taken []*spare
	for {
		for i := range startFiles {
			if s := sp.takeStartFile(sp.log.file(startName(i)), size, least); s != nil {
				taken = append(taken, s)
			}
		}
		if len(taken) > 0 || sp.log.cfg.GiveRoom == nil || !sp.log.cfg.GiveRoom() {
			break
		}
	}
	// Without fallocate the files hold zeros, and overwriting those may need new blocks. Deleting the second file provides them.
	// A single file has taken all the free space, so it must give some back. Truncation may not free part of an extent.
	if platform.Portable && len(taken) == 1 && taken[0].size >= 2*least+2*segment.HeaderSize {
		only := taken[0]
		only.discard()
		taken = nil
		if s := sp.takeStartFile(only.path, only.size/2&^(segment.HeaderSize-1), least); s != nil {
			taken = append(taken, s)
		}
	}
	sp.log.mu.Lock()
	defer sp.log.mu.Unlock()
	sp.ready = append(sp.ready, taken...)
	sp.reserveInUse = len(taken) > 0
	return sp.reserveInUse
}

// takeStartFile opens one of the files as a spare, or creates it as large as the disk allows.
func (sp *sparePool) takeStartFile(path string, size, least int64) *spare {
	for ; size >= least; size = size / 2 &^ (segment.HeaderSize - 1) {
		file, err := openStartFile(path, size)
		if noSpace(err) {
			continue
		}
		if err != nil {
			sp.log.logger.Warn("could not reserve disk space for the next start", "file", path, "error", err)
			return nil
		}
		info, err := file.Stat()
		if err == nil {
			var mapping *segment.Mapping
			if mapping, err = segment.Map(file, info.Size()); err == nil {
				return &spare{path: path, size: info.Size(), file: file, mapping: mapping, used: true}
			}
		}
		sp.log.logger.Warn("could not reserve disk space for the next start", "file", path, "error", errors.Join(err, file.Close()))
		return nil
	}
	return nil
}

// restoreStartReserve creates missing files when the log is closed, as large as the disk allows. The unused end of the newest
// segment has just been freed.
func (sp *sparePool) restoreStartReserve() {
	sp.log.mu.Lock()
	size := sp.startReserveSizeLocked(sp.log.snapshots.sizeLocked())
	sp.log.mu.Unlock()
	for i := range startFiles {
		path := sp.log.file(startName(i))
		if _, err := os.Stat(path); err == nil {
			continue
		}
		if s := sp.takeStartFile(path, size, minStartReserve); s != nil {
			s.mapping.Release()
			s.file.Close()
		}
	}
}

// rename is os.Rename, and frees a block if the directory needs one for the new name.
func (sp *sparePool) rename(from, to string) error {
	err := os.Rename(from, to)
	if noSpace(err) {
		sp.log.mu.Lock()
		defer sp.log.mu.Unlock()
		err = sp.renameLocked(from, to)
	}
	return err
}

func (sp *sparePool) renameLocked(from, to string) error {
	for {
		err := os.Rename(from, to)
		if !noSpace(err) || !sp.shrinkStartReserveLocked() {
			return err
		}
	}
}

// shrinkStartReserveLocked halves one of the files to free blocks, and reports whether it could.
func (sp *sparePool) shrinkStartReserveLocked() bool {
	for i := range startFiles {
		path := sp.log.file(startName(i))
		info, err := os.Stat(path)
		if err != nil || slices.ContainsFunc(sp.ready, func(s *spare) bool { return s.path == path }) {
			continue
		}
		if size := info.Size() / 2 &^ (segment.HeaderSize - 1); size >= minStartReserve && os.Truncate(path, size) == nil {
			return true
		}
	}
	return false
}

// trimUnsealed frees the unused ends of segments without a footer. sealFound would do the same a little later.
func (l *Log) trimUnsealed() {
	for _, c := range l.found.unsealed {
		if c.scan.Torn == 0 {
			_ = os.Truncate(c.path, min(c.size, c.scan.End+c.footerSize())) // else it stays as it is
		}
	}
}

func (c *candidate) footerSize() int64 {
	return segment.FooterSize(c.scan.Count(), len(c.scan.Sets))
}

// sizeLocked is the size of the next segment's file, which needs at least need bytes. When there is no room for a full one, a
// start and the vital batches after it use the small files above.
func (sp *sparePool) sizeLocked(need int64, vital bool) int64 {
	sp.needed = need
	if need > sp.log.cfg.SegmentSize {
		return (need + segment.HeaderSize - 1) &^ (segment.HeaderSize - 1)
	}
	if vital && sp.err != nil && !sp.hasLocked(sp.log.cfg.SegmentSize, 0) {
		for _, s := range sp.ready {
			if need <= s.size {
				return s.size
			}
		}
	}
	return sp.log.cfg.SegmentSize
}
