package transfer

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
)

// liveSource is a log that can be followed.
type liveSource interface {
	// follow calls fn for each selected message from a record on, until fn or ctx ends it. With 0 it begins where the selection does, or
	// else at the end of the log. It passes marks too: one before the first message, and others whenever it has made progress.
	follow(ctx context.Context, from segment.LSN, fn func(*archive.Message) error) error
}

// isMark reports whether m is no message, but says that all up to its record have been passed on. It has the time of that record, or none
// if the log no longer has it.
func isMark(m *archive.Message) bool { return len(m.Header) == 0 }

// maxFollowedCopies bounds the links between copies that a follower remembers.
const maxFollowedCopies = 1 << 20

func (s *logSource) follow(ctx context.Context, from segment.LSN, fn func(*archive.Message) error) error {
	if from != 0 {
		s.selected.Since, s.selected.From = "", fmt.Sprint(from)
	}
	if s.held || selection.NeedsOutcomes(&s.selected) {
		return command.Usagef("--follow cannot select by outcomes or by the contents of queues, which are not known for a new message")
	}
	if err := s.open(); err != nil {
		return err
	}
	r := s.reader
	if from = r.Log.Last() + 1; s.selected.Since != "" || s.selected.From != "" {
		if gap := r.Gap(s.filter, &s.selected); gap != nil {
			return errOvertaken(segment.LSN(gap.From))
		}
		from = min(max(s.filter.Start(r.Log.Find), 1), from)
	}
	f := logFollower{logSource: s, fn: fn, last: from - 1, complete: r.CompleteFrom()}
	r.Begin(f.last)
	for polls := time.Tick(logscan.PollInterval); ; {
		if err := cmp.Or(f.mark(), ctx.Err()); err != nil {
			return err
		}
		if err := f.readToEnd(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-polls:
		}
		if err := r.Log.Refresh(); err != nil {
			return err
		}
	}
}

func errOvertaken(complete segment.LSN) error {
	return fmt.Errorf("the history has moved past this replay's place, and is complete only from record %d; "+
		"to go on with a gap, remove the progress file and start with --from %[1]d", complete)
}

// logFollower reads a log that grows.
type logFollower struct {
	*logSource
	fn       func(*archive.Message) error
	last     segment.LSN      // the last record that was read, or that precedes the first
	complete segment.LSN      // from here on, a missing record is a gap in the history
	marked   *archive.Message // the last mark; nil before the first
	copies   ancestry
}

// mark passes on a mark for the last record, unless that would repeat the last mark. It reads the time again, because a restore, a power
// cut or another leader may have given the record's number to a new one.
func (f *logFollower) mark() error {
	m := &archive.Message{LSN: f.last}
	for cursor, found := range f.reader.Lookup(slices.Values([]segment.LSN{f.last})) {
		if found && !f.reader.File(f.last).Compacted() { // compaction does not keep the times of batches
			m.Time = cursor.Time()
		}
	}
	if m.LSN = min(m.LSN, f.reader.Log.Last()); f.marked != nil && f.marked.LSN == m.LSN && f.marked.Time.Equal(m.Time) {
		return nil
	}
	f.marked = m
	return f.fn(m)
}

// readToEnd passes on the messages that the log has now, and marks their end.
func (f *logFollower) readToEnd() error {
	r, first := f.reader, f.last+1
	for r.NextMessage() {
		if r.LSN() < first {
			continue
		}
		if r.LSN() > max(f.last+1, f.complete) {
			return errOvertaken(max(r.LSN(), r.CompleteFrom()))
		}
		if f.job.AtLeader && r.ToQueueAfter(segment.LSN(f.job.Scope.Listed)) {
			return cmp.Or[error](f.mark(), logquery.Again) // only the broker knows whether the user may read that queue
		}
		f.last = r.LSN()
		if err := f.offer(); err != nil {
			return err
		}
		if r.CheckDue() {
			if err := f.mark(); err != nil {
				return err
			}
		}
	}
	if err := cmp.Or(r.Interrupted(), r.Err()); err != nil {
		return err
	}
	return f.mark()
}

// offer passes on the current record if it is a selected message.
func (f *logFollower) offer() error {
	r := f.reader
	record := r.Record()
	if record.Kind() != segment.KindPublish {
		return nil
	}
	if f.copies.nearest.Len() >= maxFollowedCopies {
		f.copies = ancestry{}
	}
	original := f.copies.follow(r.LSN(), logscan.OriginalOf(record), record.Flags())
	if r.IsInternal() || !f.filter.Match(record, r.Time, r.Queues) {
		return f.filter.Err()
	}
	f.copies.selected.Add(uint64(r.LSN()))
	return f.emit(func(m *archive.Message) error {
		if err := r.Former.Refuse(m.VHost); err != nil {
			return err
		}
		return f.fn(m)
	}, original, nil)
}

// writeLive follows a log for a remote caller. Each message or mark is its size in 4 bytes, followed by its encoding in an archive.
func writeLive(ctx context.Context, to io.Writer, s *logSource) error {
	out := bufio.NewWriterSize(to, 64<<10)
	var encoded []byte
	return s.follow(ctx, 0, func(m *archive.Message) error {
		encoded = archive.AppendMessage(append(encoded[:0], 0, 0, 0, 0), m)
		binary.BigEndian.PutUint32(encoded, uint32(len(encoded)-4))
		if _, err := out.Write(encoded); err != nil || !isMark(m) {
			return err
		}
		return out.Flush()
	})
}

// errLiveEnded says that the output of writeLive has ended, perhaps within a message.
var errLiveEnded = errors.New("the broker has stopped following its log")

// readLive reverses writeLive.
func readLive(in io.Reader, fn func(*archive.Message) error) error {
	for size := make([]byte, 4); ; {
		if _, err := io.ReadFull(in, size); err != nil {
			return errLiveEnded
		}
		want := int64(binary.BigEndian.Uint32(size))
		encoded, err := io.ReadAll(io.LimitReader(in, want)) // it allocates only for what arrives
		if err != nil || int64(len(encoded)) < want {
			return errLiveEnded
		}
		m, err := archive.ParseMessage(encoded)
		if err == nil {
			err = fn(m)
		}
		if err != nil {
			return err
		}
	}
}
