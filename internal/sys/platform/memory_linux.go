//go:build !portable

package platform

import (
	"os"

	"golang.org/x/sys/unix"
)

// MapPopulate is the flag of mmap that allocates all pages at once.
const MapPopulate = unix.MAP_POPULATE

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
