package tools

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/inspect"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
)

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
			if *chosen != 0 && !logscan.HasLog(groupdir.Path(data, *chosen)) {
				return fmt.Errorf("group %d is not in %s; see 'millrace cluster status'", *chosen, data)
			}
			return in(*chosen)
		}
		g, err := logscan.ReadGroups(c, data)
		if err != nil {
			return err
		}
		if !g.Several() {
			return run(c, args)
		}
		groups, err := selectGroups(c, &g, data, args)
		if err != nil {
			return err
		}
		if why := whyOneGroup(c, args); why != "" {
			// A record number must not be taken for one of the only group that happens to be here.
			if len(groups) > 1 || len(g.Missing) > 0 && c.Name() == "explain" {
				return command.Usagef("%s; choose one with --group (this folder has %s)", why, display.Groups(groups))
			}
			return in(groups[0])
		}
		return eachGroup(c, groups, in)
	}
	return c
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

// selectGroups returns the groups that have the names which a command asks for. There is at least one.
func selectGroups(c *cobra.Command, g *logscan.Groups, data string, args []string) (groups []int, _ error) {
	names := selection.Selection{VHosts: flagValues(c, "vhost"), Queues: flagValues(c, "queue"), Exchange: flagValues(c, "exchange")}
	if c.Name() == "queue" {
		names.Queues = args
	}
	for _, host := range names.VHosts {
		if n, ok := g.OfHost[host]; ok && !slices.Contains(groups, n) {
			if slices.Contains(g.Missing, n) {
				return nil, fmt.Errorf("virtual host %s is in group %d, which is not in %s; see 'millrace cluster status'", display.Name(host), n, data)
			}
			groups = append(groups, n)
		}
	}
	switch {
	case len(groups) > 1:
		return nil, command.Usagef("these virtual hosts are in %s; run the command for one group at a time", display.Groups(groups))
	case len(groups) == 1:
		return groups, nil
	}
	g.WarnMissing(c)
	if len(names.VHosts)+len(names.Queues)+len(names.Exchange) == 0 {
		return g.Present, nil
	}
	var unknown error
	for _, n := range g.Present {
		reader, err := logscan.Open(c, groupdir.Path(data, n))
		if err != nil {
			return nil, err
		}
		if err := reader.CheckNames(&names); err == nil {
			groups = append(groups, n)
		} else if unknown == nil {
			unknown = err
		}
		reader.Close()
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
			if err := display.Printf(out, "== group %d ==\n", n); err != nil {
				return display.IgnoreClosedPipe(err)
			}
		}
		switch err := run(n); {
		case err == nil:
		case c.Context().Err() != nil, command.IsUsage(err):
			return err
		case errors.Is(err, inspect.ErrNoSuchMessage):
			if absent++; absent == len(groups) {
				return err
			}
		default:
			if failure = command.ErrFaults; err != command.ErrFaults {
				display.Warn(c, "group %d: %s", n, command.Line(err))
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
