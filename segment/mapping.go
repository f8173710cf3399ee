package segment

import (
	"container/list"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mapping is a segment file seen through memory, read only. Its maker owns one lease; readers take
// and release their own. The memory goes away with the last lease, never by force. What the file's
// owner writes with pwrite is seen through the mapping at once.
//
// A Mapping in a [MappingCache] is mapped again on demand, at the same addresses.
type Mapping struct {
	data   []byte
	leases atomic.Int64  // 0 = unmapped; it rises from 0 only under mu
	cached *list.Element // guarded by the cache's lock

	mu     sync.Mutex // guards the rest; held while the file is mapped or unmapped
	owners int        // they share one lease, unless the cache has taken it
	mapped bool
	file   fileID // changes only while there is no lease
	freed  bool   // the addresses may belong to another file
	cache  *MappingCache
	open   func() (*os.File, error)
}

// Map maps the first size bytes of file, which may be closed afterwards.
func Map(file *os.File, size int64) (*Mapping, error) {
	data, err := takeAddresses(int(size))
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", file.Name(), err)
	}
	if err := mapAt(data, file); err != nil {
		freeAddresses(data)
		return nil, fmt.Errorf("map %s: %w", file.Name(), err)
	}
	m := &Mapping{data: data, owners: 1, mapped: true, file: idOf(file.Stat())}
	m.leases.Store(1)
	return m, nil
}

// Bytes is the mapped memory; it holds while the caller has a lease.
func (m *Mapping) Bytes() []byte { return m.data }

// Maps reports whether info describes the mapped file. Another may have taken its name. The caller has a lease.
func (m *Mapping) Maps(info os.FileInfo) bool { return m.file != fileID{} && m.file == idOf(info, nil) }

// fileID identifies a file while it is mapped or open. The zero value means unknown.
type fileID struct{ device, inode uint64 }

func idOf(info os.FileInfo, err error) fileID {
	if err != nil {
		return fileID{}
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return fileID{}
	}
	return fileID{uint64(stat.Dev), stat.Ino} // Dev is narrower on macOS
}

// Acquire takes a lease; false when the file is not mapped.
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

// Lease is Acquire, but maps the file again if its cache has let it go. The error is [os.ErrClosed] if the mapping is gone for good.
func (m *Mapping) Lease() error {
	if m.Acquire() {
		return nil
	}
	grown, err := m.mapAgain()
	if grown != nil {
		grown.trim()
	}
	return err
}

// mapAgain takes a lease, and returns the cache if that got one too.
func (m *Mapping) mapAgain() (*MappingCache, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.Acquire():
		return nil, nil
	case m.cache == nil || m.owners == 0:
		return nil, os.ErrClosed
	case !m.mapped:
		file, err := m.open()
		if err != nil {
			return nil, err
		}
		defer file.Close()
		if err := mapAt(m.data, file); err != nil {
			return nil, fmt.Errorf("map %s: %w", file.Name(), err)
		}
		m.mapped, m.file = true, idOf(file.Stat())
	}
	m.leases.Store(2)
	m.cache.push(m)
	return m.cache, nil
}

// Share adds an owner. Only an owner may call it, and each must then end with Close.
func (m *Mapping) Share() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.owners++
}

// Close ends an ownership. After the last one the file is never mapped again, but readers keep their leases. Close reports whether
// no goroutine can read the memory any more, so that the file's bytes may be reused.
func (m *Mapping) Close() (unused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.owners--
	if m.owners < 0 {
		panic("segment: mapping closed by more than its owners")
	}
	if m.owners == 0 && (m.cache == nil || m.cache.remove(m)) {
		m.leases.Add(-1)
	}
	m.unmapLocked()
	return m.freed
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

// ReleasePages gives pages that were read back to the kernel, so that they no longer count as the process's memory. They stay in the
// kernel's cache while it has room, and are mapped again when they are read. The caller has a lease; others may read meanwhile.
func (m *Mapping) ReleasePages() error { return unix.Madvise(m.data, unix.MADV_DONTNEED) }

// Populate waits for the pages of a part, and maps them. from is a multiple of the page size. The caller must hold a lease.
func (m *Mapping) Populate(from, to int64) { populate(m.part(from, to)) }

// Cached reports whether the kernel has all pages of a part, or does not tell. from is a multiple of the page size. The caller has a lease.
func (m *Mapping) Cached(from, to int64) bool { return resident(m.part(from, to)) }

func (m *Mapping) part(from, to int64) []byte {
	size := int64(len(m.data))
	return m.data[min(from, size):min(to, size)]
}

// ReadAhead turns the kernel's read-ahead for this mapping on or off. It is on by default, and affects all readers.
func (m *Mapping) ReadAhead(on bool) error {
	advice := unix.MADV_RANDOM
	if on {
		advice = unix.MADV_NORMAL
	}
	return unix.Madvise(m.data, advice)
}

func (m *Mapping) unmap() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unmapLocked()
}

// unmapLocked unmaps the file unless it is leased, and frees its addresses unless it may be mapped again.
func (m *Mapping) unmapLocked() {
	if m.leases.Load() > 0 || m.freed {
		return
	}
	if m.mapped {
		reserve(m.data)
		m.mapped = false
	}
	if m.cache == nil || m.owners == 0 {
		freeAddresses(m.data)
		m.owners, m.freed = 0, true
	}
}
