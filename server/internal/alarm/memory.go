package alarm

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// Limit is how much memory the process may hold: a number of bytes, or a share of what there is. The zero
// Limit is none.
type Limit struct {
	Bytes uint64
	Share float64 // of the memory that the process may use, up to 1
}

// Validate reports what is wrong with the limit.
func (l Limit) Validate() error {
	if l.Bytes > 0 && l.Share != 0 {
		return errors.New("memory limit is set both in bytes and as a fraction")
	}
	if !(l.Share >= 0 && l.Share <= 1) {
		return fmt.Errorf("memory limit %v is not a fraction between 0 and 1", l.Share)
	}
	return nil
}

// InBytes returns the limit in bytes, or 0 if there is none.
func (l Limit) InBytes() uint64 {
	if l.Share == 0 {
		return l.Bytes
	}
	return uint64(l.Share * float64(Usable()))
}

// Held is what the runtime has taken from the system and not given back.
func Held() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}

// collect frees garbage and gives free memory back to the system, so that Held tells what is in use.
func collect() { debug.FreeOSMemory() }

// Usable is the memory that the process may use: the machine's, or what its control groups allow.
func Usable() uint64 {
	limit, err := platform.TotalMemory()
	if err != nil {
		limit = math.MaxUint64
	}
	file, err := os.Open(platform.ProcPath("self/cgroup"))
	if err != nil {
		return limit
	}
	defer file.Close()
	for lines := bufio.NewScanner(file); lines.Scan(); {
		limit = min(limit, groupLimit("/sys/fs/cgroup", lines.Text()))
	}
	return limit
}

// groupLimit is the memory that the groups of one line of /proc/self/cgroup allow, which is the least that
// the group or any around it does.
func groupLimit(root, line string) uint64 {
	limit := uint64(math.MaxUint64)
	_, rest, _ := strings.Cut(line, ":")
	controllers, group, ok := strings.Cut(rest, ":")
	name := "memory.max" // version 2 has one hierarchy and names no controllers
	switch {
	case !ok:
		return limit
	case controllers == "memory":
		root, name = filepath.Join(root, "memory"), "memory.limit_in_bytes"
	case controllers != "":
		return limit
	}
	for group = filepath.Clean("/" + group); ; group = filepath.Dir(group) {
		text, err := os.ReadFile(filepath.Join(root, group, name))
		if err == nil {
			if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil { // or "max"
				limit = min(limit, n)
			}
		}
		if group == "/" {
			return limit
		}
	}
}
