//go:build !linux

package bucket

import "os"

// renameExclusive gives a file a name that must not be taken. The old name remains.
func renameExclusive(from, to string) error { return os.Link(from, to) }
