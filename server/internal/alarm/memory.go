package alarm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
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
	for line := range ownGroups() {
		limit = min(limit, groupLimit(groupRoot, line))
	}
	return limit
}

const groupRoot = "/sys/fs/cgroup"

// ownGroups yields the lines of /proc/self/cgroup.
func ownGroups() iter.Seq[string] {
	text, _ := os.ReadFile(platform.ProcPath("self/cgroup")) // without the file there are no groups
	return strings.SplitSeq(string(text), "\n")
}

// groupLimit is the memory that the groups of one line of /proc/self/cgroup allow, which is the least that
// the group or any around it does.
func groupLimit(root, line string) uint64 {
	least := uint64(math.MaxUint64)
	for _, limit := range memoryGroups(root, line) {
		least = min(least, limit)
	}
	return least
}

// memoryGroups yields the folder and the limit of a line's memory group, and of each group around it.
func memoryGroups(root, line string) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		_, rest, _ := strings.Cut(line, ":")
		controllers, group, ok := strings.Cut(rest, ":")
		root, name := root, "memory.max" // version 2 has one hierarchy and names no controllers
		switch {
		case !ok:
			return
		case controllers == "memory":
			root, name = filepath.Join(root, "memory"), "memory.limit_in_bytes"
		case controllers != "":
			return
		}
		for group = filepath.Clean("/" + group); ; group = filepath.Dir(group) {
			dir := filepath.Join(root, group)
			// A container cannot see the groups around it, but version 1 reports the limit that it inherits from them.
			own, inherited := number(filepath.Join(dir, name), ""), number(filepath.Join(dir, "memory.stat"), "hierarchical_memory_limit ")
			if !yield(dir, min(cmp.Or(own, math.MaxUint64), cmp.Or(inherited, math.MaxUint64))) || group == "/" {
				return
			}
		}
	}
}

// number returns the number that follows a prefix on a line of a file. It returns 0 if there is none, as for the limit "max".
func number(path, prefix string) uint64 {
	text, _ := os.ReadFile(path) // most groups lack most files
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			n, _ := strconv.ParseUint(strings.TrimSpace(rest), 10, 64)
			return n
		}
	}
	return 0
}
