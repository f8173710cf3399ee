package offsite

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/segment"
)

// The folders of a group.
const (
	chunkFolder = "log/"
	gapFolder   = "gaps/"
	partFolder  = "files/"
	baseFolder  = "bases/"
	markFolder  = "alive/"
)

// Group is the backup of one raft group in one line. A single node has group 0. It is safe for concurrent use.
type Group struct {
	catalog *Catalog
	prefix  string
}

// Group returns a group's backup, which need not exist yet.
func (c *Catalog) Group(line string, number int) *Group {
	return &Group{c, fmt.Sprintf("%s/%d/", line, number)}
}

// Groups returns the numbers of a line's groups that have objects, in order.
func (c *Catalog) Groups(ctx context.Context, line string) ([]int, error) {
	folders, err := c.bucket.Folders(ctx, line+"/")
	var numbers []int
	for _, folder := range folders {
		if n, err := strconv.ParseUint(path.Base(folder), 10, 16); err == nil {
			numbers = append(numbers, int(n))
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

func (g *Group) name(folder string, lsn segment.LSN) string {
	return g.prefix + folder + formatLSN(lsn)
}

// list returns the record numbers that name a folder's objects, in order. It ignores other names.
func (g *Group) list(ctx context.Context, folder string) ([]segment.LSN, error) {
	var numbers []segment.LSN
	for object, err := range g.catalog.bucket.List(ctx, g.prefix+folder, "") {
		if err != nil {
			return nil, err
		}
		if lsn, ok := parseLSN(strings.TrimPrefix(object.Name, g.prefix+folder)); ok {
			numbers = append(numbers, lsn)
		}
	}
	return numbers, nil
}

func formatLSN(lsn segment.LSN) string { return fmt.Sprintf("%020d", uint64(lsn)) }

func parseLSN(text string) (segment.LSN, bool) {
	n, err := strconv.ParseUint(text, 10, 63)
	return segment.LSN(n), err == nil && len(text) == 20
}

// countUpTo returns how many of the sorted numbers are at most lsn.
func countUpTo(numbers []segment.LSN, lsn segment.LSN) int {
	n, _ := slices.BinarySearch(numbers, lsn+1)
	return n
}
