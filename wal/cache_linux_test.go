//go:build !portable

package wal

import (
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// residency has a byte for each page of a file, whose lowest bit says that the kernel has it in memory.
func residency(t testing.TB, s *segmentFile) []byte {
	t.Helper()
	data := s.mapping.Bytes()
	pages := make([]byte, (len(data)+os.Getpagesize()-1)/os.Getpagesize())
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&data[0])), uintptr(len(data)),
		uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatalf("mincore: %v", errno)
	}
	return pages
}

// isDirect reports whether a file was opened for direct I/O.
func isDirect(file *os.File) bool {
	flags, _ := unix.FcntlInt(file.Fd(), unix.F_GETFL, 0)
	return flags&unix.O_DIRECT != 0
}
