package logscan

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
)

// Groups describes the raft groups of a data folder.
type Groups struct {
	Present []int            // have a log in the folder; ascending
	Missing []int            // have virtual hosts, but no log in the folder
	OfHost  map[string][]int // by shard, according to group 0
}

// ReadGroups finds the groups of a folder. Only a cluster node's folder, or one with the subfolder groups, can be part of several.
func ReadGroups(c *cobra.Command, data string) (g Groups, err error) {
	if !exists(GroupsDir(data)) && !exists(filepath.Join(data, groupdir.MemberFile)) {
		return Groups{Present: []int{0}}, nil
	}
	if g.Present, err = groupdir.List(data); err != nil {
		return g, err
	}
	g.Present = slices.DeleteFunc(g.Present, func(n int) bool { return n > 0 && !hasSegments(groupdir.Path(data, n)) })
	if t := JobOf(c, nil, data).LastTopology(); t != nil { // otherwise the command reports what is wrong with group 0
		g.OfHost = groupsOfHosts(t.HostGroups(), t.HostShards())
	}
	for _, n := range slices.Concat(slices.Collect(maps.Values(g.OfHost))...) {
		if !slices.Contains(g.Present, n) && !slices.Contains(g.Missing, n) {
			g.Missing = append(g.Missing, n)
		}
	}
	slices.Sort(g.Missing)
	return g, c.Context().Err()
}

func groupsOfHosts(first map[string]int, shards map[string][]int) map[string][]int {
	all := make(map[string][]int)
	for name, group := range first {
		if all[name] = shards[name]; all[name] == nil {
			all[name] = []int{group}
		}
	}
	return all
}

// Several reports whether the cluster has more than one group.
func (g *Groups) Several() bool { return len(g.Present)+len(g.Missing) > 1 }

// WarnMissing warns of the groups that are not in the folder.
func (g *Groups) WarnMissing(c *cobra.Command) {
	if len(g.Missing) > 0 {
		display.Warn(c, "not in this data folder, and left out: %s; see '%s'", display.Groups(g.Missing), clusterStatus(c))
	}
}

// GroupsDir is the folder that holds the groups above 0.
func GroupsDir(data string) string { return filepath.Dir(groupdir.Path(data, 1)) }

// hasSegments reports whether a folder's log has files. That of a replica has none until its first copy is complete.
func hasSegments(data string) bool {
	names, _ := fs.Glob(os.DirFS(LogDir(data)), "[0-9]*") // the pattern is valid
	return len(names) > 0
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// LastTopology returns the topology at the end of the job's log, or nil if the log cannot be opened.
func (j *Job) LastTopology() *history.Topology {
	reader, err := Open(j)
	if err != nil {
		return nil
	}
	defer reader.Close()
	reader.GoToEnd()
	return reader.Topology
}

// clusterStatus suggests the command that shows where the groups are.
func clusterStatus(c *cobra.Command) string {
	return command.Suggest(c, "cluster", "status")
}
