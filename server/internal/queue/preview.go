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
