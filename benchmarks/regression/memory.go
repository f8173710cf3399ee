package main

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// recordOverhead is a generous estimate of the bytes that the log stores with each body.
const recordOverhead = 128

// logBytes estimates how much a run of the workload writes.
func logBytes(w load.Workload) uint64 {
	return uint64(float64(w.Messages) * (float64(w.Size.Mean()) + recordOverhead))
}

// touchMemory allocates, touches and frees memory, so that a virtual machine's host backs the pages that the kernel hands
// out next. It takes at most three quarters of the free memory.
func touchMemory(bytes uint64) error {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return fmt.Errorf("read free memory: %w", err)
	}
	bytes = min(bytes, uint64(info.Freeram)*uint64(info.Unit)/4*3)
	if bytes == 0 {
		return nil
	}
	// MAP_POPULATE makes the kernel allocate and zero every page of a writable private mapping.
	pages, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_POPULATE)
	if err != nil {
		return fmt.Errorf("touch %d MiB of memory: %w", bytes>>20, err)
	}
	return unix.Munmap(pages)
}
