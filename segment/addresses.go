package segment

import (
	"math/bits"
	"os"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A file keeps its addresses while it is unmapped, so footers and other slices of it are valid again after it is mapped. Meanwhile the
// addresses are reserved: they are inaccessible and take no memory. The kernel counts adjacent reserved ranges as one mapping. If it
// chose the addresses, alignment and deleted files would leave gaps between them. So files get slots in a few large ranges.

const (
	reservedFlags = unix.MAP_PRIVATE | unix.MAP_ANON
	hugePage      = 2 << 20
)

// slots holds the unused slots of the process, by the base 2 logarithm of their size.
var slots struct {
	sync.Mutex // a leaf lock
	free       [bits.UintSize][]unsafe.Pointer
	made       [bits.UintSize]int
}

func slotShift(size int) int { return bits.Len(uint(max(size, os.Getpagesize()) - 1)) }

// takeAddresses returns size reserved bytes.
func takeAddresses(size int) ([]byte, error) {
	if size <= 0 || slotShift(size) >= bits.UintSize-1 {
		return nil, unix.EINVAL
	}
	shift := slotShift(size)
	slots.Lock()
	defer slots.Unlock()
	free := slots.free[shift]
	if len(free) == 0 {
		// Growing by an eighth keeps the number of ranges logarithmic.
		count, alignment := slots.made[shift]/8+1, min(uintptr(1)<<shift, hugePage)
		start, err := unix.MmapPtr(-1, 0, nil, uintptr(count)<<shift+alignment, unix.PROT_NONE, reservedFlags)
		if err != nil {
			return nil, err
		}
		start = unsafe.Add(start, -uintptr(start)&(alignment-1))
		for i := range count {
			free = append(free, unsafe.Add(start, i<<shift))
		}
		slots.made[shift] += count
	}
	slots.free[shift] = free[:len(free)-1]
	return unsafe.Slice((*byte)(free[len(free)-1]), size), nil
}

// freeAddresses lets another file have a result of takeAddresses.
func freeAddresses(data []byte) {
	if strictLeases {
		return
	}
	shift := slotShift(len(data))
	slots.Lock()
	defer slots.Unlock()
	slots.free[shift] = append(slots.free[shift], unsafe.Pointer(unsafe.SliceData(data)))
}

// mapAt maps a file over reserved addresses.
func mapAt(data []byte, file *os.File) error {
	_, err := unix.MmapPtr(int(file.Fd()), 0, unsafe.Pointer(unsafe.SliceData(data)), uintptr(len(data)), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_FIXED)
	if err != nil {
		reserve(data) // the failed call may have removed the reservation
	}
	return err
}

// reserve unmaps a file and keeps its addresses. If the kernel lacks memory for that, the file stays mapped until the next mapAt there.
func reserve(data []byte) {
	_, _ = unix.MmapPtr(-1, 0, unsafe.Pointer(unsafe.SliceData(data)), uintptr(len(data)), unix.PROT_NONE, reservedFlags|unix.MAP_FIXED)
}
