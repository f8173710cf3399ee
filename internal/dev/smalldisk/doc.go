// Package smalldisk gives tests real ext4, XFS and btrfs file systems of a few hundred megabytes, mounted from files. A
// test can fill one to the last block and empty it again, or cut its power. Programs that are not tests use a Volume,
// which returns errors and can also hang.
//
// It needs root and the file system's mkfs. If either is missing or the mount fails, the test is skipped with the reason.
//
// The package starts no goroutines. Each disk has a shell process that unmounts it when the test ends, panics or is
// killed.
//
//	func TestFullDisk…(t *testing.T) {
//		smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
//			log := open(t, filepath.Join(disk.Folder, "log"))
//			disk.Fill(1 << 20) // leave 1 MiB
//			…                  // check behaviour on a full disk
//			disk.Empty()
//			…                  // check that work resumes
//		})
//	}
package smalldisk
