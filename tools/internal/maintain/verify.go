package maintain

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// VerifyCommand is 'millrace log verify'.
func VerifyCommand(offline Offline) *cobra.Command {
	c := &cobra.Command{
		Use:   "verify",
		Short: "check the log and the index for damage",
		Long: `Read the whole log, verify every checksum, and report each fault with its file, offset and record. If the broker is
stopped, also check that the index matches the log. The exit code is 1 if there is a fault. Compacted files are
listed with their size before and after compression.

--repair needs a stopped broker. It replaces each damaged log file with a copy of its intact records, and rebuilds a
damaged index. Damaged records are lost, and the output lists them. Nothing is deleted: replaced files are moved to
quarantine-TIME in the data folder, with a report. An interrupted repair can be run again.`,
		Example: `
  millrace log verify --data /var/lib/millrace
  millrace log verify --data /var/lib/millrace --json | jq 'select(.kind == "fault")'
  millrace log verify --data /var/lib/millrace --repair`,
	}
	data, asJSON := logscan.DataFlag(c), logscan.JSONFlag(c)
	repair := c.Flags().Bool("repair", false, "replace damaged files, and move the originals to quarantine-TIME")
	c.RunE = func(c *cobra.Command, _ []string) error {
		v := &verification{command: c, data: *data, offline: offline, asJSON: *asJSON}
		if *repair {
			return v.repair()
		}
		return v.run()
	}
	return c
}

// verification is one run of 'millrace log verify'.
type verification struct {
	command *cobra.Command
	data    string
	offline Offline
	asJSON  bool
}

// verifyLine is a line of 'millrace log verify --json'.
type verifyLine struct {
	Kind   string  `json:"kind"` // fault, old, superseded or summary
	File   string  `json:"file,omitempty"`
	Offset *int64  `json:"offset,omitempty"`
	Record uint64  `json:"record,omitempty"`
	Queue  string  `json:"queue,omitempty"`
	ID     uint64  `json:"queue_id,omitempty"`
	Reason string  `json:"reason,omitempty"`
	Raw    int64   `json:"raw_bytes,omitempty"`
	Bytes  int64   `json:"bytes,omitempty"`
	Ratio  float64 `json:"ratio,omitempty"`

	Segments *int       `json:"segments,omitempty"`
	Records  *int       `json:"records,omitempty"`
	Faults   *int       `json:"faults,omitempty"`
	Index    indexState `json:"index,omitempty"`
	Queues   int        `json:"queues,omitempty"`
	Messages uint64     `json:"messages,omitempty"`
}

func faultOfLog(f *wal.Fault) verifyLine {
	return verifyLine{Kind: "fault", File: f.Path, Offset: &f.Offset, Record: uint64(f.LSN), Reason: f.Reason}
}

func faultOfIndex(f *indexFault) verifyLine {
	return verifyLine{Kind: "fault", File: f.Path, Queue: f.Name, ID: uint64(f.Queue), Reason: f.Reason}
}

// run checks the log and the index, and prints their faults.
func (v *verification) run() error {
	report, err := v.checkLog()
	if err != nil {
		return err
	}
	checked, err := checkIndex(v.command, v.data)
	if err != nil && v.command.Context().Err() != nil {
		return err
	}
	if err != nil { // a failure to check is not a fault of the index
		display.Warn(v.command, "the index was not checked: %s", command.Line(err))
		checked.State = ""
	}
	return v.printReport(report, checked)
}

// checkLog verifies the log, with a progress bar.
func (v *verification) checkLog() (wal.Report, error) {
	reader, err := wal.OpenReader(logscan.LogDir(v.data))
	total := int64(-1)
	if err == nil {
		total = 0
		for _, info := range reader.Files() {
			total += info.Size
		}
		reader.Close()
	}
	progress := terminal.NewProgress(v.command.ErrOrStderr(), "verify", total, terminal.Bytes)
	defer progress.Close()
	return wal.VerifyWatched(logscan.LogDir(v.data), func(bytes int64) error {
		progress.Add(bytes)
		return v.command.Context().Err()
	})
}

// printReport prints the findings and a summary.
func (v *verification) printReport(report wal.Report, checked indexReport) (err error) {
	line := func(object verifyLine, format string, args ...any) {
		err = cmp.Or(err, v.print(object, fmt.Sprintf(format, args...)))
	}
	for _, f := range report.Faults {
		line(faultOfLog(&f), "%s", f)
	}
	for _, f := range checked.Faults {
		line(faultOfIndex(&f), "%s", f)
	}
	for _, f := range report.Segments {
		if ratio := float64(f.Bytes) / float64(f.Size); f.Old {
			how := "compacted"
			if f.Complete {
				how = "regrouped"
			}
			line(verifyLine{Kind: "old", File: f.Path, Raw: f.Bytes, Bytes: f.Size, Ratio: ratio},
				"%s: %s, %d of records %d to %d, %d bytes stored in %d, %.1f : 1", f.Path, how, f.Records, f.Base, f.Last, f.Bytes, f.Size, ratio)
		}
	}
	for _, path := range report.Superseded {
		line(verifyLine{Kind: "superseded", File: path}, "%s: no longer needed; the next start removes it", path)
	}
	segments, faults := len(report.Segments), len(report.Faults)+len(checked.Faults)
	line(verifyLine{
		Kind: "summary", Segments: &segments, Records: &report.Records, Faults: &faults,
		Index: checked.State, Queues: checked.Queues, Messages: checked.Messages,
	}, "%s%s, %s, %s",
		checked.summary(), units.Count(segments, "segment"), units.Count(report.Records, "record"), units.Count(faults, "fault"))
	if err != nil && v.asJSON { // with text, the exit code only says whether there are faults
		return err
	}
	if faults > 0 {
		return command.ErrFaults
	}
	return nil
}
