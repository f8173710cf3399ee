package history

import (
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// Restore is an operation that has put older messages into a queue.
type Restore struct {
	LSN   segment.LSN `json:"lsn"`
	Cause string      `json:"cause"` // undo, backfill, rescue or seek
	By    string      `json:"by,omitempty"`

	time time.Time
}

// restoreOf returns the operation whose batch has a queue's restore record, or nil if compaction has removed it.
func (t *Topology) restoreOf(id segment.QueueID, when time.Time) *Restore {
	if q := t.queues[id]; q != nil && q.restore != nil && q.restore.time.Equal(when) {
		return q.restore
	}
	return nil
}

// Seek is a seek of a queue, or the undo of one.
type Seek struct {
	LSN  segment.LSN `json:"lsn"`
	To   string      `json:"to"` // in RFC 3339
	By   string      `json:"by"`
	Undo bool        `json:"undo,omitempty"`
}

// readSeek returns nil for a restore that has another cause.
func readSeek(f *schema.Fields, lsn segment.LSN) *Seek {
	if !f.Has("seek_to") {
		return nil
	}
	return &Seek{LSN: lsn, To: f.Text("seek_to"), By: schema.Optional[string](f, "by"), Undo: f.Text("cause") == "undo"}
}

// seekOf returns the seek whose batch has a restore or settle record, or nil. The records of a batch are consecutive, so a gap means
// that compaction may have removed the record of another restore.
func (t *Topology) seekOf(r segment.Record) *Seek {
	if t.seek != nil && r.LSN() == t.seekEnd {
		return t.seek
	}
	return nil
}

// followSeek notes how far the batch of the last seek goes.
func (t *Topology) followSeek(r segment.Record) {
	if t.seek == nil || r.LSN() != max(t.seekEnd, t.seek.LSN)+1 {
		return
	}
	if r.Kind() == segment.KindRestore || r.Kind() == segment.KindSettle && r.SettleReason() == segment.SettleSeek {
		t.seekEnd = r.LSN()
	}
}
