package monitor

import (
	"os"
	"runtime"
	"time"

	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// Process has the figures that a node knows without a broker. Nodes send it to each other, so its JSON names must not change.
type Process struct {
	PID           int           `json:"pid"`
	Uptime        time.Duration `json:"uptime"`
	Processors    int           `json:"processors"`
	Goroutines    int           `json:"goroutines"`
	Files         int           `json:"files"`
	FileLimit     int           `json:"file_limit"`
	Memory        uint64        `json:"memory"`
	MemoryLimit   uint64        `json:"memory_limit"`
	DiskFreeLimit uint64        `json:"disk_free_limit"`
}

// MeasureProcess describes this process, which has the given limits in bytes.
func MeasureProcess(memoryLimit, diskFreeLimit uint64) Process {
	p := Process{
		PID: os.Getpid(), Uptime: ProcessUptime(), Processors: runtime.NumCPU(), Goroutines: runtime.NumGoroutine(),
		Memory: alarm.Held(), MemoryLimit: memoryLimit, DiskFreeLimit: diskFreeLimit,
	}
	p.Files, p.FileLimit = OpenFiles()
	return p
}
