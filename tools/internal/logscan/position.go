package logscan

import (
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Position is a record or a time. The zero value is the end of the log.
type Position struct {
	LSN  segment.LSN
	Time time.Time
}

// ParsePosition reads the value of --at. Relative times count from now.
func ParsePosition(text string, now time.Time) (at Position, err error) {
	if text != "" {
		at.LSN, at.Time, err = selection.PlaceAt("--at", text, now)
	}
	return at, command.Usage(err)
}

// before reports whether the position is before a record.
func (m Position) before(lsn segment.LSN, when time.Time) bool {
	return m.LSN != 0 && lsn > m.LSN || !m.Time.IsZero() && when.After(m.Time)
}

// GoTo reads the topology as of a position, and returns the last record before it.
func (r *Reader) GoTo(at Position) (last history.Moment, err error) {
	from := r.Log.Last()
	switch {
	case at.LSN != 0:
		from = min(from, at.LSN)
	case !at.Time.IsZero():
		from = max(r.Log.Find(at.Time), 2) - 1 // the previous record, whose file has the topology of that time
	}
	r.Begin(from)
	for r.until = at; r.Next(); {
		last = history.Moment{LSN: r.LSN(), Time: r.Time}
	}
	return last, r.checkReached(last)
}

// checkReached returns an error if the read was interrupted or found no record.
func (r *Reader) checkReached(last history.Moment) error {
	switch {
	case r.Interrupted() != nil:
		return r.Interrupted()
	case r.Log.Last() == 0:
		return ErrEmpty
	case last.LSN == 0 && r.CompleteFrom() == 1:
		return logquery.BeforeHistory.Errorf("that time is before the log's first record, of %s", display.Time(r.Time))
	case last.LSN == 0:
		return logquery.BeforeHistory.Errorf("the log no longer goes back to that time: its first record is %d", r.Log.First())
	}
	return nil
}

// GoToEnd reads the newest topology. It ignores faults, which the caller meets again if it reads those records.
func (r *Reader) GoToEnd() {
	faults := r.faults
	r.Begin(r.Log.Last())
	r.cursor.Sift(max(r.Log.Last(), 1)-1, newSieves(r, noMessages)...) // LastRead must be the last record
	for r.Next() {
	}
	r.faults = faults
}
