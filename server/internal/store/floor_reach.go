package store

import (
	"time"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/segment"
)

// Kept says how far back one kind of history reaches.
type Kept struct {
	Since  time.Time
	Wanted time.Duration // 0 if no time is configured
	// Short says that a lack of space has removed records that are younger than Wanted. A new log or a raised setting is not short.
	Short bool
}

// HistoryReach is a snapshot of how far back the log reaches.
type HistoryReach struct {
	Messages, Undo, Audit Kept
	// Crowded says that some losses cannot be undone for their whole time, because there were more than [pins.MaxLosses].
	Crowded bool
	// ShortVoters is empty if a majority is short too, because history is then given up at once.
	ShortVoters []ShortVoter
	// Lacks is the bytes that history and pins must give up for publishers at present.
	Lacks int64
	// KeepsHistory is false if the broker is configured to keep none.
	KeepsHistory bool

	pins     pins.Set
	complete pins.Edge
	now      int64
}

// Reach returns the reach that the logged floor guarantees. Older records may remain until they are compacted.
func (h *HistoryFloor) Reach() *HistoryReach {
	kept, d := h.state.History(), h.disk.deciding(unlimited)
	r := &HistoryReach{pins: kept.Pins, now: h.cfg.Now(), complete: fileEdge(h.log, max(kept.Floor, h.log.TotalsFrom(0).LastCompacted+1))}
	if r.complete.Time <= 0 { // its file has no record yet
		r.complete.Time = r.now
	}
	r.Messages = r.kept(pins.Edge{Short: h.cfg.RetainTime > 0 && r.complete.Record > 1 && limitsHistory(d)}, h.cfg.RetainTime)
	r.Undo, r.Audit = r.kept(r.pins.Undo, 0), r.kept(r.pins.Audit, AuditTime)
	if r.KeepsHistory = h.cfg.RetainBytes > 0 || h.cfg.RetainTime > 0; r.KeepsHistory {
		r.Undo = r.kept(r.pins.Undo, h.cfg.UndoTime)
		if r.pins.UndoCut != 0 && r.now-r.pins.UndoCut < h.cfg.UndoTime.Milliseconds() {
			r.Undo.Short = r.Undo.Short || r.pins.HasCuts()
			r.Crowded = !r.Undo.Short && r.pins.MayHaveEvicted()
		}
	}
	r.Lacks = d.lacks()
	if r.Lacks == 0 && !h.yielding.exhausted.Load() {
		r.ShortVoters = h.disk.shortVoters()
	}
	return r
}

// limitsHistory reports whether the disk may be what limits the complete history, whose size swings around the comfortable room.
func limitsHistory(d diskSpace) bool { return d.room < d.comfortable()+d.comfortable()/2 }

// kept describes a pin's edge, or the complete history's if that is older.
func (r *HistoryReach) kept(e pins.Edge, wanted time.Duration) Kept {
	if !e.Covers(r.complete.Record) {
		e.Time = r.complete.Time
	}
	// Earlier records of the edge's millisecond may be gone.
	return Kept{Since: time.UnixMilli(e.Time + 1), Wanted: wanted, Short: e.Short && r.now-e.Time < wanted.Milliseconds()}
}

// QueueSince returns the time since which the log has all messages of a queue. ids are its predecessors, followed by the queue.
func (r *HistoryReach) QueueSince(ids []segment.QueueID) time.Time {
	return r.kept(r.pins.Lineage(ids, r.complete), 0).Since
}

// ShortQueues yields the queues whose history-time is not kept. Some may have been deleted.
func (r *HistoryReach) ShortQueues(yield func(pins.Queue, Kept) bool) {
	for _, q := range r.pins.Queues {
		if k := r.kept(q.From, time.Duration(q.Keep)*time.Millisecond); k.Short && !yield(q, k) {
			return
		}
	}
}
