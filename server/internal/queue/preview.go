package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Previewed has the properties of a message on which length limits and last values depend, for a dry run.
type Previewed struct {
	LSN    segment.LSN
	Key    Key // its last-value key; at most NoKey if it has none
	Size   uint32
	Level  byte
	Spared bool // the length limits ignore it
}

func (q *Queue) preview(l *lane, e *index.Entry) Previewed {
	m := Previewed{LSN: e.LSN, Size: e.Size, Level: l.Level()}
	m.Spared = (e.Wait.Retried() || e.Wait.Kind() == segment.WaitParked) && q.limits.sparesRetried()
	if q.keys.hasLastValues() {
		m.Key = q.keys.of(l.entry(e))
	}
	return m
}

// PreviewReady describes a batch of ready messages, starting at a record, in log order.
func (q *Queue) PreviewReady(from segment.LSN) (found []Previewed, _ error) {
	for !q.deleted && len(found) < scanBatch {
		l, e, _ := q.lanes.seek(from, readyStates)
		if l == nil {
			break
		}
		found, from = append(found, q.preview(l, &e)), e.LSN+1
	}
	return found, q.Err()
}

// Preview describes a message in any state.
func (q *Queue) Preview(lsn segment.LSN) (Previewed, bool) {
	if !q.deleted {
		if l, e, _ := q.lanes.lookup(lsn); l != nil {
			return q.preview(l, &e), true
		}
	}
	return Previewed{}, false
}

// LevelOf returns the priority level that a new message would get.
func (q *Queue) LevelOf(m *Message) byte {
	return levelOf(m, q.rules.MinPriority, q.rules.MaxPriority, q.normalPriority())
}

// Ready stands for the messages that do not wait, where a function takes [WaitStates].
const Ready WaitStates = readyStates

// Count returns the number of ready messages, or of those that wait for one of some reasons.
func (q *Queue) Count(in WaitStates) int {
	if in == Ready {
		return q.Ready()
	}
	n, _ := q.waits.count(in)
	return n
}

// CountAfter is Count for a batch of the messages after a record. reached is the batch's last record, or 0 if no batch follows.
func (q *Queue) CountAfter(after segment.LSN, in WaitStates) (n int, reached segment.LSN) {
	if q.deleted {
		return 0, 0
	}
	for e := range q.lanes.scan(after+1, in, scanBatch) {
		if n++; n == scanBatch {
			reached = e.LSN
		}
	}
	return n, reached
}
