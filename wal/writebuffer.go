package wal

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// writeBuffer is a ring of memory that holds the end of the log while appends bypass the page cache. An append copies its batch into
// the ring, and flush writes the ring to the segment with O_DIRECT.
//
// Readers do not know of it. The ring is cut into chunks, and a chunk in use is mapped over the part of the segment's mapping that
// it stands for: a window. Before the chunk is used again, its bytes are flushed and the file is mapped back. A reader sees the same
// bytes at the same address throughout, so it needs no lock, and a stalled one holds no chunk.
//
// All methods but flush and throughput require the log's mu.
type writeBuffer struct {
	// Immutable.
	disk      Disk
	memory    *os.File // a memfd, because each chunk is mapped twice
	addresses []byte   // the mapping that contains ring and lastPage
	ring      []byte
	chunk     int64

	windows []window // oldest first; they use consecutive chunks
	next    int64    // where the chunk of the next window begins in the ring

	// flushing is held across a write. It comes after the log's mu.
	flushing struct {
		sync.Mutex
		lastPage []byte // page-aligned
		vectors  [][]byte
		err      error // a write has failed for good
		bytes    int64 // written since the last call of throughput
		took     time.Duration
	}
	// run is the only run with unflushed bytes, or nil. It changes under both locks.
	run     *directRun
	refused atomic.Bool // the file system has refused a direct write
}

// directRun is a stretch of one segment that is written through the buffer.
type directRun struct {
	segment *segmentFile // the run holds a lease on its mapping
	file    *os.File     // opened with O_DIRECT
	shift   int64        // added to an offset in the file, it gives the place in the ring, modulo the ring's size
	mapped  int64        // where its last window ends; guarded by the log's mu

	end     atomic.Int64 // of the bytes in the ring
	flushed atomic.Int64 // end of the bytes in the file
}

// window is a part of a segment's mapping that shows a chunk instead of the file.
type window struct {
	run      *directRun
	from, to int64
}

const (
	// hugePage is the size of a huge page on most machines, and of the largest chunk.
	hugePage  = 2 << 20
	minChunks = 4
)

// directPage aligns both mappings and direct writes.
var directPage = max(int64(os.Getpagesize()), blockSize)

func roundDown(n, unit int64) int64 { return n / unit * unit }
func roundUp(n, unit int64) int64   { return roundDown(n+unit-1, unit) }

// newWriteBuffer allocates a buffer of about size bytes. That takes milliseconds, so the caller should hold no lock.
func newWriteBuffer(size int64, disk Disk) (*writeBuffer, error) {
	b := &writeBuffer{disk: disk, chunk: min(max(roundDown(size/minChunks, directPage), directPage), hugePage)}
	size = max(size/b.chunk, minChunks) * b.chunk
	fd, err := unix.MemfdCreate("write-buffer", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("write buffer: %w", err)
	}
	b.memory = os.NewFile(uintptr(fd), "write buffer")
	if err = b.memory.Truncate(size); err == nil {
		if err = b.mapRing(size); err == nil {
			err = b.allocate()
		}
	}
	if err != nil {
		b.free()
		return nil, fmt.Errorf("write buffer: %w", err)
	}
	return b, nil
}

// allocate gives the ring its pages, so that no append waits for one. Huge pages save most page faults of readers and most
// descriptors of a write. MADV_COLLAPSE makes them from Linux 6.1 on, where at least one small page is present.
func (b *writeBuffer) allocate() error {
	size := int64(len(b.ring))
	for at := int64(0); at < size; at += hugePage {
		_ = unix.Fallocate(int(b.memory.Fd()), 0, at, directPage)
	}
	_ = unix.Madvise(b.ring, unix.MADV_COLLAPSE)
	return reserveBlocks(b.memory, 0, size)
}

// mapRing maps the buffer's memory at an address that allows huge pages.
func (b *writeBuffer) mapRing(size int64) (err error) {
	b.addresses, err = unix.Mmap(-1, 0, int(size+directPage+hugePage), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	aligned := b.addresses[-uintptr(unsafe.Pointer(&b.addresses[0]))%hugePage:]
	b.ring, b.flushing.lastPage = aligned[:size], aligned[size:size+directPage]
	_, err = unix.MmapPtr(int(b.memory.Fd()), 0, unsafe.Pointer(&b.ring[0]), uintptr(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_FIXED)
	return err
}

// begin starts a run at the end of s. No run may be in progress. If it fails, the segment can be written as before.
func (b *writeBuffer) begin(s *segmentFile) error {
	file, err := openDirectly(s)
	if err != nil {
		return err
	}
	end := s.end.Load()
	from := roundDown(end, directPage)
	r := &directRun{segment: s, file: file, shift: b.next + int64(len(b.ring)) - roundDown(from, b.chunk)%int64(len(b.ring)), mapped: from}
	r.end.Store(end)
	r.flushed.Store(end)
	// Writes and windows begin at a page, so the ring needs the start of this one.
	if err = b.freeChunk(); err == nil {
		_, err = s.file.ReadAt(b.bytes(r, from, end), from)
	}
	if err != nil {
		file.Close()
		return err
	}
	s.mapping.Acquire() // the active segment has the log's lease
	s.bypassed.Store(true)
	b.setRun(r)
	return nil
}

// openDirectly opens a segment a second time, for direct writes.
func openDirectly(s *segmentFile) (*os.File, error) {
	want, err := s.file.Stat()
	if err != nil {
		return nil, err
	}
	file, err := os.OpenFile(s.path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	if got, err := file.Stat(); err != nil || !os.SameFile(got, want) { // the syncer syncs s.file
		file.Close()
		return nil, fmt.Errorf("%s was replaced by another file", s.path)
	}
	return file, nil
}

func (b *writeBuffer) setRun(r *directRun) {
	b.flushing.Lock()
	defer b.flushing.Unlock()
	b.run = r
}

// bytes returns the ring's memory for a range of r's file, or its first part if the ring wraps around.
func (b *writeBuffer) bytes(r *directRun, from, to int64) []byte {
	size := int64(len(b.ring))
	at := (from + r.shift) % size
	return b.ring[at:min(at+to-from, size)]
}

// errBufferFull means that no chunk is free until the buffer is flushed.
var errBufferFull = errors.New("write buffer is full")

// append adds p to the run, and returns how much of it was added. After errBufferFull the caller flushes and adds the rest.
func (b *writeBuffer) append(p []byte) (n int, err error) {
	r := b.run
	for n < len(p) {
		end := r.end.Load()
		if end >= r.mapped {
			if err := b.openWindow(); err != nil {
				return n, err
			}
		}
		copied := copy(b.bytes(r, end, r.mapped), p[n:])
		n += copied
		r.end.Store(end + int64(copied))
	}
	return n, nil
}

// unflushed returns the number of bytes that are only in the ring.
func (b *writeBuffer) unflushed() int64 { return b.run.end.Load() - b.run.flushed.Load() }

// openWindow maps the next chunk behind the run's last window.
func (b *writeBuffer) openWindow() error {
	if err := b.freeChunk(); err != nil {
		return err
	}
	r, s := b.run, b.run.segment
	w := window{r, r.mapped, min(roundDown(r.mapped, b.chunk)+b.chunk, s.size)}
	if err := mapOver(s, w.from, w.to, b.memory, b.next+w.from%b.chunk); err != nil {
		return err
	}
	if n := len(b.windows); n == 0 || b.windows[n-1].run != r {
		s.buffered.from.Store(w.from)
	}
	s.buffered.to.Store(w.to)
	b.windows, r.mapped = append(b.windows, w), w.to
	b.next = (b.next + b.chunk) % int64(len(b.ring))
	return nil
}

// freeChunk makes sure that no window uses the next chunk.
func (b *writeBuffer) freeChunk() error {
	if int64(len(b.windows))*b.chunk < int64(len(b.ring)) {
		return nil
	}
	if w := b.windows[0]; w.run == b.run && w.run.flushed.Load() < w.to {
		return errBufferFull
	}
	return b.closeWindow()
}

// closeWindow maps the file back over the oldest window, whose bytes must be flushed.
func (b *writeBuffer) closeWindow() error {
	w := b.windows[0]
	r, s := w.run, w.run.segment
	last := r != b.run && (len(b.windows) == 1 || b.windows[1].run != r)
	if last {
		s.buffered.to.Store(0)
		w.from, w.to = 0, s.size // the whole file, so that the kernel keeps one mapping of it and not three
	} else {
		s.buffered.from.Store(w.to)
	}
	if err := mapOver(s, w.from, w.to, r.file, w.from); err != nil {
		return err
	}
	b.windows = append(b.windows[:0], b.windows[1:]...)
	if last {
		r.release()
	}
	return nil
}

func (r *directRun) release() {
	r.file.Close()
	r.segment.mapping.Release()
}

// mapOver atomically replaces a range of a segment's mapping by the bytes of file from offset on.
func mapOver(s *segmentFile, from, to int64, file *os.File, offset int64) error {
	if from >= to {
		return nil
	}
	address := unsafe.Pointer(&s.mapping.Bytes()[from])
	if _, err := unix.MmapPtr(int(file.Fd()), offset, address, uintptr(to-from), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_FIXED); err != nil {
		return fmt.Errorf("map %s at %d: %w", s.path, from, err)
	}
	return nil
}

// finish ends the run, which must be flushed. Its windows stay open, but none hides the file from footerAt on.
func (b *writeBuffer) finish(footerAt int64) error {
	r, s := b.run, b.run.segment
	b.setRun(nil)
	if n := len(b.windows); n == 0 || b.windows[n-1].run != r {
		r.release()
		return nil
	}
	from := roundDown(footerAt, directPage)
	s.buffered.to.Store(min(from, r.mapped))
	return mapOver(s, from, r.mapped, r.file, from)
}

// closeWindows closes all windows. No run may be in progress.
func (b *writeBuffer) closeWindows() error {
	for len(b.windows) > 0 {
		if err := b.closeWindow(); err != nil {
			return err
		}
	}
	return nil
}

// free releases the buffer. Windows that are still open keep their memory until their segment is unmapped: after a failure they may
// hold records that the file lacks.
func (b *writeBuffer) free() {
	last := b.run
	b.setRun(nil)
	for i, w := range b.windows {
		if w.run != last && (i == 0 || b.windows[i-1].run != w.run) {
			w.run.release()
		}
	}
	if last != nil {
		last.release()
	}
	b.windows = nil
	_ = unix.Munmap(b.addresses)
	b.memory.Close()
}

// flush writes all that was appended before the call, and returns the number of new bytes. Any goroutine may call it. After a lack of
// disk space it may be called again; any other error is final.
func (b *writeBuffer) flush() (int64, error) {
	f := &b.flushing
	f.Lock()
	defer f.Unlock()
	r := b.run
	if f.err != nil || r == nil {
		return 0, f.err
	}
	flushed, end := r.flushed.Load(), r.end.Load()
	if flushed == end {
		return 0, nil
	}
	start := time.Now()
	err := b.write(r, r.file, flushed, end)
	if errors.Is(err, unix.EINVAL) {
		b.refused.Store(true)
		err = b.write(r, r.segment.file, flushed, end)
	}
	if err != nil {
		if !noSpace(err) {
			f.err = err
		}
		return 0, err
	}
	r.flushed.Store(end)
	f.bytes, f.took = f.bytes+end-flushed, f.took+time.Since(start)
	return end - flushed, nil
}

// write writes the pages that hold a range of the run. The caller holds flushing.
func (b *writeBuffer) write(r *directRun, file *os.File, from, to int64) error {
	f := &b.flushing
	from, whole := roundDown(from, directPage), roundDown(to, directPage)
	f.vectors = f.vectors[:0]
	for at := from; at < whole; {
		part := b.bytes(r, at, whole)
		f.vectors = append(f.vectors, part)
		at += int64(len(part))
	}
	if to > whole {
		// Appends go on in the last page. RAID and checksumming devices need memory that does not change during a write, and the
		// ring has older batches behind the end.
		clear(f.lastPage[copy(f.lastPage, b.bytes(r, whole, to)):])
		f.vectors = append(f.vectors, f.lastPage[:min(directPage, r.segment.size-whole)])
	}
	return b.disk.writeVectors(file, f.vectors, from)
}

// throughput returns the bytes per second that the disk took since the last call, counting only the time spent in writes.
func (b *writeBuffer) throughput() float64 {
	f := &b.flushing
	f.Lock()
	defer f.Unlock()
	bytes, took := f.bytes, f.took
	if f.bytes, f.took = 0, 0; took == 0 {
		return math.Inf(1)
	}
	return float64(bytes) / took.Seconds()
}
