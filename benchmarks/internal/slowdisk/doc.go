// Package slowdisk mounts an ext4 file system whose device behaves like a common cloud volume. Each operation takes 1 ms. Reads and writes
// share 3,000 operations and 125 MB a second, and an operation carries at most 256 KiB. It needs root on Linux.
//
// The device is a loop device on a FUSE file, whose contents are in memory. Control groups cannot do this: they add no latency, and limit
// reads and writes separately.
//
// A child process serves the file, so the load that a program generates does not delay the disk, and a killed program leaves no mount.
// The child is the running executable, so main must call [ServeIfChild] first. Only the child runs goroutines: one for each operation.
//
//	slowdisk.ServeIfChild()
//	disk, err := slowdisk.Mount(dir)
//	defer disk.Close()
//	counts, err := disk.Counts()
package slowdisk
