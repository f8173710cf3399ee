package admin

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// seekQueue moves a queue backwards or forwards to a time.
func seekQueue(r *request) (any, error) {
	c, b, err := r.callerAndBody()
	if err != nil {
		return nil, err
	}
	b.need("to")
	to, dryRun := b.moment("to"), b.flag("dry_run", false)
	asked := fmt.Sprintf("%.100s", b.text("to_text"))
	if b.fault != nil {
		return nil, b.fault
	}
	if _, err := r.queue(); err != nil {
		return nil, err
	}
	s, err := c.SeekAsAsked(r.names["queue"], asked, to, dryRun)
	if err != nil {
		return nil, err
	}
	f := s.Forecast
	return objectOf(api.Seek{
		QueueRestore: api.QueueRestore{
			Restore: api.Restore{DryRun: dryRun, NoDryRun: s.NoDryRun, Replaced: f.Replaced},
			Queue:   r.names["queue"], Messages: f.Staying, Bytes: f.StayingBytes, RepeatsLeftOut: s.Repeats, ExpiredLeftOut: s.Expired + f.Expired,
		},
		To: state.SeekTime(s.To), Record: uint64(s.Record), Removed: s.Removed.Count, UnackedLeftOut: s.Removed.Unacked, WaitingLeftOut: s.Removed.Waiting,
	}), nil
}

// moment reads a time in RFC 3339, or in milliseconds since 1970, and cuts it to the millisecond.
func (b *body) moment(name string) time.Time {
	var t time.Time
	if text, ok := b.fields[name].(string); ok {
		t, _ = time.Parse(time.RFC3339, text) // zero after an error
	} else {
		t = time.UnixMilli(b.number(name, -1))
	}
	if year := t.UTC().Year(); year < 1970 || year > 9999 {
		b.wrong(name, "a time from 1970 on, such as \"2026-01-02T15:04:05.678Z\", or milliseconds since 1970")
	}
	return t.Truncate(time.Millisecond)
}
