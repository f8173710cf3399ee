package smalldisk

import (
	"os"

	"golang.org/x/sys/unix"
)

// These calls are not in package platform, because tests of its fallbacks must fill a disk just as completely.

func fallocate(file *os.File, at, n int64) error { return unix.Fallocate(int(file.Fd()), 0, at, n) }

func syncfs(fd int) error { return unix.Syncfs(fd) }
