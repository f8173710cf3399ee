package tools

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/history"
)

// folderGroups describes the raft groups of a data folder.
type folderGroups struct {
	present []int          // have a log in the folder; ascending
	missing []int          // have virtual hosts, but no log in the folder
	ofHost  map[string]int // according to group 0
}

// readGroups finds the groups of a folder. Only a cluster node's folder, or one with the subfolder groups, can be part of several.
func readGroups(c *cobra.Command, data string) (g folderGroups, err error) {
	if !exists(groupsOf(data)) && !exists(filepath.Join(data, "member")) {
		return folderGroups{present: []int{0}}, nil
	}
	if g.present, err = groupdir.List(data); err != nil {
		return g, err
	}
	g.present = slices.DeleteFunc(g.present, func(n int) bool { return n > 0 && !hasSegments(groupdir.Path(data, n)) })
	if t := lastTopology(c, data); t != nil { // otherwise the command reports what is wrong with group 0
		g.ofHost = t.HostGroups()
	}
	for _, n := range g.ofHost {
		if !slices.Contains(g.present, n) && !slices.Contains(g.missing, n) {
			g.missing = append(g.missing, n)
		}
	}
	slices.Sort(g.missing)
	return g, c.Context().Err()
}

func (g *folderGroups) several() bool { return len(g.present)+len(g.missing) > 1 }

func (g *folderGroups) tellMissing(c *cobra.Command) {
	if len(g.missing) > 0 {
		tell(c, "not in this data folder, and left out: %s; see 'millrace cluster status'", groupNames(g.missing))
	}
}

// groupsOf is the folder that holds the groups above 0.
func groupsOf(data string) string { return filepath.Dir(groupdir.Path(data, 1)) }

// hasSegments reports whether a folder's log has files. That of a replica has none until its first copy is complete.
func hasSegments(data string) bool {
	names, _ := fs.Glob(os.DirFS(logOf(data)), "[0-9]*") // the pattern is valid
	return len(names) > 0
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// lastTopology returns the topology at the end of a log, or nil if the log cannot be opened.
func lastTopology(c *cobra.Command, data string) *history.Topology {
	p, err := openPast(c, data)
	if err != nil {
		return nil
	}
	defer p.close()
	p.goToEnd()
	return p.topology
}
