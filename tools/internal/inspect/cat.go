package inspect

import (
	"bufio"
	"cmp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// CatCommand is 'millrace log cat'.
func CatCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "cat",
		Short: "print log records",
		Long: `Print log records, oldest first: messages, acks and changes to queues. Without filters, all records are printed. A
record's time is when it was written to the log.

--selector takes the SQL of consumers' selectors, and reads JSON bodies. --where also tests records other than
messages, with an expression over these fields: ` + strings.Join(selection.Fields(), ", ") + ".",
		Example: `
  millrace log cat --data /var/lib/millrace --since 10m --queue orders
  millrace log cat --data /var/lib/millrace --from 2026-01-02T15:04:05.123Z --to 2026-01-02T15:05:00Z --kind publish,ack
  millrace log cat --data /var/lib/millrace --exchange shop --key 'order.*.eu' --header tenant=acme --limit 5
  millrace log cat --data /var/lib/millrace --where 'size > 1000 && headers["attempt"] > 3' --json | jq .properties
  millrace log cat --url http://ann:secret@broker:15672 --selector "tenant = 'acme' AND body.total > 100"
  millrace log cat --data /var/lib/millrace --body-regexp '"total":\s*-' --output raw`,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Cat)
	return c
}

// cat prints the selected records.
func cat(j *logscan.Job) error {
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	s, err := newRecordPrinter(j, reader)
	if err != nil {
		return err
	}
	scan, err := reader.Select(&j.Selection)
	if err != nil {
		return err
	}
	s.setFilter(scan.Filter)
	s.warnGap()
	from := scan.Start()
	scan.Begin(from)
	if !terminal.Of(j.Out).IsTerminal() { // on a terminal, the records themselves show the progress
		reader.ShowProgress("read", from)
	}
	if err := s.printAll(scan, logscan.Workers(j.Ctx)); err != nil {
		return display.IgnoreClosedPipe(err)
	}
	return s.end(reader.End)
}

// recordPrinter prints the records that match a filter.
type recordPrinter struct {
	job      *logscan.Job
	log      *logscan.Reader
	filter   *selection.Filter
	out      *bufio.Writer
	renderer *render.Renderer
	first    display.FirstLine // below out
	asJSON   bool
	gap      *api.HistoryGap
	lineage  *logscan.Lineage // nil unless asJSON

	reached segment.LSN // the last record that a remote tail has confirmed to its caller
}

// newRecordPrinter returns a printer that has yet to get its filter.
func newRecordPrinter(j *logscan.Job, reader *logscan.Reader) (_ *recordPrinter, err error) {
	s := &recordPrinter{job: j, log: reader, first: display.FirstLine{Out: j.Out}}
	s.out = bufio.NewWriterSize(&s.first, 64<<10)
	s.renderer, err = newRenderer(j, s.out, reader)
	format, _ := formatOf(&j.Output) // err covers it
	s.asJSON = format == render.JSON
	return s, err
}

func (s *recordPrinter) setFilter(filter *selection.Filter) {
	s.filter, s.gap = filter, s.log.Gap(filter, &s.job.Selection)
	if s.asJSON {
		s.lineage = logscan.NewLineage(s.log, filter.Start(s.log.Log.Find))
	}
}

// warnGap says so if the range begins before the history. It must precede the first record.
func (s *recordPrinter) warnGap() {
	s.job.WarnGap(s.gap)
	if s.gap != nil && s.asJSON {
		s.first.Add("history_gap", s.gap)
	}
}

// printAll prints the records that a scan selects.
func (s *recordPrinter) printAll(scan *logscan.Scan, workers int) error {
	write, drain := s.renderer.Write, func() error { return nil }
	if workers > 1 {
		parallel := newParallelRenderer(s, workers)
		defer parallel.wait()
		write, drain = parallel.Write, parallel.drain
	}
	for reader, flushed := s.log, time.Now(); scan.Next(); {
		if scan.Match() {
			if err := write(s.entry(reader.Record(), reader.Time, reader.Queues)); err != nil {
				return err
			}
		}
		if reader.CheckDue() && time.Since(flushed) >= progressEvery { // a rare match must not wait for the next ones
			if err := cmp.Or(drain(), s.out.Flush()); err != nil {
				return err
			}
			flushed = time.Now()
		}
	}
	return drain()
}

// printIfSelected prints the current record if it matches the filter.
func (s *recordPrinter) printIfSelected() error {
	reader := s.log
	if s.filter.Match(reader.Record(), reader.Time, reader.Queues) {
		if err := s.print(reader.Record(), reader.Time, reader.Queues); err != nil {
			return err
		}
	}
	if reader.CheckDue() {
		return s.out.Flush()
	}
	return nil
}

func (s *recordPrinter) print(r segment.Record, when time.Time, queues []segment.QueueID) error {
	return s.renderer.Write(s.entry(r, when, queues))
}

// entry describes a selected record. Apart from r and queues, the result borrows nothing.
func (s *recordPrinter) entry(r segment.Record, when time.Time, queues []segment.QueueID) render.Entry {
	host, _ := s.log.VHostName(r.VHost())
	return render.Entry{
		Record: r, Time: when, Queues: queues, VHostDeleted: s.log.Former.Count(r, host), Branch: s.log.IsBranchRecord(r, queues),
		Bookkeeping: s.log.Bookkeeping(r, queues), Originals: s.lineage.Originals(r),
	}
}

// end flushes the output and reports the filter's failures. Unless that fails, it returns the result of finish.
func (s *recordPrinter) end(finish func() error) error {
	if u := s.filter.Undecoded(); u.Bodies > 0 && s.asJSON {
		_ = display.JSON(s.out, map[string]any{"kind": "end", "undecoded": u}) // Flush returns the error
	}
	if err := s.out.Flush(); err != nil {
		return display.IgnoreClosedPipe(err)
	}
	if err := s.job.ReportFilter(s.filter); err != nil {
		return err
	}
	return finish()
}
