package tools

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

// moment is a record or a time, or neither: the end of the log.
type moment struct {
	lsn  segment.LSN
	time time.Time
}

// parseMoment reads the value of --at. Relative times count from now.
func parseMoment(text string, now time.Time) (at moment, err error) {
	if text != "" {
		at.lsn, at.time, err = selection.PlaceAt("--at", text, now)
	}
	return at, command.Usage(err)
}

// before reports whether the moment is before a record.
func (m moment) before(lsn segment.LSN, when time.Time) bool {
	return m.lsn != 0 && lsn > m.lsn || !m.time.IsZero() && when.After(m.time)
}

// goTo reads as much of the log as tells what existed at a moment, and returns the last record of that.
func (p *past) goTo(at moment) (last history.Moment, err error) {
	from := p.reader.Last()
	switch {
	case at.lsn != 0:
		from = min(from, at.lsn)
	case !at.time.IsZero():
		from = max(p.reader.Find(at.time), 2) - 1 // the one before: its file tells what there was
	}
	p.begin(from)
	for p.until = at; p.next(); {
		last = history.Moment{LSN: p.lsn(), Time: p.when}
	}
	return last, p.reached(last)
}

// reached returns why a moment could not be reached, if no record is the last before it.
func (p *past) reached(last history.Moment) error {
	switch {
	case p.interrupted() != nil:
		return p.interrupted()
	case p.reader.Last() == 0:
		return errEmpty
	case last.LSN == 0:
		return fmt.Errorf("the log no longer goes back to that time: its first record is %d", p.reader.First())
	}
	return nil
}

// goToEnd reads the newest topology. It ignores faults, which the caller meets again if it reads those records.
func (p *past) goToEnd() {
	faults := p.faults
	for p.begin(p.reader.Last()); p.next(); {
	}
	p.faults = faults
}
