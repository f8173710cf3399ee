//go:build !portable

package segment

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// resident reports whether the kernel has all pages of a mapped range, or does not tell. The range begins at a page.
func resident(mapped []byte) bool {
	var flags [64]byte
	page := os.Getpagesize()
	for part := range slices.Chunk(mapped, len(flags)*page) {
		// The call reads nothing, so it need not notify Go's scheduler.
		_, _, errno := unix.RawSyscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&part[0])), uintptr(len(part)), uintptr(unsafe.Pointer(&flags)))
		if errno == 0 && slices.Contains(flags[:(len(part)+page-1)/page], 0) {
			return false
		}
	}
	return true
}

// populate reads and maps the pages of a range, from Linux 5.14 on. A failure shows when the bytes are used.
func populate(mapped []byte) { _ = unix.Madvise(mapped, unix.MADV_POPULATE_READ) }
