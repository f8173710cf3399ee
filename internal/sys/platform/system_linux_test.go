package platform

import (
	"testing"

	"golang.org/x/sys/unix"
)

// The room is counted in fragments. A FUSE file system may say that it likes to be read in larger blocks.
func TestFreeRoomIsCountedInFragments(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stat unix.Statfs_t
		want uint64
	}{
		{unix.Statfs_t{Bavail: 1000, Bsize: 4096, Frsize: 4096}, 4096_000},
		{unix.Statfs_t{Bavail: 1000, Bsize: 1 << 20, Frsize: 4096}, 4096_000},
		{unix.Statfs_t{Bavail: 1000, Bsize: 512, Frsize: 4096}, 4096_000},
		{unix.Statfs_t{Bavail: 1000, Bsize: 4096}, 4096_000}, // an old kernel knows none
	} {
		if got := Available(&c.stat); got != c.want {
			t.Errorf("%+v: %d bytes, want %d", c.stat, got, c.want)
		}
	}
}
