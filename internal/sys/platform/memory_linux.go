//go:build !portable

package platform

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MapPopulate is the flag of mmap that allocates all pages at once.
const MapPopulate = unix.MAP_POPULATE

// Resident reports whether the kernel has all pages of a mapped range, or does not tell. The range begins at a page.
func Resident(mapped []byte) bool {
	var resident [64]byte
	page := os.Getpagesize()
	for part := range slices.Chunk(mapped, len(resident)*page) {
		// The call reads nothing, so it need not notify Go's scheduler: see transfer.
		_, _, errno := unix.RawSyscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&part[0])), uintptr(len(part)), uintptr(unsafe.Pointer(&resident)))
		if errno == 0 && slices.Contains(resident[:(len(part)+page-1)/page], 0) {
			return false
		}
	}
	return true
}

// Populate reads and maps the pages of a range, from Linux 5.14 on. A failure shows when the bytes are used.
func Populate(mapped []byte) { _ = unix.Madvise(mapped, unix.MADV_POPULATE_READ) }

// PreferHugePages asks for huge pages in a range, or withdraws that request. The kernel may have none.
func PreferHugePages(mapped []byte, on bool) {
	advice := unix.MADV_NOHUGEPAGE
	if on {
		advice = unix.MADV_HUGEPAGE
	}
	_ = unix.Madvise(mapped, advice)
}

// MakeHugePage turns a range into a huge page, from Linux 6.1 on. At least one small page of it must be present.
func MakeHugePage(mapped []byte) { _ = unix.Madvise(mapped, unix.MADV_COLLAPSE) }

// FlushMapping makes the next sync of a file cover the writes to its mapping. On Linux it does so anyway.
func FlushMapping([]byte) error { return nil }

// MemoryFile creates a file that exists only in memory.
func MemoryFile(name string) (*os.File, error) {
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
