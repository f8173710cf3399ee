package queue

import (
	"math"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Excess estimates what other rules would take from a queue at once. It assumes that all messages have the same size.
type Excess struct {
	Messages int // that the queue has
	Expired  int
	Dropped  int  // of the others, for a length limit
	Doubtful int  // further cold messages that may expire, since only the bucket knows their times
	Cold     bool // the queue is a stream that has had a cold part, so that an undo is possible
	// Limits says that the rules are stricter, so more may follow. Expires says that they would delete the unused queue sooner.
	Limits, Expires bool
}

// isLower reports whether a limit is stricter than another. Negative values are no limit.
func isLower(limit, than int64) bool { return limit >= 0 && (than < 0 || limit < than) }

// ExcessUnder returns what a queue would lose under other rules. firstYounger is the first record of the log within their MaxAge,
// and now is in ms. The caller must hold the state lock.
func (ls *Limits) ExcessUnder(next *Rules, firstYounger segment.LSN, now int64) Excess {
	e := ls.localExcessUnder(next, firstYounger)
	parts := ls.q.stream.Parts()
	e.Cold = ls.q.stream != nil && ls.q.stream.State().Cold != nil
	if e.Messages += ls.q.stream.ColdMessages(); !parts.BeginsCold() || !e.Limits {
		return e
	}
	var expired, most, dropped int
	if next.MaxAge > 0 {
		expired, most = coldOlderThan(ls.q.stream.State().Cold, now-next.MaxAge)
	}
	if over := parts.ColdBytes + parts.LocalBytes - next.MaxBytes; next.MaxBytes >= 0 && over > 0 {
		dropped = int(math.Ceil(min(float64(over)/float64(parts.ColdBytes), 1) * float64(parts.ColdMessages)))
	}
	if e.Expired > 0 { // the cold messages are older still
		expired = parts.ColdMessages
	}
	e.Expired, e.Dropped, e.Doubtful = e.Expired+expired, e.Dropped+max(dropped-expired, 0), max(most-max(expired, dropped), 0)
	return e
}

// localExcessUnder is ExcessUnder for the messages on local disks.
func (ls *Limits) localExcessUnder(next *Rules, firstYounger segment.LSN) (e Excess) {
	q := ls.q
	now := q.rules
	ages := q.Stream && next.MaxAge > 0 && (now.MaxAge <= 0 || next.MaxAge < now.MaxAge) // a shorter TTL spares queued messages
	shortens := next.limited() && (now.Rejects || !q.Stream && isLower(next.MaxLength, now.MaxLength) || isLower(next.MaxBytes, now.MaxBytes))
	e.Limits = ages || shortens
	e.Expires = next.Expires > 0 && (now.Expires == 0 || next.Expires < now.Expires) && q.Consumers() == 0
	messages, bytes := ls.Length()
	if e.Messages = messages + q.stream.bundled(); messages == 0 || !e.Limits {
		return e
	}
	var expired, dropped float64 // shares of the messages
	if ages {
		old := make([]index.Share, 1)
		for level := range q.Levels() {
			level.Spread([]segment.LSN{max(firstYounger, 1) - 1}, old)
		}
		expired = min(float64(old[0].Records)/float64(messages), 1)
	}
	if next.limited() && next.MaxLength >= 0 {
		dropped = max(1-float64(next.MaxLength)/float64(messages), 0)
	}
	if next.limited() && next.MaxBytes >= 0 && bytes > next.MaxBytes {
		dropped = max(dropped, 1-float64(next.MaxBytes)/float64(bytes))
	}
	if q.Stream { // it loses whole segments, but never its last
		segments := float64(bytes) / float64(max(next.SegmentBytes, 1))
		most := max(math.Ceil(segments)-1, 0)
		expired, dropped = min(math.Floor(expired*segments), most)/max(segments, 1), min(math.Ceil(dropped*segments), most)/max(segments, 1)
	}
	e.Expired = int(math.Round(expired * float64(e.Messages)))
	e.Dropped = max(int(math.Round(dropped*float64(e.Messages)))-e.Expired, 0)
	return e
}
