package tools

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

// folderGroups describes the raft groups of a data folder.
type folderGroups struct {
	present []int          // have a log in the folder; ascending
	missing []int          // have virtual hosts, but no log in the folder
	ofHost  map[string]int // according to group 0
}

// readGroups finds the groups of a folder. Only a cluster node's folder, or one with the subfolder groups, can be part of several.
func readGroups(ctx context.Context, data string) (g folderGroups, err error) {
	if !exists(groupsOf(data)) && !exists(filepath.Join(data, "member")) {
		return folderGroups{present: []int{0}}, nil
	}
	if g.present, err = groupdir.List(data); err != nil {
		return g, err
	}
	g.present = slices.DeleteFunc(g.present, func(n int) bool { return n > 0 && !hasSegments(groupdir.Path(data, n)) })
	if t := lastTopology(ctx, data); t != nil { // otherwise the command reports what is wrong with group 0
		g.ofHost = t.HostGroups()
	}
	for _, n := range g.ofHost {
		if !slices.Contains(g.present, n) && !slices.Contains(g.missing, n) {
			g.missing = append(g.missing, n)
		}
	}
	slices.Sort(g.missing)
	return g, ctx.Err()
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
func lastTopology(ctx context.Context, data string) *history.Topology {
	p, err := openPast(ctx, data)
	if err != nil {
		return nil
	}
	defer p.close()
	p.begin(p.reader.Last())
	for p.next() {
	}
	return p.topology
}

// groupNames returns "group 1" or "groups 1, 3".
func groupNames(groups []int) string {
	if len(groups) == 1 {
		return fmt.Sprint("group ", groups[0])
	}
	return "groups " + strings.ReplaceAll(strings.Trim(fmt.Sprint(groups), "[]"), " ", ", ")
}

// errNoSuchMessage marks a failure that counts only if all groups have it.
var errNoSuchMessage = errors.New("not found in the log")

// acrossGroups gives a command --group, and runs it for each group that its flags select, with --data set to that group's folder.
func acrossGroups(c *cobra.Command) *cobra.Command {
	chosen := c.Flags().Int("group", 0, "use only the raft group with this `number` (default: that of --vhost, or all in the folder)")
	run, flag := c.RunE, c.Flag("data").Value
	c.RunE = func(c *cobra.Command, args []string) error {
		if given(c, "archive") || given(c, "from-url") || given(c, "from-queue") {
			return run(c, args)
		}
		data := flag.String()
		in := func(group int) error {
			_ = flag.Set(groupdir.Path(data, group))        // it takes any text
			_ = c.Flags().Set("group", strconv.Itoa(group)) // for groupOption
			return run(c, args)
		}
		if given(c, "group") {
			if *chosen != 0 && !exists(logOf(groupdir.Path(data, *chosen))) {
				return fmt.Errorf("group %d is not in %s; see 'millrace cluster status'", *chosen, data)
			}
			return in(*chosen)
		}
		g, err := readGroups(c.Context(), data)
		if err != nil {
			return err
		}
		if !g.several() {
			return run(c, args)
		}
		groups, err := g.selected(c, data, args)
		if err != nil {
			return err
		}
		if why := whyOneGroup(c, args); why != "" {
			// A record number must not be taken for one of the only group that happens to be here.
			if len(groups) > 1 || len(g.missing) > 0 && c.Name() == "explain" {
				return command.Usagef("%s; choose one with --group (this folder has %s)", why, groupNames(groups))
			}
			return in(groups[0])
		}
		return eachGroup(c, groups, in)
	}
	return c
}

// groupOption returns what a suggested command needs to read the same group as c: " --group N", or "" if there is only one.
func groupOption(c *cobra.Command) string {
	if !given(c, "group") {
		return ""
	}
	return " --group " + c.Flag("group").Value.String()
}

func given(c *cobra.Command, flag string) bool { return c.Flags().Changed(flag) }

// flagValues returns the values of a flag that was given.
func flagValues(c *cobra.Command, name string) []string {
	if !given(c, name) {
		return nil
	}
	if list, ok := c.Flag(name).Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{c.Flag(name).Value.String()}
}

// whyOneGroup says why a command cannot run for several groups, or returns "".
func whyOneGroup(c *cobra.Command, args []string) string {
	places := slices.Concat(flagValues(c, "from"), flagValues(c, "to"), flagValues(c, "at"))
	isNumber := func(s string) bool { _, err := strconv.ParseUint(s, 10, 64); return err == nil }
	switch name := c.Name(); {
	case name == "explain" && len(args) > 0, slices.ContainsFunc(places, isNumber):
		return "each group has its own record numbers"
	case name == "export", name == "replay", name == "queue":
		return name + " reads one group at a time"
	case name == "tail" && given(c, "follow"):
		return "--follow reads one group at a time"
	}
	return ""
}

// selected returns the groups that have the names which a command asks for. There is at least one.
func (g *folderGroups) selected(c *cobra.Command, data string, args []string) (groups []int, _ error) {
	names := selection.Selection{VHosts: flagValues(c, "vhost"), Queues: flagValues(c, "queue"), Exchange: flagValues(c, "exchange")}
	if c.Name() == "queue" {
		names.Queues = args
	}
	for _, host := range names.VHosts {
		if n, ok := g.ofHost[host]; ok && !slices.Contains(groups, n) {
			if slices.Contains(g.missing, n) {
				return nil, fmt.Errorf("virtual host %s is in group %d, which is not in %s; see 'millrace cluster status'", shownName(host), n, data)
			}
			groups = append(groups, n)
		}
	}
	switch {
	case len(groups) > 1:
		return nil, command.Usagef("these virtual hosts are in %s; run the command for one group at a time", groupNames(groups))
	case len(groups) == 1:
		return groups, nil
	}
	g.tellMissing(c)
	if len(names.VHosts)+len(names.Queues)+len(names.Exchange) == 0 {
		return g.present, nil
	}
	var unknown error
	for _, n := range g.present {
		p, err := openPast(c.Context(), groupdir.Path(data, n))
		if err != nil {
			return nil, err
		}
		if err := p.checkNames(c, &names); err == nil {
			groups = append(groups, n)
		} else if unknown == nil {
			unknown = err
		}
		p.close()
	}
	if len(groups) == 0 {
		return nil, fmt.Errorf("no group in this folder has all these names; in group 0, %w", unknown)
	}
	return groups, c.Context().Err()
}

// eachGroup runs a command for one group after the other, and labels the output. A failure in one group does not hide the others.
func eachGroup(c *cobra.Command, groups []int, run func(group int) error) (failure error) {
	out, format := c.OutOrStdout(), flagValues(c, "output")
	defer c.SetOut(out)
	asJSON := slices.Contains(flagValues(c, "json"), "true") || slices.Contains(format, "json")
	absent := 0
	for _, n := range groups {
		if asJSON {
			c.SetOut(&groupLines{out: out, start: fmt.Appendf(nil, `{"group":%d,`, n)})
		} else if !slices.Contains(format, "raw") {
			if err := showf(out, "== group %d ==\n", n); err != nil {
				return unlessClosed(err)
			}
		}
		switch err := run(n); {
		case err == nil:
		case c.Context().Err() != nil, command.IsUsage(err):
			return err
		case errors.Is(err, errNoSuchMessage):
			if absent++; absent == len(groups) {
				return err
			}
		default:
			if failure = command.ErrFaults; err != command.ErrFaults {
				tell(c, "group %d: %s", n, command.Line(err))
			}
		}
	}
	return failure
}

// groupLines adds the field "group" to JSON objects, of which each has a line.
type groupLines struct {
	out    io.Writer
	start  []byte // replaces the opening brace
	inLine bool
	buffer []byte
}

// Write implements io.Writer.
func (g *groupLines) Write(p []byte) (int, error) {
	g.buffer = g.buffer[:0]
	for line := range bytes.Lines(p) {
		ends := line[len(line)-1] == '\n'
		if !g.inLine && line[0] == '{' {
			g.buffer, line = append(g.buffer, g.start...), line[1:]
		}
		g.buffer, g.inLine = append(g.buffer, line...), !ends
	}
	if _, err := g.out.Write(g.buffer); err != nil {
		return 0, err
	}
	return len(p), nil
}
