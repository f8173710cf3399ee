package segment

import (
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/platform"
)

// Mapping is a segment file seen through memory, read only. Its maker owns one lease; readers take
// and release their own. The memory goes away with the last lease, never by force. What the file's
// owner writes with pwrite is seen through the mapping at once.
type Mapping struct {
	data   []byte
	leases atomic.Int64 // 0 = unmapped, for ever
}

// Map maps the first size bytes of file, which may be closed afterwards.
func Map(file *os.File, size int64) (*Mapping, error) {
	data, err := unix.Mmap(int(file.Fd()), 0, int(size), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", file.Name(), err)
	}
	m := &Mapping{data: data}
	m.leases.Store(1)
	return m, nil
}

// Bytes is the mapped memory; it holds while the caller has a lease.
func (m *Mapping) Bytes() []byte { return m.data }

// Acquire takes a lease; false when the mapping is gone.
func (m *Mapping) Acquire() bool {
	for {
		n := m.leases.Load()
		if n == 0 {
			return false
		}
		if m.leases.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release gives a lease back; the last one unmaps.
func (m *Mapping) Release() {
	switch n := m.leases.Add(-1); {
	case n == 0:
		m.unmap()
	case n < 0:
		panic("segment: mapping released more often than acquired")
	}
}

// ReleaseLast gives the caller's lease back only when it is the last, and unmaps then; true means that no goroutine can read
// the memory any more, so the file's bytes may be reused.
func (m *Mapping) ReleaseLast() bool {
	if !m.leases.CompareAndSwap(1, 0) {
		return false
	}
	m.unmap()
	return true
}

// ReleasePages gives pages that were read back to the kernel, so that they no longer count as the process's memory. They stay in the
// kernel's cache while it has room, and are mapped again when they are read. The caller has a lease; others may read meanwhile.
func (m *Mapping) ReleasePages() error { return unix.Madvise(m.data, unix.MADV_DONTNEED) }

// BringIn reads a part from the disk unless the kernel has all of it, and reports whether it had to. from is a multiple of the page size.
// What fails here shows when the bytes are read, and before Linux 5.14 it reads nothing. The caller has a lease.
func (m *Mapping) BringIn(from, to int64) (missed bool) {
	if m.Cached(from, to) {
		return false
	}
	platform.Populate(m.part(from, to))
	return true
}

// Cached reports whether the kernel has all pages of a part, or does not tell. from is a multiple of the page size. The caller has a lease.
func (m *Mapping) Cached(from, to int64) bool { return platform.Resident(m.part(from, to)) }

func (m *Mapping) part(from, to int64) []byte {
	size := int64(len(m.data))
	return m.data[min(from, size):min(to, size)]
}

// Cool releases pages.
//
// Deprecated: use [Mapping.ReleasePages].
func (m *Mapping) Cool() error { return m.ReleasePages() }

// ReadAhead turns the kernel's read-ahead for this mapping on or off. It is on by default, and affects all readers.
func (m *Mapping) ReadAhead(on bool) error {
	advice := unix.MADV_RANDOM
	if on {
		advice = unix.MADV_NORMAL
	}
	return unix.Madvise(m.data, advice)
}

func (m *Mapping) unmap() {
	if err := munmap(m.data); err != nil {
		panic(fmt.Sprintf("segment: munmap of our own mapping: %v", err))
	}
}
