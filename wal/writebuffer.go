package wal

import (
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// writeBuffer is memory that holds the end of the log while appends bypass the page cache. An append copies its batch into the buffer,
// and flush writes the buffer to the segment with O_DIRECT.
//
// Readers do not know of it. The memory is cut into chunks, and a chunk in use is mapped over the part of the segment's mapping that
// it stands for: a window. Before the chunk is used again, its bytes are flushed and the file is mapped back. A reader sees the same
// bytes at the same address throughout, so it needs no lock, and a stalled one holds no chunk.
//
// New memory is as expensive here as in the page cache, so the buffer stays small until a reader or the disk falls behind. With
// Config.KeepsScattered it also grows to keep scattered segments. Their readers and their regrouping then need no disk.
//
// All methods but flush and throughput require the log's mu.
type writeBuffer struct {
	// Immutable.
	disk           Disk
	memory         *os.File // a memfd, because each chunk is mapped twice
	addresses      []byte   // the mapping that contains chunks and lastPage
	chunks         []byte
	chunk          int64 // bytes in each
	limit          int64 // bytes that it may allocate, unless it keeps a scattered segment
	keepsScattered bool

	windows   []window // oldest first
	idle      []int64  // where the chunks begin that have memory and no window
	allocated int64    // bytes of chunks that have memory
	wanted    int64    // bytes to allocate before a chunk is used again
	lagging   bool     // readers have missed the buffer since its last review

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
	chunkAt []int64      // for each chunk-sized part of the file, where its chunk begins; set before end moves into the part
	mapped  int64        // where the run's last window ends; guarded by the log's mu

	end     atomic.Int64 // of the bytes in the buffer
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

// newWriteBuffer returns a buffer that may grow to about Config.WriteBuffer.
func newWriteBuffer(cfg *Config, disk Disk) (*writeBuffer, error) {
	size := cfg.WriteBuffer
	b := &writeBuffer{disk: disk, keepsScattered: cfg.KeepsScattered, chunk: min(max(roundDown(size/minChunks, directPage), directPage), hugePage)}
	b.wanted, size = minChunks*b.chunk, max(size/b.chunk, minChunks)*b.chunk
	if b.limit = size; b.keepsScattered { // the active segment, and the one that is being regrouped
		size = max(size, 2*roundUp(cfg.SegmentSize, b.chunk))
	}
	var err error
	if b.memory, err = platform.MemoryFile("write-buffer"); err != nil {
		return nil, fmt.Errorf("write buffer: %w", err)
	}
	if err = b.memory.Truncate(size); err == nil {
		err = b.mapChunks(size)
	}
	if err != nil {
		b.free()
		return nil, fmt.Errorf("write buffer: %w", err)
	}
	return b, nil
}

// mapChunks maps the buffer's memory at an address that allows huge pages.
func (b *writeBuffer) mapChunks(size int64) (err error) {
	const readWrite = unix.PROT_READ | unix.PROT_WRITE
	b.addresses, err = unix.Mmap(-1, 0, int(size+directPage+hugePage), readWrite, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	aligned := b.addresses[-uintptr(unsafe.Pointer(&b.addresses[0]))%hugePage:]
	b.chunks, b.flushing.lastPage = aligned[:size], aligned[size:size+directPage]
	_, err = unix.MmapPtr(int(b.memory.Fd()), 0, unsafe.Pointer(&b.chunks[0]), uintptr(size), readWrite, unix.MAP_SHARED|unix.MAP_FIXED)
	return err
}

// begin starts a run at the end of s. No run may be in progress, and s must have no windows. If it fails, the caller must remove the buffer.
func (b *writeBuffer) begin(s *segmentFile) error {
	file, err := s.openDirectly()
	if err != nil {
		return err
	}
	end := s.end.Load()
	from := roundDown(end, directPage)
	head := make([]byte, end-from) // writes and windows begin at a page, so the buffer needs the start of this one
	if _, err := s.file.ReadAt(head, from); err != nil {
		file.Close()
		return err
	}
	r := &directRun{segment: s, file: file, chunkAt: make([]int64, s.size/b.chunk+1), mapped: from}
	r.end.Store(end)
	r.flushed.Store(end)
	s.mapping.Acquire() // the active segment has the log's lease
	s.bypassed.Store(true)
	b.setRun(r)
	return b.openWindow(head)
}

// openDirectly opens a segment a second time, for direct writes.
func (s *segmentFile) openDirectly() (*os.File, error) {
	want, err := s.file.Stat()
	if err != nil {
		return nil, err
	}
	file, err := platform.OpenDirect(s.path, os.O_RDWR)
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

// bytes returns the buffer's memory for a range of r's file, up to the end of a chunk.
func (b *writeBuffer) bytes(r *directRun, from, to int64) []byte {
	at := from % b.chunk
	return b.chunks[r.chunkAt[from/b.chunk]:][at:min(at+to-from, b.chunk)]
}

// errBufferFull means that no chunk is free until the buffer is flushed.
var errBufferFull = errors.New("write buffer is full")

// append adds p to the run, and returns how much of it was added. After errBufferFull the caller flushes and adds the rest.
func (b *writeBuffer) append(p []byte) (n int, err error) {
	r := b.run
	for n < len(p) {
		end := r.end.Load()
		if end >= r.mapped {
			if err := b.openWindow(nil); err != nil {
				return n, err
			}
		}
		copied := copy(b.bytes(r, end, r.mapped), p[n:])
		n += copied
		r.end.Store(end + int64(copied))
	}
	return n, nil
}

// unflushed returns the number of bytes that are only in the buffer.
func (b *writeBuffer) unflushed() int64 { return b.run.end.Load() - b.run.flushed.Load() }

// openWindow maps a chunk behind the run's last window. head is what the file already has there.
func (b *writeBuffer) openWindow(head []byte) error {
	if len(b.idle) == 0 {
		if err := b.addIdleChunk(); err != nil {
			return err
		}
	}
	chunk := b.idle[len(b.idle)-1]
	b.idle = b.idle[:len(b.idle)-1]
	r, s := b.run, b.run.segment
	w := window{r, r.mapped, min(roundDown(r.mapped, b.chunk)+b.chunk, s.size)}
	r.chunkAt[w.from/b.chunk] = chunk
	copy(b.bytes(r, w.from, w.to), head)
	if err := s.mapOver(w.from, w.to, b.memory, chunk+w.from%b.chunk); err != nil {
		return err
	}
	if n := len(b.windows); n == 0 || b.windows[n-1].run != r {
		s.buffered.from.Store(w.from)
	}
	s.buffered.to.Store(w.to)
	b.windows, r.mapped = append(b.windows, w), w.to
	return nil
}

// addIdleChunk allocates a chunk, or closes the oldest window.
func (b *writeBuffer) addIdleChunk() error {
	if len(b.windows) == 0 {
		return b.allocate()
	}
	w := b.windows[0]
	if missed := &w.run.segment.buffered.missed; missed.Load() > b.chunk/2 { // more than a look at single messages
		b.wanted, b.lagging = min(max(b.wanted, b.allocated+2*missed.Swap(0)), b.limit), true // a reader that stays behind asks again
	}
	unflushed := w.run == b.run && w.run.flushed.Load() < w.to
	kept := b.keepsScattered && w.run.segment.isScattered()
	if kept && b.allocated < int64(len(b.chunks)) || unflushed && b.allocated < b.limit || b.allocated < b.wanted {
		if b.allocate() == nil { // otherwise the buffer makes do with what it has
			return nil
		}
	}
	if unflushed {
		return errBufferFull
	}
	return b.closeWindow()
}

// allocate gives memory to one more chunk. A huge page saves most page faults of readers and most descriptors of a write.
func (b *writeBuffer) allocate() error {
	chunk := b.allocated
	if b.chunk == hugePage && platform.Extend(b.memory, chunk, directPage) == nil {
		platform.MakeHugePage(b.chunks[chunk : chunk+b.chunk])
	}
	if err := platform.Extend(b.memory, chunk, b.chunk); err != nil {
		return fmt.Errorf("write buffer: %w", err)
	}
	b.idle, b.allocated = append(b.idle, chunk), chunk+b.chunk
	return nil
}

// closeWindow maps the file back over the oldest window, whose bytes must be flushed.
func (b *writeBuffer) closeWindow() error {
	w := b.windows[0]
	r, s, chunk := w.run, w.run.segment, w.run.chunkAt[w.from/b.chunk]
	last := r != b.run && (len(b.windows) == 1 || b.windows[1].run != r)
	if last {
		s.buffered.to.Store(0)
		w.from, w.to = 0, s.size // the whole file, so that the kernel keeps one mapping of it and not three
	} else {
		s.buffered.from.Store(w.to)
	}
	if err := s.mapOver(w.from, w.to, r.file, w.from); err != nil {
		return err
	}
	b.windows, b.idle = slices.Delete(b.windows, 0, 1), append(b.idle, chunk)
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
func (s *segmentFile) mapOver(from, to int64, file *os.File, offset int64) error {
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
	return s.mapOver(from, r.mapped, r.file, from)
}

// closeWindows closes the n oldest windows, whose bytes must be flushed.
func (b *writeBuffer) closeWindows(n int) error {
	for range n {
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
		// chunk has older batches behind the end.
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
