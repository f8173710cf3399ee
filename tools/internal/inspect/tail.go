package inspect

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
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
filters are those of log cat. With --url, --follow continues after a restart or a change of leader.`,
		Example: `
  millrace log tail --data /var/lib/millrace
  millrace log tail --url http://ann:secret@broker:15672 -f --queue orders --kind publish
  millrace log tail --data /var/lib/millrace -n 0 -f --json | jq -c 'select(.size > 100000) | .lsn'`,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Tail)
	return c
}

// tailRecord is a copy of a record that may be among the last.
type tailRecord struct {
	record segment.Record
	when   time.Time
	queues []segment.QueueID
}

// tail prints the last records, and all new ones if the query follows the log.
func tail(j *logscan.Job) error {
	if j.Limit > 0 {
		return command.Usagef("--limit cannot be used here; use --lines")
	}
	if j.Follow && selection.NeedsOutcomes(&j.Selection) {
		return command.Usagef("--follow cannot select by outcome, because a new message has none yet")
	}
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	s, err := newRecordPrinter(j, reader)
	if err != nil {
		return err
	}
	filter, err := reader.Filter(&j.Selection)
	if err == nil && j.After == 0 { // a queue may have been deleted since a resumed tail began
		err = reader.CheckNames(&j.Selection)
	}
	if err != nil {
		return err
	}
	s.setFilter(filter)
	s.reached = segment.LSN(j.After)
	if j.Follow && s.reached != 0 {
		return s.resume()
	}
	ended, err := s.printLast(j.Lines)
	if err == nil {
		err = s.flush(reader.LastRead())
	}
	if err != nil {
		return display.IgnoreClosedPipe(err)
	}
	if j.Follow && !ended && !s.filter.Done() && s.job.Ctx.Err() == nil {
		return s.follow()
	}
	return s.end(reader.End)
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
		if last, ended, err = s.gather(from, n); err != nil {
			return false, err
		}
		if uint64(len(last)) >= n || from == first || reader.Interrupted() != nil {
			break
		}
	}
	if s.gap != nil && n > 0 && (uint64(len(last)) < n || uint64(last[0].record.LSN()) < s.gap.From) {
		s.warnGap()
	}
	for _, k := range last {
		if err := s.print(k.record, k.when, k.queues); err != nil {
			return ended, err
		}
	}
	return ended, nil
}

// maxRestrictedTail bounds the bytes of records that a broker's machine holds for a user who is not an administrator.
const maxRestrictedTail = 64 << 20

// gather returns the last n selected records at or after from.
func (s *recordPrinter) gather(from segment.LSN, n uint64) (last []tailRecord, ended bool, err error) {
	reader, size := s.log, 0
	reader.Begin(from)
	s.filter.ForgetFailures() // this pass repeats the last one
	next := 0                 // the oldest, once there are n
	for !s.filter.Done() && reader.NextMessage() {
		if s.filter.Past(reader.LSN(), reader.Time) {
			ended = true
			break
		}
		if n == 0 || reader.LSN() < from || !s.filter.Match(reader.Record(), reader.Time, reader.Queues) {
			continue
		}
		k := tailRecord{bytes.Clone(reader.Record()), reader.Time, slices.Clone(reader.Queues)}
		if reader.Restricted() && size > maxRestrictedTail && n > 1 {
			return nil, false, errors.New("these records are too large; lower --lines, or use 'millrace log cat'")
		}
		if size += len(k.record); uint64(len(last)) < n {
			last = append(last, k)
			continue
		}
		size -= len(last[next].record)
		last[next] = k
		next = (next + 1) % len(last)
	}
	return slices.Concat(last[next:], last[:next]), ended, nil
}

// flush writes the output, which is complete up to a record, and tells a remote caller where it can resume.
func (s *recordPrinter) flush(upTo segment.LSN) error {
	if err := s.out.Flush(); err != nil || !s.job.AtLeader || upTo <= s.reached {
		return err
	}
	s.reached = upTo
	return s.job.Emit(logquery.Frame{After: uint64(upTo)})
}

// resume follows the log after the last record that a remote caller has.
func (s *recordPrinter) resume() error {
	if from := s.log.CompleteFrom(); from > s.reached+1 {
		s.job.Warn(logquery.Skipped, "some of the records %d to %d were removed from the log in the meantime", s.reached+1, from-1)
	}
	s.log.Begin(s.reached)
	return s.follow()
}

// printNew prints the current record of a tail, if it is selected.
func (s *recordPrinter) printNew() error {
	reader := s.log
	switch {
	case !s.job.AtLeader:
		return s.printIfSelected()
	case reader.LSN() <= s.reached:
		return nil
	case reader.ToQueueAfter(segment.LSN(s.job.Scope.Listed)): // only the broker knows whether the user may read it
		return cmp.Or[error](s.flush(reader.LSN()-1), logquery.Again)
	}
	if err := s.printIfSelected(); err != nil || !reader.CheckDue() {
		return err
	}
	return s.flush(reader.LSN())
}

// follow prints new records until Ctrl-C, which is its normal end.
func (s *recordPrinter) follow() error {
	reader := s.log
	again := time.NewTicker(logscan.PollInterval)
	defer again.Stop()
	for {
		for reader.NextMessage() {
			if s.filter.Past(reader.LSN(), reader.Time) {
				return s.end(reader.Finish)
			}
			if err := s.printNew(); err != nil {
				return display.IgnoreClosedPipe(err)
			}
			if s.filter.Done() {
				return s.end(reader.Finish)
			}
		}
		if err := s.flush(reader.LastRead()); err != nil {
			return display.IgnoreClosedPipe(err)
		}
		if reader.Err() != nil {
			return reader.End()
		}
		select {
		case <-s.job.Ctx.Done():
			return s.end(reader.Finish)
		case <-again.C:
		}
		if terminal.Of(s.job.Out).Broken() {
			return nil
		}
		if err := reader.Log.Refresh(); err != nil {
			return err
		}
	}
}
