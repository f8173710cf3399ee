// Package platform holds the system calls that differ between Linux and macOS. It has no state and runs no goroutines.
//
// Most are optimisations that only Linux has. Each has a fallback that needs only POSIX, and often does nothing:
//
//	err := platform.Reserve(file, 0, size)
//	if errors.Is(err, errors.ErrUnsupported) {
//		// write zeros instead
//	}
//
// The fallbacks are in the files named *_portable.go. The build tag "portable" selects them on Linux too, so that tests can run them there.
//
// POSIX has nothing for the few calls in system_linux.go and system_darwin.go. The tag does not choose between those two files, so the second
// is only compiled. Keep it small.
//
// Two packages have such files of their own: wal/internal/aio, and internal/sys/owner, whose dependency would bring cgo to every importer.
package platform
