package state

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Whether a record is pinned depends on that record alone. A replay may meet it with a newer state than the leader had.

// pinChange pins the messages that the change in record lsn has removed, or the transfers that it has reversed.
func (h *Host) pinChange(c *Change, lsn segment.LSN, at int64) {
	l := pins.Loss{Record: lsn, VHost: h.ID, Queue: c.Queue.ID, Routine: c.Routine, Command: c.Command}
	part := schema.DefinedColdPart(c.Definition)
	l.Cold = part.Last() != nil || part != nil && c.Op == schema.NoteRemoval // an earlier limit may have taken all runs
	span, removes := removedSpan(c.Removal)
	if !removes && l.Cold { // the target keeps the fragments only as long as the loss is listed
		span, removes = segment.Range{From: lsn, To: lsn}, true
	}
	switch {
	case removes && c.Op == schema.DeleteQueue: // more messages may have arrived since they were listed
		l.Span, l.Name, l.Time = segment.Range{From: span.From, To: lsn}, c.Queue.Name, at
		if c.Bounded {
			l.Name = pins.Unnamed
		}
	case removes && c.Op == schema.NoteRemoval && c.Note.How == schema.Limited:
		l.Kind, l.Span = pins.Limited, span
	case removes && c.Exchange.Name != "": // likewise
		l.Span = segment.Range{From: span.From, To: lsn}
	case removes:
		l.Span = span
	case c.Op == schema.RestoreQueue && c.Restore.Cause == Undo:
		l.Kind, l.Span = pins.Undone, c.Restore.Undoes
	default:
		return
	}
	h.of.changeHistory(func(kept *History) { kept.Pins.Add(l, at) })
}

// pinListed pins the messages of a restore record, or of a settle record by which an operator has removed them. Rejections, expiries and
// drops are not pinned: applications cause those at the rate of their traffic.
func (s *State) pinListed(r segment.Record) {
	l := pins.Loss{Record: r.LSN(), VHost: r.VHost()}
	switch {
	case r.Kind() == segment.KindRestore:
		restore, _ := r.Restore() // a malformed one lists nothing
		l.Kind, l.Queue, l.Span = pins.Restored, restore.Queue, restore.Messages.Span()
	case r.Kind() == segment.KindSettle && (r.SettleReason() == segment.SettleCancel || r.SettleReason() == segment.SettleSeek):
		settled, _ := r.Settle() // likewise
		l.Queue = settled.Queue
		for span := range settled.Ranges() {
			l.Span = segment.Range{From: min(cmp.Or(l.Span.From, span.From), span.From), To: max(l.Span.To, span.To)}
		}
	default:
		return
	}
	s.changeHistory(func(kept *History) { kept.Pins.Add(l, r.Time()) })
}

// pinStranded pins a message whose route names a deleted queue, if a prepared transaction has committed it.
func (s *State) pinStranded(r segment.Record, deleted segment.QueueID) {
	if commitsHeld(r) {
		l := pins.Loss{Kind: pins.Stranded, Record: r.LSN(), VHost: r.VHost(), Queue: deleted, Span: segment.Range{From: r.LSN(), To: r.LSN()}}
		s.changeHistory(func(kept *History) { kept.Pins.Add(l, r.Time()) })
	}
}

// pinCommitted calls pinStranded for a batch that the log has taken. The caller must hold the append lock and the state lock.
func (b *Batch) pinCommitted() {
	for place := range b.publishes {
		queues := b.publishes[place].queues
		if i := slices.IndexFunc(queues, (*queue.Queue).Deleted); i >= 0 {
			b.host.of.pinStranded(b.Record(place), queues[i].ID)
		}
	}
}

// HistoryTimes returns the queues that have a history-time, without their edges.
func (s *State) HistoryTimes() (queues []pins.Queue) {
	for _, h := range s.Hosts() {
		if !h.hadHistoryTime.Load() {
			continue
		}
		for q := range h.QueuesInTurn {
			if keep := q.Rules().HistoryTime; keep > 0 && !q.Exclusive {
				queues = append(queues, pins.Queue{ID: q.ID, VHost: h.ID, Name: q.Name, Keep: keep})
			}
		}
	}
	return queues
}

// ArrivalsIn calls [Arrivals.Within].
func (h *Host) ArrivalsIn(r segment.Range, queues []pins.Queue) []segment.Range {
	return h.of.Arrivals.Within(r, queues)
}
