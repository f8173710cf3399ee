package maintain

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// restoreOptions are the flags of 'millrace restore' that choose from a continuous backup, or only look at a backup.
type restoreOptions struct {
	command                        *cobra.Command
	offline                        Offline
	asJSON                         *bool
	until, since, line, keyFile    string
	dryRun, list, verify, ifNeeded bool
	partial                        bool
}

func restoreFlags(c *cobra.Command, offline Offline, asJSON *bool) *restoreOptions {
	o, flags := &restoreOptions{command: c, offline: offline, asJSON: asJSON}, c.Flags()
	flags.StringVar(&o.until, "until", "", "restore the state at this `time`: 15:04, 10m (ago), 2026-01-02T15:04:05Z; times without a zone are local")
	flags.StringVar(&o.since, "since", "", "keep every record since this `time`, consumed messages included, for the log tools")
	flags.StringVar(&o.line, "line", "", "use the line with this `id`, as shown by --list")
	flags.StringVar(&o.keyFile, "key-file", "", "decrypt with the keys in this `file`, as given to --backup-key-file")
	flags.BoolVar(&o.dryRun, "dry-run", false, "show what would be restored, and write nothing")
	flags.BoolVar(&o.list, "list", false, "only show which times can be restored")
	flags.BoolVar(&o.verify, "verify", false, "only check the whole backup for damage; the exit code is 1 if there is a fault")
	flags.BoolVar(&o.ifNeeded, "if-needed", false, "succeed and do nothing if the data folder has data or the target is new")
	flags.BoolVar(&o.partial, "partial", false, "accept a one-off backup that may lack recent messages, a raft group, or the cold parts of streams")
	return o
}

// given returns the first of the flags that is on the command line, or "".
func (o *restoreOptions) given(flags ...string) string {
	for _, flag := range flags {
		if o.command.Flags().Changed(flag) {
			return flag
		}
	}
	return ""
}

// run does all but the plain restore of a one-off backup, for which it returns false.
func (o *restoreOptions) run(from string, to destination) (handled bool, err error) {
	if o.list && o.verify {
		return true, command.Usagef("--list cannot be combined with --verify")
	}
	if other := o.given("until", "since", "dry-run", "if-needed"); other != "" && (o.list || o.verify) {
		return true, command.Usagef("--%s cannot be combined with --%s", o.given("list", "verify"), other)
	}
	if o.ifNeeded {
		if to.force {
			return true, command.Usagef("--if-needed cannot be combined with --force")
		}
		if skip, err := o.skipUnlessNeeded(from, to); skip || err != nil {
			return true, err
		}
	}
	flag := o.given("until", "since", "line", "key-file")
	switch {
	case !isOneOff(from) && (flag != "" || logscan.HasLines(from) || strings.Contains(from, ":/")):
		if o.partial {
			return true, command.Usagef("--partial needs a one-off backup (see 'millrace backup')")
		}
		return true, o.continuous(from, to)
	case flag != "":
		return true, command.Usagef("--%s needs a continuous backup (see 'millrace serve --backup-to'); %s is a backup of one moment", flag, from)
	case o.list || o.verify || o.dryRun:
		return true, o.inspectOneOff(from, to)
	}
	return false, nil
}

// isArchive reports whether a source is a file or standard input.
func isArchive(from string) bool {
	info, err := os.Stat(from)
	return from == "-" || err == nil && !info.IsDir()
}

// isOneOff reports whether a source is an archive, or the folder of a one-off backup, which may be incomplete.
func isOneOff(from string) bool {
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(from, name))
		return err == nil
	}
	return isArchive(from) || has(manifestName) || slices.ContainsFunc(backupEntries, has) && !logscan.HasLines(from)
}

func (o *restoreOptions) openContinuous(from string) (restoring.Source, error) {
	c := o.command
	if o.offline.OpenContinuous == nil {
		return nil, errors.New("this program cannot read continuous backups")
	}
	return o.offline.OpenContinuous(restoring.Config{
		Location: from, KeyFile: o.keyFile, Line: o.line, Replaces: o.ifNeeded,
		Warn: func(format string, args ...any) { display.Warn(c, format, args...) },
		Progress: func(step string, total int64, unit string) restoring.Progress {
			return terminal.NewProgress(c.ErrOrStderr(), step, total, terminal.Unit(unit))
		},
	})
}

func (o *restoreOptions) continuous(from string, to destination) error {
	source, err := o.openContinuous(from)
	if err != nil {
		return err
	}
	if o.list || o.verify {
		return o.inspectContinuous(source)
	}
	since, until, err := o.times(time.Now())
	if err != nil {
		return command.Usage(err)
	}
	var result restoring.Result
	write := func(dir string) (err error) {
		if result, err = source.Restore(o.command.Context(), dir, since, until); err != nil || o.dryRun {
			return err
		}
		return o.verifyStaged(dir, groupNumbers(result))
	}
	if !o.dryRun {
		err = to.fill(write)
	} else if err = write(""); err == nil {
		warnIfRefused(to)
	}
	if err != nil {
		return err
	}
	if err := o.printResult(to.data, result); err != nil || o.dryRun {
		return err
	}
	return o.afterRestore(to.data, result)
}

// times parses --since and --until. An empty value is an error: an unset shell variable must not restore the mistake to be undone.
func (o *restoreOptions) times(now time.Time) (since, until time.Time, err error) {
	parse := func(flag, text string) (m timeflag.Moment) {
		if err == nil && o.given(flag) != "" {
			if m, err = timeflag.Parse(text, now); err != nil {
				err = fmt.Errorf("--%s %w", flag, err)
			} else if m.First.IsZero() {
				err = fmt.Errorf("--%s %s is before every backup", flag, text)
			}
		}
		return m
	}
	first, last := parse("since", o.since), parse("until", o.until)
	if since, until = first.First, last.Last; last.First.Before(now) && until.After(now) { // today's date
		until = now
	}
	if err == nil && !until.IsZero() && since.After(until) {
		err = fmt.Errorf("--since %s is after --until %s", o.since, o.until)
	}
	return since, until, err
}

func (o *restoreOptions) printResult(data string, result restoring.Result) error {
	var text strings.Builder
	var coldBytes int64
	for _, g := range result.Groups {
		coldBytes += g.ColdBytes
		label, verb := "", "restored"
		if len(result.Groups) > 1 {
			label = fmt.Sprintf("group %d: ", g.Group)
		}
		if o.dryRun {
			verb = "would restore"
		}
		fmt.Fprintf(&text, "%s: %s%s up to record %d of %s, %d bytes\n", data, label, verb, g.Last, display.Time(g.Time), g.Bytes)
	}
	for _, note := range []string{earlyEnds(result.Groups), erasedNote(result.Groups)} {
		if note != "" {
			display.Warn(o.command, "%s", note)
		}
	}
	warnOfColdPart(o.command, coldBytes)
	if *o.asJSON {
		return display.JSON(o.command.OutOrStdout(), result)
	}
	return display.Print(o.command.OutOrStdout(), text.String())
}

// erasedNote returns one sentence about the messages that a restore has left out, or "".
func erasedNote(groups []restoring.Group) string {
	erased := 0
	for _, g := range groups {
		erased += g.Erased
	}
	if erased == 0 {
		return ""
	}
	return "left out because of an erasure: " + units.Count(erased, "message")
}

// earlyEnds returns one sentence about the groups that may lack records, or "". However short a lag is, it is named.
func earlyEnds(groups []restoring.Group) string {
	newest := slices.MaxFunc(groups, func(a, b restoring.Group) int { return a.Time.Compare(b.Time) }).Time
	var notes []string
	if !slices.ContainsFunc(groups, func(g restoring.Group) bool { return !g.EndsEarly }) {
		notes = append(notes, "the backup ends at "+display.Time(newest)+", before --until: either nothing happened later, or it was not backed up")
	}
	for _, g := range groups {
		if g.Complete.Before(newest) {
			notes = append(notes, fmt.Sprintf("group %d lacks whatever it confirmed after %s", g.Group, display.Time(g.Complete)))
		}
	}
	return strings.Join(notes, "; ")
}

// afterRestore says what a start will do, and reports the faults that the log already had when its base backup was made.
func (o *restoreOptions) afterRestore(data string, result restoring.Result) error {
	display.Warn(o.command, nextStartNote)
	if o.since != "" {
		display.Warn(o.command, "use the log tools before you start a broker on %s: it gives up the older history", data)
	}
	if o.ifNeeded { // the log was verified before it was installed
		return nil
	}
	faults, err := verifyLogs(o.command, data, groupNumbers(result))
	return cmp.Or(err, o.printFaults(faults))
}

func groupNumbers(result restoring.Result) (numbers []int) {
	for _, g := range result.Groups {
		numbers = append(numbers, g.Group)
	}
	return numbers
}
