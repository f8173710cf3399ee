package mqtt

import (
	"testing"
	"unsafe"
)

// Each idle device keeps one conn. The allocator adds 8 bytes, and its next size class is 768.
func TestIdleConnectionStaysInItsSizeClass(t *testing.T) {
	if size := unsafe.Sizeof(conn{}); size > 696 {
		t.Errorf("a conn takes %d bytes, want at most 696", size)
	}
}
