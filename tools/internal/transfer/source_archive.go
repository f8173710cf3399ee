package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/selection"
)

// archiveMagic begins an archive of any version.
const archiveMagic = "MRARCHV"

// archiveSource reads messages from an archive, or from lines of text.
type archiveSource struct {
	command     *cobra.Command
	delivery    *delivery
	path        string // "-" is standard input
	selected    logquery.Selection
	filtered    bool // a selection flag was given
	skipDamaged bool // --skip-damaged
	plain       bool // --lines
	ordered     bool // record numbers must ascend, because a resume relies on them
	now         time.Time

	input   *input
	reader  messageReader
	lines   *lineReader  // the reader, unless the input is an archive
	head    archive.Head // of the archive that the current message comes from
	part    int          // its number in the file, from 1
	log     int          // changes whenever the messages begin to come from another log
	atStart bool         // the reader has read only the head
	faults  []error
	names   archiveNames
	seen    *logscan.Names // nil unless filtered
	filter  *selection.Filter
	batch   segment.Batch
	queues  []segment.QueueID
}

// messageReader is an [archive.Reader] or a [lineReader].
type messageReader interface {
	Next() (*archive.Message, error)
	Head() archive.Head
	Archives() int
}

// open tells an archive from lines, and reads its head.
func (s *archiveSource) open() (err error) {
	if s.input == nil {
		if s.input, err = openInput(s.command, s.path); err != nil {
			return err
		}
	}
	in := s.input.fromStart()
	begin, err := in.Peek(len(archiveMagic))
	switch isArchive := string(begin) == archiveMagic; {
	case err != nil && err != io.EOF:
	case isArchive && s.plain:
		return command.Usagef("%s is an archive, and not text; leave out --lines", s.path)
	case isArchive:
		s.reader, err = archive.NewReader(in)
	case len(begin) == 0 && !s.plain: // the command before the pipe may have failed
		err = errors.New("the input is empty")
	default:
		s.lines = newLineReader(s, in)
		s.reader, err = s.lines, nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	s.head, s.part, s.atStart = s.reader.Head(), 1, true
	return nil
}

// String returns the archive's path.
func (s *archiveSource) String() string {
	if s.path == "-" {
		return "standard input"
	}
	if path, err := filepath.Abs(s.path); err == nil {
		return path
	}
	return s.path
}

func (s *archiveSource) each(ctx context.Context, fn func(*archive.Message) error) error {
	if !s.atStart {
		if err := s.open(); err != nil {
			return err
		}
	}
	s.atStart, s.faults = false, nil
	switch {
	case s.lines == nil:
		return s.eachSelected(ctx, fn)
	case s.ordered:
		return fmt.Errorf("%s: --progress-file needs an archive, because lines may be in any order", s.path)
	}
	return s.eachSelected(ctx, func(*archive.Message) error { return s.lines.pass(fn) })
}

func (s *archiveSource) eachSelected(ctx context.Context, fn func(*archive.Message) error) error {
	var err error
	if s.filter, err = selection.Compile(&s.selected, s.now, &s.names); err != nil {
		return command.Usage(err)
	}
	s.filter.StopOn(ctx.Done())
	if s.seen = nil; s.filtered {
		s.seen = logscan.NewNames()
	}
	var last republish.Progress
	var copies ancestry
	for n := 0; ; n++ {
		if n%logscan.CheckEvery == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		m, err := s.reader.Next()
		var damage *archive.Damage
		switch {
		case err == io.EOF && s.seen != nil && n > 0: // one without messages has no names
			if err := s.seen.Check(&s.selected); err != nil {
				return fmt.Errorf("%s has %w", s.path, err)
			}
			return nil
		case err == io.EOF:
			return nil
		case s.skipDamaged && errors.As(err, &damage), s.skipDamaged && errors.Is(err, archive.ErrCutOff):
			s.faults = append(s.faults, err)
			if damage == nil {
				return nil
			}
			continue
		case errors.As(err, &damage):
			return fmt.Errorf("%s: %w; use --skip-damaged to skip this part", s.path, err)
		case err != nil:
			return fmt.Errorf("%s: %w", s.path, err)
		}
		if s.entersAnotherLog(m, last.LSN) {
			s.log, copies = s.log+1, ancestry{}
		}
		s.seen.AddMessage(m)
		if s.ordered && last.Covers(m) {
			return fmt.Errorf("%s: record %d follows record %d: archives that were joined out of order, or come from different logs, "+
				"cannot be resumed; replay each with its own progress file", s.path, m.LSN, last.LSN)
		}
		last.LSN, last.Following = m.LSN, m.Following
		if s.filtered {
			m.Original = copies.follow(m.LSN, m.Original, m.Flags)
		}
		if s.filtered && !s.match(m) {
			if err := cmp.Or(s.filter.Err(), ctx.Err()); err != nil {
				return err
			}
			continue
		}
		copies.selected.Add(uint64(m.LSN))
		if err := fn(m); err != nil {
			return err
		}
	}
}

// entersAnotherLog takes the head of a message's archive, and reports whether its record number cannot be compared with the last one. That
// happens at the next shard, and at a joined archive that does not continue the one before.
func (s *archiveSource) entersAnotherLog(m *archive.Message, last segment.LSN) bool {
	source := s.head.Source
	if part := s.reader.Archives(); part != s.part {
		s.part, s.head = part, s.reader.Head()
	}
	return m.LSN < last || s.head.Source != source
}

// match applies the filter, for which it rebuilds the message's record.
func (s *archiveSource) match(m *archive.Message) bool {
	s.queues = s.queues[:0]
	for _, name := range m.Queues {
		s.queues = append(s.queues, segment.QueueID(s.names.number(name)))
	}
	s.batch.Reset()
	s.batch.BeginPublish(&segment.PublishHead{
		Time: m.Time.UnixMilli(), Flags: m.Flags, VHost: uint32(s.names.number(m.VHost)), Queues: s.queues,
		Keys: amqp.MakeKeys(m.Exchange, m.Key), Header: m.Header, BodySize: len(m.Body),
	})
	s.batch.AppendBody(m.Body)
	s.batch.EndPublish()
	if s.batch.Err() != nil {
		return false
	}
	sealed := s.batch.Seal(max(m.LSN, 1), 0, m.Time.UnixMilli(), 0)
	record, err := segment.RecordAt(sealed, segment.BatchHeaderSize)
	return err == nil && s.filter.Match(record, m.Time, s.queues)
}

// finish reports the damage that was skipped.
func (s *archiveSource) finish() error {
	if s.input != nil {
		s.input.close()
	}
	if s.filter != nil {
		_ = logscan.JobOf(s.command, nil, "").ReportFilter(s.filter) // each has returned it
	}
	for _, fault := range s.faults {
		display.Warn(s.command, "%s: %s", s.path, fault)
	}
	if len(s.faults) > 0 {
		return command.ErrFaults
	}
	return nil
}

// archiveNames assigns ids to names, because records have only ids.
type archiveNames struct {
	names   []string
	numbers map[string]int
}

func (a *archiveNames) number(name string) int {
	if n, ok := a.numbers[name]; ok {
		return n
	}
	if a.numbers == nil {
		a.numbers = map[string]int{}
	}
	a.names = append(a.names, name)
	a.numbers[name] = len(a.names)
	return len(a.names)
}

func (a *archiveNames) name(n uint64) (string, bool) {
	if n < 1 || n > uint64(len(a.names)) {
		return "", false
	}
	return a.names[n-1], true
}

// QueueName implements [selection.Names].
func (a *archiveNames) QueueName(id segment.QueueID) (string, bool) { return a.name(uint64(id)) }

// VHostName implements [selection.Names].
func (a *archiveNames) VHostName(id uint32) (string, bool) { return a.name(uint64(id)) }
