package lab

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Notes returns the first lines of a suite's report: the time and the machine.
func Notes() []string {
	return []string{time.Now().UTC().Format("2 January 2006, 15:04 UTC"), Machine() + ", generator built with " + runtime.Version()}
}

// Machine describes this machine's CPUs, memory and kernel.
func Machine() string {
	var system unix.Utsname
	kernel := ""
	if unix.Uname(&system) == nil {
		kernel = ", " + unix.ByteSliceToString(system.Sysname[:]) + " " + unix.ByteSliceToString(system.Release[:])
	}
	memory := ""
	if total, err := platform.TotalMemory(); err == nil {
		memory = fmt.Sprintf(", %d GiB of memory", total>>30)
	}
	return fmt.Sprintf("%d CPUs (%s)%s%s", runtime.NumCPU(), processor(), memory, kernel)
}

// processor returns the CPU's model name.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return runtime.GOARCH
}
