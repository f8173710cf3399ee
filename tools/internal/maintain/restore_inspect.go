package maintain

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/restoring"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// inspectContinuous is --list and --verify for a continuous backup.
func (o *restoreOptions) inspectContinuous(source restoring.Source) error {
	read := source.List
	if o.verify {
		read = source.Verify
	}
	lines, err := read(o.command.Context())
	if err != nil {
		return err
	}
	var all restoring.Line
	for _, l := range lines {
		all.Faults, all.Bytes = append(all.Faults, l.Faults...), all.Bytes+l.Bytes
	}
	if err = o.printLines(lines...); o.verify {
		return cmp.Or(o.printVerdict(all.Faults, all.Bytes), err)
	}
	for _, fault := range all.Faults {
		display.Warn(o.command, "%s", fault)
	}
	return err
}

// inspectOneOff is --list, --verify and --dry-run for a backup of 'millrace backup'.
func (o *restoreOptions) inspectOneOff(from string, to destination) (err error) {
	var m manifest
	if !isArchive(from) {
		m, err = readManifest(from)
	} else if m, err = readArchive(o.command, from, ""); err != nil && o.verify && o.command.Context().Err() == nil {
		return o.printVerdict([]string{err.Error()}, m.bytes())
	}
	if err != nil {
		return err
	}
	var faults []string
	if refusal := o.checkWhole(&m); refusal == nil || o.list {
		m.warnMissing(o.command)
	} else if o.verify {
		faults = append(faults, refusal.Error())
	} else {
		return refusal
	}
	switch {
	case o.verify && isArchive(from): // checking the records too would need room for the whole backup
		return o.printVerdict(faults, m.bytes())
	case o.verify:
		return o.verifyFolder(from, m, faults)
	case o.list:
		return o.printLines(restoring.Line{Kind: "line", Groups: max(1, len(m.Groups)), Spans: []restoring.Span{{From: m.Time.Time, To: m.Time.Time}}})
	}
	warnIfRefused(to)
	out := o.command.OutOrStdout()
	if *o.asJSON {
		return display.JSON(out, m)
	}
	return display.Printf(out, "%s: would restore records %d to %d as of %s, %d bytes\n", to.data, m.First, m.Last, display.Time(m.Time.Time), m.bytes())
}

// warnIfRefused is for a dry run, which is most useful while the broker still runs on the folder.
func warnIfRefused(to destination) {
	if err := to.check(); err != nil {
		display.Warn(to.command, "a restore would be refused: %s", command.Line(err))
	}
}

// verifyFolder reports the damage in a backup's folder, after the faults that are known already.
func (o *restoreOptions) verifyFolder(from string, m manifest, known []string) (err error) {
	var faults []string
	ctx, progress := o.command.Context(), terminal.NewProgress(o.command.ErrOrStderr(), "checksums", m.bytes(), terminal.Bytes)
	for _, f := range m.Files {
		if err := (unpacker{from, "", progress}).file(ctx, f); err != nil {
			faults = append(faults, err.Error())
		}
	}
	progress.Close()
	if len(faults) == 0 { // otherwise the same damage would be counted twice
		faults, err = verifyLogs(o.command, from, m.Groups)
	}
	if err := cmp.Or(ctx.Err(), err); err != nil {
		return err
	}
	return o.printVerdict(append(known, faults...), m.bytes())
}

// verifyLogs returns the faults in the logs of some groups, or else of group 0.
func verifyLogs(c *cobra.Command, data string, groups []int) (faults []string, err error) {
	if len(groups) == 0 {
		groups = []int{0}
	}
	for _, n := range groups {
		report, err := (&verification{command: c, data: groupdir.Path(data, n)}).checkLog()
		if err != nil {
			return faults, err
		}
		for _, fault := range report.Faults {
			faults = append(faults, fault.Error())
		}
	}
	return faults, nil
}

func (o *restoreOptions) printLines(lines ...restoring.Line) error {
	if *o.asJSON {
		return display.JSON(o.command.OutOrStdout(), lines...)
	}
	var text strings.Builder
	for _, l := range lines {
		title := "line " + l.ID
		if l.ID == "" {
			title = "one-off backup"
		}
		if l.Groups > 1 {
			title += fmt.Sprintf(", %d groups", l.Groups)
		}
		if l.Parent != "" {
			title += ", restored from " + l.Parent
		}
		if l.ReplacedBy != "" {
			title += ", replaced by " + l.ReplacedBy
		}
		var spans []string
		for _, s := range l.Spans {
			spans = append(spans, display.Time(s.From)+" to "+display.Time(s.To))
		}
		fmt.Fprintf(&text, "%s\n  %s\n", title, cmp.Or(strings.Join(spans, "\n  gap\n  "), "no time can be restored"))
	}
	return display.Print(o.command.OutOrStdout(), text.String())
}

// printFaults prints like 'millrace log verify', and returns command.ErrFaults if there are any.
func (o *restoreOptions) printFaults(faults []string) (err error) {
	v := verification{command: o.command, asJSON: *o.asJSON}
	for _, fault := range faults {
		_ = v.print(verifyLine{Kind: "fault", Reason: fault}, fault) // the command fails in any case
		err = command.ErrFaults
	}
	return err
}

func (o *restoreOptions) printVerdict(faults []string, bytes int64) error {
	v := verification{command: o.command, asJSON: *o.asJSON}
	summary := fmt.Sprintf("%d bytes checked, %s", bytes, units.Count(len(faults), "fault"))
	return cmp.Or(o.printFaults(faults), v.print(verifyLine{Kind: "summary", Bytes: bytes, Faults: new(len(faults))}, summary))
}
