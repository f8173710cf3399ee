//go:build !portable

package wal

import (
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// cachedPages is how many pages of a segment the kernel has in memory.
func cachedPages(t testing.TB, s *segmentFile) (n int) {
	t.Helper()
	data := s.mapping.Bytes()
	pages := make([]byte, (len(data)+os.Getpagesize()-1)/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatalf("mincore: %v", errno)
	}
	for _, page := range pages {
		n += int(page & 1)
	}
	return n
}

// isDirect reports whether a file was opened for direct I/O.
func isDirect(file *os.File) bool {
	flags, _ := unix.FcntlInt(file.Fd(), unix.F_GETFL, 0)
	return flags&unix.O_DIRECT != 0
}
