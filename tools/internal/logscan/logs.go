package logscan

import (
	"cmp"
	"errors"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Logs are the logs that answer a job's query: those of some groups of a data folder, a backup or a remote broker.
type Logs struct {
	*Job
	Broker   *remote.Broker // nil unless the logs are remote
	Groups   []int          // at least one
	Labelled bool           // there are several groups, and the query has not chosen one

	command *cobra.Command // nil in a broker's reader
}

// View answers a job from its log.
type View func(*Job) error

// LogOf returns the one log of a job whose Data is the whole data folder.
func LogOf(j *Job) *Logs { return &Logs{Job: j, Groups: []int{j.Group.Value}} }

// Answer runs a view on the result of [LogOf].
func (l *Logs) Answer(view View) error {
	j := *l.Job
	j.Data = l.Folder(j.Group.Value)
	return view(&j)
}

// Folder returns the data folder of a group.
func (l *Logs) Folder(group int) string {
	if l.Backup != nil {
		return l.Backup.folder(group)
	}
	return groupdir.Path(l.Data, group)
}

// Run answers a query in one group: with a view of this process, or at the group's leader. Rendered output goes to out, and warnings to
// the job. Then emit gets each frame, unless it is nil.
func (l *Logs) Run(view View, q logquery.Query, group int, out io.Writer, emit logquery.Emit) error {
	j := *l.Job
	q.Group = logquery.Optional[int]{Value: group, Given: q.Group.Given || l.Labelled}
	j.Query, j.Data, j.Out = &q, l.Folder(group), out
	j.Emit = func(f logquery.Frame) (err error) {
		if len(f.Out) > 0 {
			_, err = out.Write(f.Out)
		} else if f.Warning != nil {
			err = l.Emit(f)
		}
		if err != nil || emit == nil {
			return err
		}
		return emit(f)
	}
	if l.Broker == nil {
		return view(&j)
	}
	if t := terminal.Of(l.Out); t.IsTerminal() {
		q.Output.Width, q.Output.Colours = cmp.Or(t.Width(), 80), t.HasColours()
	}
	return l.Broker.Runner(l.Now)(l.Ctx, &q, j.Emit)
}

// Rows is Run for the rows of the job's query.
func (l *Logs) Rows(view View, group int, emit logquery.Emit) error {
	q := *l.Query
	q.Output.Rows = true
	return l.Run(view, q, group, io.Discard, emit)
}

// Print prints a view for each group.
func (l *Logs) Print(view View) error {
	return l.Each(func(group int, out io.Writer) error {
		return display.IgnoreClosedPipe(l.Run(view, *l.Query, group, out, nil))
	})
}

// Each runs a function for one group after the other, and labels its output. A failure in one group does not hide the others.
func (l *Logs) Each(run func(group int, out io.Writer) error) (failure error) {
	if !l.Labelled {
		return run(l.Groups[0], l.Out)
	}
	absent := 0
	for _, n := range l.Groups {
		out, err := l.label(n)
		if err != nil {
			return display.IgnoreClosedPipe(err)
		}
		switch err := run(n, out); {
		case err == nil:
		case l.Ctx.Err() != nil, command.IsUsage(err):
			return err
		case errors.Is(err, logquery.NotFound):
			if absent++; absent == len(l.Groups) {
				return err
			}
		default:
			if failure = command.ErrFaults; err != command.ErrFaults {
				l.Warn(logquery.Skipped, "group %d: %s", n, command.Line(err))
			}
		}
	}
	return failure
}

// label begins a group's output in the query's format, and returns the writer for it.
func (l *Logs) label(group int) (io.Writer, error) {
	switch format := l.Output.Format.Value; {
	case l.Output.JSON, format == "json":
		return display.InGroup(l.Out, group), nil
	case format == "raw":
		return l.Out, nil
	}
	return l.Out, display.Printf(l.Out, "== group %d ==\n", group)
}

// InGroups gives a command --group, and has it run once for each group that its flags select, with --data set to the group's folder. If
// the logs are remote, it runs once and gets them. The query may be nil.
func InGroups(c *cobra.Command, q *logquery.Query, run func(c *cobra.Command, far *Logs) error) *cobra.Command {
	GroupFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if given := c.Flags().Changed; given("archive") || given("from-url") || given("from-queue") { // a replay without a log
			return run(c, nil)
		}
		broker, err := Broker(c)
		if err != nil {
			return err
		}
		logs, err := Locate(c, q, broker)
		if err != nil {
			return err
		} else if broker != nil {
			return run(c, logs)
		}
		defer c.SetOut(c.OutOrStdout())
		return logs.Each(func(group int, out io.Writer) error {
			c.SetOut(out)
			if logs.Labelled {
				_ = c.Flags().Set("group", strconv.Itoa(group)) // for suggested commands
			}
			logs.selectGroup(group)
			return run(c, nil)
		})
	}
	return c
}
