package segment

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MapMemory returns a mapping of size zero bytes without a file. The caller fills them before it shares the mapping, and must not add
// it to a cache.
func MapMemory(size int) (*Mapping, error) {
	data, err := takeAddresses(size)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes: %w", size, err)
	}
	// ReleasePages would erase a private mapping.
	const flags = unix.MAP_SHARED | unix.MAP_ANON | unix.MAP_FIXED
	m := &Mapping{data: data, owners: 1, mapped: true}
	m.leases.Store(1)
	if _, err := unix.MmapPtr(-1, 0, unsafe.Pointer(unsafe.SliceData(data)), uintptr(size), unix.PROT_READ|unix.PROT_WRITE, flags); err != nil {
		m.Close()
		return nil, fmt.Errorf("map %d bytes: %w", size, err)
	}
	return m, nil
}
