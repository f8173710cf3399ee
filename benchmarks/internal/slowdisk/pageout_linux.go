package slowdisk

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// pageOut reclaims the pages that a process has mapped from files below a folder. POSIX_FADV_DONTNEED leaves such pages in the cache.
func pageOut(pid int, folder string) error {
	mappings, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	for line := range strings.Lines(string(mappings)) {
		if !strings.Contains(line, " "+folder+"/") {
			continue
		}
		var start, end uintptr
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err != nil {
			return err
		}
		vector := [2]uintptr{start, end - start}
		_, _, errno := unix.Syscall6(unix.SYS_PROCESS_MADVISE, uintptr(process), uintptr(unsafe.Pointer(&vector)), 1, unix.MADV_PAGEOUT, 0, 0)
		if errno != 0 && errno != unix.ENOMEM { // ENOMEM: the file has been unmapped meanwhile
			return errno
		}
	}
	return nil
}
