//go:build !linux || portable

package segment

// resident assumes that all pages are in memory. Readers then rely on page faults and the kernel's read-ahead.
func resident([]byte) bool { return true }

// populate does nothing.
func populate([]byte) {}
