//go:build !linux || portable

package platform

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// MapPopulate is no flag: pages are allocated on first use.
const MapPopulate = 0

// PreferHugePages does nothing.
func PreferHugePages([]byte, bool) {}

// MakeHugePage does nothing.
func MakeHugePage([]byte) {}

// FlushMapping makes the next sync of a file cover the writes to its mapping.
func FlushMapping(mapped []byte) error { return unix.Msync(mapped, unix.MS_SYNC) }

// MemoryFile is unsupported.
func MemoryFile(string) (*os.File, error) { return nil, errors.ErrUnsupported }
