package logscan

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Job is a query that is being answered, and the log that answers it. Its readers take nothing from a command line.
type Job struct {
	*logquery.Query
	Source
	Ctx context.Context
	Now time.Time // from which relative times count

	Out  io.Writer     // takes rendered output
	Bars io.Writer     // takes progress bars; it may be nil
	Emit logquery.Emit // takes rows and warnings

	// Place has the options with which a suggested command finds the same logs, each after a space.
	Place string
}

// Source says where a log is.
type Source struct {
	Data     string  // the folder of one group
	Backup   *Backup // read instead of Data, unless it is nil
	AtLeader bool    // the group's leader runs the job, for a remote caller

	OpenCold          Opener // reaches the cold parts of streams; nil leaves them out
	ColdFrom, KeyFile string // replace the folder's own target and keys, unless they are empty
}

// JobOf returns the job of a command that reads the log in a data folder, or in its --backup. It prints the warnings. The query may be nil.
func JobOf(c *cobra.Command, q *logquery.Query, data string) *Job {
	if q == nil {
		q = &logquery.Query{Scope: logquery.WholeLog}
	}
	j := &Job{Query: q, Ctx: c.Context(), Now: time.Now(), Out: c.OutOrStdout(), Bars: c.ErrOrStderr()}
	j.Source = Source{Data: data, Backup: BackupOf(c), ColdFrom: flagText(c, "cold-from"), KeyFile: flagText(c, "key-file")}
	j.OpenCold, _ = j.Ctx.Value(openerKey{}).(Opener)
	j.Place = command.Given(c, "data", "backup", "key-file", "line")
	j.Emit = func(f logquery.Frame) error {
		if f.Warning != nil {
			display.Warn(c, "%s", f.Warning.Text)
		}
		return nil
	}
	return j
}

// Warn sends a warning.
func (j *Job) Warn(kind logquery.WarningKind, format string, args ...any) {
	j.warn(logquery.Warning{Kind: kind, Text: fmt.Sprintf(format, args...)})
}

func (j *Job) warn(w logquery.Warning) {
	_ = j.Emit(logquery.Frame{Warning: &w}) // a caller that has left also ends Ctx, or fails the next write
}

// WarnGap warns of a gap, unless it is nil.
func (j *Job) WarnGap(gap *api.HistoryGap) {
	if gap != nil {
		j.warn(logquery.Warning{Kind: logquery.HistoryGap, Text: gap.String(), Gap: gap})
	}
}

// ReportFilter warns of records for which --where or decoding failed, and returns the error that ended the selection early, if any.
func (j *Job) ReportFilter(filter *selection.Filter) error {
	if n, err := filter.Failed(); n > 0 {
		first, _, _ := strings.Cut(err.Error(), "\n") // the other lines repeat the expression
		j.Warn(logquery.Skipped, "--where failed for %s (skipped); first error: %s", units.Count(n, "record"), first)
	}
	if u := filter.Undecoded(); u.Bodies > 0 {
		j.Warn(logquery.Undecoded, "warning: %s", u.Warning())
	}
	if u := filter.Untold(); u.Messages > 0 {
		j.Warn(logquery.AcksUnlogged, "warning: %s", u.Warning())
	}
	return filter.Err()
}

// GroupOption returns what a suggested command needs to read the same group: " --group N", or "" if there is only one.
func (j *Job) GroupOption() string {
	if !j.Group.Given {
		return ""
	}
	return fmt.Sprint(" --group ", j.Group.Value)
}

// URLOption returns the [Job.Place] for a broker. It is empty unless the address is a URL.
func URLOption(address string) string {
	if !remote.IsURL(address) {
		return ""
	}
	return " --url " + command.Quote(address)
}
