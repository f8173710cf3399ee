package inspect

import (
	"bufio"
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/outcome"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// OutcomesCommand is 'millrace log outcomes'.
func OutcomesCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "outcomes",
		Short: "list who handled each message, how it ended and how long it took",
		Long: `Print one row for each message and queue, oldest first: who published the message, how it ended, which consumer had
it last, how often it came back, and the time from the publish to its end. The result is unknown if the log
lacks it. The filters are those of log cat; --since, --from and --to apply to the publish.`,
		Example: `
  millrace log outcomes --data /var/lib/millrace --queue billing --since 1h
  millrace log outcomes --url http://ann:secret@broker:15672 --acked-by billing-v2
  millrace log outcomes --data /var/lib/millrace --selector "outcome.result = 'rejected' OR outcome.duration_ms > 5000"
  millrace log outcomes --data /var/lib/millrace --json > outcomes.jsonl`,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Outcomes)
	return c
}

// listOutcomes prints the selected outcomes. Warnings never appear among them, so that all lines have one shape.
func listOutcomes(j *logscan.Job) error {
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	selected := j.Selection
	selected.Kinds, selected.Limit = []string{segment.KindPublish.String()}, 0 // the limit counts rows
	scan, err := reader.Select(&selected)
	if err != nil {
		return err
	}
	scan.Filter.WantPublishers()
	j.WarnGap(reader.Gap(scan.Filter, &selected))
	scan.Begin(scan.Start())
	p := outcomePrinter{job: j, out: bufio.NewWriterSize(j.Out, 64<<10), terminal: terminal.Of(j.Out)}
	if !p.terminal.IsTerminal() { // on a terminal, the rows themselves show the progress
		reader.ShowProgress("read", scan.Start())
	}
	if err := cmp.Or(p.printAll(scan), p.out.Flush()); err != nil {
		return err
	}
	reader.HideProgress()
	warnUnknown(j, p.unknown)
	return cmp.Or(j.ReportFilter(scan.Filter), reader.End())
}

// warnUnknown says how many of the outcomes in an answer are unknown.
func warnUnknown(j *logscan.Job, n uint64) {
	if n > 0 {
		j.Warn(logquery.AcksUnlogged, "warning: the result is unknown for %s, whose acks were not logged, were lost in a crash, or are gone",
			units.Count(n, "message"))
	}
}

type outcomePrinter struct {
	job           *logscan.Job
	out           *bufio.Writer
	terminal      terminal.Terminal
	rows, unknown uint64
}

func (p *outcomePrinter) done() bool { return p.job.Limit > 0 && p.rows == p.job.Limit }

func (p *outcomePrinter) printAll(scan *logscan.Scan) error {
	for reader, flushed := scan.Reader, time.Now(); !p.done() && scan.Next(); {
		reader.Topology.ForgetConsumers()
		if scan.Match() && !reader.IsInternal() {
			if err := p.print(reader, scan.Filter.Outcomes()); err != nil {
				return err
			}
		}
		if reader.CheckDue() && time.Since(flushed) >= progressEvery { // a rare match must not wait for the next ones
			if err := p.out.Flush(); err != nil {
				return err
			}
			flushed = time.Now()
		}
	}
	return nil
}

// print prints the outcomes of the current message.
func (p *outcomePrinter) print(reader *logscan.Reader, all []outcome.Outcome) (err error) {
	r := reader.Record()
	host, _ := reader.VHostName(r.VHost())
	reader.Former.Count(r, host)
	for i := 0; i < len(all) && !p.done() && err == nil; i++ {
		if p.rows++; all[i].Result == outcome.Unknown {
			p.unknown++
		}
		if p.job.Output.JSON {
			_, err = p.out.Write(render.AppendOutcomeJSON(p.out.AvailableBuffer(), r, host, &all[i]))
		} else {
			_, err = p.out.Write(render.AppendOutcomeText(p.out.AvailableBuffer(), p.terminal, r, host, &all[i]))
		}
	}
	return err
}
