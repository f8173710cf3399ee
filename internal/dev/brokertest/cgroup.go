package brokertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// StartConfined is like Start, but runs the broker in a new control group with the given bytes of memory. If the user may not create a
// control group, the broker instead gets the --memory-limit that it would derive from one, and the test's log says so.
func StartConfined(t testing.TB, memory int64, dir string, flags ...string) *Broker {
	t.Helper()
	binary := Binary(t)
	group, err := newMemoryGroup(memory)
	if err != nil {
		t.Logf("running without a control group: %v", err)
		return Start(t, dir, append([]string{"--memory-limit", fmt.Sprint(memory*6/10>>10, "KiB")}, flags...)...)
	}
	t.Cleanup(func() { _ = os.Remove(group) }) // runs after the broker has stopped
	// The broker reads its control group at the start, so it must be inside before it runs.
	enter := []string{"/bin/sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}
	return StartWrapped(t, enter, binary, dir, flags...)
}

// newMemoryGroup creates a control group below the one of this process, and returns its folder.
func newMemoryGroup(memory int64) (string, error) {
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
	return group, nil
}
