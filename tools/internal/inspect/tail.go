package inspect

import (
	"bytes"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// TailCommand is 'millrace log tail'.
func TailCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tail",
		Short: "print the last log records, and optionally follow the log",
		Long: `Print the last log records. With --follow, keep printing new records until Ctrl-C or until --to is reached. The
filters are those of log cat.`,
		Example: `
  millrace log tail --data /var/lib/millrace
  millrace log tail --data /var/lib/millrace -f --queue orders --kind publish
  millrace log tail --data /var/lib/millrace -n 0 -f --json | jq -c 'select(.size > 100000) | .lsn'`,
	}
	data, selected, o := logscan.DataFlag(c), logscan.SelectionFlags(c), outputFlags(c)
	follow := c.Flags().BoolP("follow", "f", false, "keep printing new records")
	n := c.Flags().Uint64P("lines", "n", 10, "number of `records` to print first")
	c.Flag("limit").Hidden = true
	c.RunE = func(c *cobra.Command, _ []string) error {
		if selected.Limit > 0 {
			return command.Usagef("--limit cannot be used here; use --lines")
		}
		return tail(c, *data, selected, o, *n, *follow)
	}
	return c
}

// tailRecord is a copy of a record that may be among the last.
type tailRecord struct {
	record segment.Record
	when   time.Time
	queues []segment.QueueID
}

// tail prints the last n records, and with follow all new ones.
func tail(c *cobra.Command, data string, selected *selection.Selection, o *output, n uint64, follow bool) error {
	reader, err := logscan.Open(c, data)
	if err != nil {
		return err
	}
	defer reader.Close()
	s, err := newRecordPrinter(c, reader, selected, o)
	if err != nil {
		return err
	}
	ended, err := s.printLast(n)
	if err == nil {
		err = s.out.Flush()
	}
	if err != nil {
		return display.IgnoreClosedPipe(err)
	}
	if follow && !ended && !s.filter.Done() && c.Context().Err() == nil {
		return s.follow(c)
	}
	return s.end(c, reader.End)
}

// printLast prints the last n selected records. It searches the last file, then twice as many files until it has enough. ended reports
// whether the selection ends before the log does.
func (s *recordPrinter) printLast(n uint64) (ended bool, err error) {
	reader := s.log
	first, files := s.filter.Start(reader.Log.Find), reader.Log.Files()
	var last []tailRecord
	for back := 1; ; back *= 2 {
		from := first
		if i := len(files) - back; i > 0 {
			from = max(from, files[i].Base)
		}
		if last, ended = s.gather(from, n); uint64(len(last)) >= n || from == first || reader.Interrupted() != nil {
			break
		}
	}
	for _, k := range last {
		if err := s.print(k.record, k.when, k.queues); err != nil {
			return ended, err
		}
	}
	return ended, nil
}

// gather returns the last n selected records at or after from.
func (s *recordPrinter) gather(from segment.LSN, n uint64) (last []tailRecord, ended bool) {
	reader := s.log
	reader.Begin(from)
	next := 0 // the oldest, once there are n
	for !s.filter.Done() && reader.Next() {
		if s.filter.Past(reader.LSN(), reader.Time) {
			ended = true
			break
		}
		if n == 0 || reader.LSN() < from || !s.filter.Match(reader.Record(), reader.Time, reader.Queues) {
			continue
		}
		k := tailRecord{bytes.Clone(reader.Record()), reader.Time, slices.Clone(reader.Queues)}
		if uint64(len(last)) < n {
			last = append(last, k)
			continue
		}
		last[next] = k
		next = (next + 1) % len(last)
	}
	return slices.Concat(last[next:], last[:next]), ended
}

// pollInterval is how often --follow checks the log. Writes to a mapped file cause no notification.
const pollInterval = 50 * time.Millisecond

// follow prints new records until Ctrl-C, which is its normal end.
func (s *recordPrinter) follow(c *cobra.Command) error {
	reader := s.log
	again := time.NewTicker(pollInterval)
	defer again.Stop()
	for {
		for reader.Next() {
			if s.filter.Past(reader.LSN(), reader.Time) {
				return s.end(c, reader.Finish)
			}
			if err := s.printIfSelected(); err != nil {
				return display.IgnoreClosedPipe(err)
			}
			if s.filter.Done() {
				return s.end(c, reader.Finish)
			}
		}
		if err := s.out.Flush(); err != nil {
			return display.IgnoreClosedPipe(err)
		}
		if reader.Err() != nil {
			return reader.End()
		}
		select {
		case <-c.Context().Done():
			return s.end(c, reader.Finish)
		case <-again.C:
		}
		if terminal.Of(c.OutOrStdout()).Broken() {
			return nil
		}
		if err := reader.Log.Refresh(); err != nil {
			return err
		}
	}
}
