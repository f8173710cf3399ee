package smalldisk

import (
	"bytes"

	"golang.org/x/sys/unix"
)

// LoseWrite syncs the disk, and then zeroes the first occurrence of data on the device. The page cache keeps the data, as it does after a
// failed write-back.
func (d *Disk) LoseWrite(data []byte) {
	d.t.Helper()
	d.check(d.volume.sync())
	device, err := unix.Mmap(int(d.volume.image.Fd()), 0, int(d.size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	d.check(err)
	defer func() { d.check(unix.Munmap(device)) }()
	at := bytes.Index(device, data)
	if at < 0 {
		d.t.Fatal("the data is not on the disk")
	}
	clear(device[at : at+len(data)])
}
