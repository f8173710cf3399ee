package past

import (
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Schedules remembers where the log has scheduled messages, so that not every seek and timed backfill reads the whole history to find
// them. One restore at a time may use it. The zero value has read nothing.
type Schedules struct {
	next  segment.LSN // the first record that has not been read
	spans []scheduledSpan
}

// scheduledSpan is up to spanRecords records, the first of which schedules a message.
type scheduledSpan struct {
	first  segment.LSN
	latest int64 // due time, in ms
}

const spanRecords = 1 << 14

// firstDue returns a record before which the history schedules no message for a time in ms or later. It looks no further than end.
func (h History) firstDue(at int64, end segment.LSN) (segment.LSN, error) {
	s, complete := h.Schedules, h.complete()
	s.spans = slices.DeleteFunc(s.spans, func(span scheduledSpan) bool { return span.first+spanRecords <= complete })
	s.next = max(s.next, complete)
	cursor := h.Log.Cursor(s.next)
	defer cursor.Close()
	for add := s.add; s.next < end && cursor.Next() && cursor.LSN() == s.next && cursor.Use(add) == nil; s.next++ {
		select {
		case <-h.Stop:
			return 0, errStopped
		default:
		}
	}
	if i := slices.IndexFunc(s.spans, func(span scheduledSpan) bool { return span.latest >= at }); i >= 0 {
		return s.spans[i].first, nil
	}
	return s.next, nil // if a record could not be read, the caller's walk meets it too
}

func (s *Schedules) add(r segment.Record) error {
	due, err := latestDue(r)
	switch n := len(s.spans); {
	case due == 0:
	case n > 0 && r.LSN() < s.spans[n-1].first+spanRecords:
		s.spans[n-1].latest = max(s.spans[n-1].latest, due)
	default:
		s.spans = append(s.spans, scheduledSpan{r.LSN(), due})
	}
	return err
}

// latestDue returns the latest due time of the messages that a record publishes or restores, or 0.
func latestDue(r segment.Record) (due int64, err error) {
	switch r.Kind() {
	case segment.KindPublish:
		p, err := r.Publish()
		return p.Due(), err
	case segment.KindRestore:
		restore, err := r.Restore()
		for m := range restore.Messages.All {
			due = max(due, m.Due)
		}
		return due, err
	}
	return 0, nil
}
