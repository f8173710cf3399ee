package tools

import (
	"errors"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// acrossGroups gives a command --group, and runs it for each group that its flags select: at the group's leader, or with --data set to
// the group's folder.
func acrossGroups(c *cobra.Command) *cobra.Command {
	logscan.GroupFlag(c)
	run, given := c.RunE, c.Flags().Changed
	c.RunE = func(c *cobra.Command, args []string) error {
		if given("archive") || given("from-url") || given("from-queue") {
			return run(c, args)
		}
		if given("correlation-id") || given("trace-id") { // a timeline merges the groups itself
			return run(c, args)
		}
		broker, err := logscan.Broker(c)
		if err != nil {
			return err
		}
		if broker != nil && (c.Name() == "export" || c.Name() == "replay") { // they fetch the messages, and do the rest here
			return run(c, args)
		}
		logs, err := logscan.Locate(c, broker, args)
		if err != nil {
			return err
		}
		if follows, _ := c.Flags().GetBool("follow"); follows && broker != nil && c.Name() == "tail" {
			return followGroups(c, logs)
		}
		in := func(group int) error {
			if broker != nil {
				return broker.Run(c, group, remote.NewCall(c, c.Name(), args))
			}
			logs.Select(group)
			return run(c, args)
		}
		if !logs.Labelled {
			return in(logs.Groups[0])
		}
		return eachGroup(c, logs.Groups, in)
	}
	return c
}

// followGroups follows the logs of a remote broker, and labels the output whenever its group changes.
func followGroups(c *cobra.Command, logs *logscan.Logs) error {
	out, current := c.OutOrStdout(), -1
	return logs.Broker.Follow(c, logs.Groups, remote.NewCall(c, "tail", nil), func(group int, records []byte) (err error) {
		if len(logs.Groups) > 1 && group != current {
			current = group
			out, err = label(c, c.OutOrStdout(), group)
		}
		if err == nil {
			_, err = out.Write(records)
		}
		return err
	})
}

// label begins a group's output in the command's format, and returns the writer for it.
func label(c *cobra.Command, out io.Writer, group int) (io.Writer, error) {
	switch format := remote.FlagValues(c, "output"); {
	case slices.Contains(remote.FlagValues(c, "json"), "true"), slices.Contains(format, "json"):
		return display.InGroup(out, group), nil
	case slices.Contains(format, "raw"):
		return out, nil
	}
	return out, display.Printf(out, "== group %d ==\n", group)
}

// eachGroup runs a command for one group after the other, and labels the output. A failure in one group does not hide the others.
func eachGroup(c *cobra.Command, groups []int, run func(group int) error) (failure error) {
	out, absent := c.OutOrStdout(), 0
	defer c.SetOut(out)
	for _, n := range groups {
		labelled, err := label(c, out, n)
		if err != nil {
			return display.IgnoreClosedPipe(err)
		}
		c.SetOut(labelled)
		_ = c.Flags().Set("group", strconv.Itoa(n)) // for suggested commands
		switch err := run(n); {
		case err == nil:
		case c.Context().Err() != nil, command.IsUsage(err):
			return err
		case errors.Is(err, remote.ErrNoSuchMessage):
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
