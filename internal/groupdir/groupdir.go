package groupdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// Max is the largest number of groups in a cluster.
const Max = 64

const parent = "groups"

// Afresh names an empty file in a group's folder. It counts as data, so the node founds the group without queues or messages.
const Afresh = "afresh"

// Path returns the folder of a group.
func Path(data string, group int) string {
	if group == 0 {
		return data
	}
	return filepath.Join(data, parent, strconv.Itoa(group))
}

// List returns 0 and the other groups that have a folder, in ascending order.
func List(data string) ([]int, error) {
	entries, err := os.ReadDir(filepath.Join(data, parent))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	groups := []int{0}
	for _, entry := range entries {
		if n, err := strconv.Atoi(entry.Name()); err == nil && n > 0 && n < Max && strconv.Itoa(n) == entry.Name() {
			groups = append(groups, n)
		}
	}
	slices.Sort(groups)
	return groups, nil
}
