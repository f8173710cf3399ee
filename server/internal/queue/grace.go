package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// A message that a consumer takes at once neither expires nor counts towards a length limit (TTL-04, LEN-05). That must also hold while the
// consumer waits for the broker: for its selector, a message's size, the horizon, or a sync. In a busy queue some message
// always waits like that, so the rules are not suspended. Instead expiry runs late by the length of the wait, and the limits leave out those messages.

// grace is the state of a queue in which a consumer with room waits for the broker.
type grace struct {
	from  segment.LSN // the oldest message that it may yet take
	since int64       // the earliest time at which it may have begun to wait for one, in ms

	// The messages after mark have arrived at markedAt or later.
	mark     segment.LSN
	markedAt int64
}

// Beyond these bounds a consumer counts as too slow, and the rules apply.
const (
	graceTime     = 5000 // ms
	graceMessages = turnBudget
	graceBytes    = 64 << 20
)

// setGrace follows a hand-out. from is the oldest message that a consumer may yet take, or EveryRecord.
func (q *Queue) setGrace(from segment.LSN, now int64) {
	switch g := q.grace; {
	case from == EveryRecord:
		q.grace = nil
	case g == nil:
		q.grace = &grace{from, now, q.lanes.lastPushed(), now}
	case from > g.mark:
		*g = grace{from, min(g.markedAt, now), q.lanes.lastPushed(), now}
	default: // each publisher brings its own time, so now can fall
		g.from, g.since, g.markedAt = from, min(g.since, now), min(g.markedAt, now)
	}
}

func (g *grace) oldest() segment.LSN { return g.from }

// backdate lets the grace begin as early as graceTime allows.
func (g *grace) backdate(now int64) { g.since = now - graceTime }

// earliestDeadline returns the earliest deadline with which a message may still be delivered. g may be nil.
func (g *grace) earliestDeadline(now int64) int64 {
	if g == nil {
		return now
	}
	return max(min(g.since, now), now-graceTime)
}

// expiryOf returns when a message with a deadline expires, unless the grace ends sooner. g may be nil.
func (g *grace) expiryOf(deadline int64) int64 {
	if g == nil || deadline < g.since {
		return deadline
	}
	return deadline + graceTime + 1
}

// allowance returns by how much the queue may exceed its length limits during the grace. g may be nil.
func (g *grace) allowance(q *Queue) (messages int, bytes int64) {
	if g == nil || !q.limits.exceeded() {
		return 0, 0
	}
	overMessages, overBytes := q.limits.excess()
	if next := q.lanes.first(); next != nil && !q.rules.DropsLowest {
		if e, _ := next.Peek(); e.LSN >= g.from { // it would be the first to be dropped
			return graceMessages, graceBytes
		}
	}
	for l := range q.lanes.each {
		for from := g.from; (messages < overMessages || bytes < overBytes) && messages < graceMessages && bytes < graceBytes; {
			e, state := l.Seek(from, index.StateReady)
			if state == 0 {
				break
			}
			from, messages, bytes = e.LSN+1, messages+1, bytes+int64(e.Size)
		}
	}
	return messages, bytes
}
