package proc

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// MemoryGroup is the folder of a control group that limits memory.
type MemoryGroup string

// NewMemoryGroup creates a control group below the one of this process.
func NewMemoryGroup(memory int64) (MemoryGroup, error) {
	own, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return "", err
	}
	parent, limitFile := "", ""
	for line := range strings.Lines(string(own)) {
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(fields) < 3:
		case fields[1] == "memory": // version 1
			parent, limitFile = filepath.Join("/sys/fs/cgroup/memory", fields[2]), "memory.limit_in_bytes"
		case fields[1] == "" && parent == "":
			parent, limitFile = filepath.Join("/sys/fs/cgroup", fields[2]), "memory.max"
		}
	}
	if parent == "" {
		return "", errors.New("this process has no memory controller")
	}
	group, err := os.MkdirTemp(parent, "millrace-test-")
	if err != nil {
		return "", err
	}
	limit, err := os.OpenFile(filepath.Join(group, limitFile), os.O_WRONLY, 0)
	if err == nil {
		_, err = limit.WriteString(strconv.FormatInt(memory, 10))
		err = errors.Join(err, limit.Close())
	}
	if err != nil {
		return "", errors.Join(err, os.Remove(group))
	}
	return MemoryGroup(group), nil
}

// Wrapper returns a command that enters the group and executes its arguments. A broker reads its limit at the start, so it must be inside by then.
func (g MemoryGroup) Wrapper() []string {
	return []string{"/bin/sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, string(g)}
}

// Remove deletes the group. It waits a moment for the children of a killed process to exit.
func (g MemoryGroup) Remove() {
	for tries := 0; tries < 100 && errors.Is(os.Remove(string(g)), syscall.EBUSY); tries++ {
		time.Sleep(10 * time.Millisecond) // pause: the processes are not our children
	}
}
