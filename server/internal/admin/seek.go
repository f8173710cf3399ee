package admin

import (
	"fmt"
	"time"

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
	answer := object{
		"queue": r.names["queue"], "to": state.SeekTime(s.To), "messages": s.Forecast.Staying, "bytes": s.Forecast.StayingBytes,
		"unacked_left_out": s.Removed.Unacked, "repeats_left_out": s.Repeats, "expired_left_out": s.Expired + s.Forecast.Expired, "dry_run": dryRun,
		"messages_removed": s.Removed.Count, "messages_replaced": s.Forecast.Replaced, "waiting_left_out": s.Removed.Waiting, "no_dry_run": s.NoDryRun,
	}
	if s.Record != 0 {
		answer["record"] = s.Record
	}
	return answer, nil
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
