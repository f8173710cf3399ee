package state

import (
	"cmp"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A restore puts older messages into a queue without writing them again. Publishing them again would store them twice and put them after
// newer ones. Undo, backfill, rescue and seek are all restores.
//
// A restore is one batch: a topology record with the cause, followed by records that list the messages. Snapshots repeat that the queue had
// a restore, because compaction must know, and so that versions without restores reject the log.

// Cause is why messages are restored.
type Cause string

// The causes of a restore.
const (
	Undo     Cause = "undo"
	Backfill Cause = "backfill"
	Rescue   Cause = "rescue"
	Seek     Cause = "seek"
)

// Restore holds the details of a [schema.RestoreQueue] change.
type Restore struct {
	Cause  Cause
	Undoes segment.Range // the records that an undo reverses
	// Incomplete says that the undo has left out messages that the queue would not keep, so it can be repeated.
	Incomplete bool
	// Renewal is set for the undo of an expiry, and in a snapshot.
	Renewal queue.Renewal
	// At is the restore's record. It is set only in a snapshot, which has neither Cause nor Undoes.
	At segment.LSN
	// Predecessors, unless empty, replaces the queue's: see [queue.Restores.Predecessors]. The undo of a deletion sets it.
	Predecessors []segment.QueueID
	// Seek is set for a seek and for its undo.
	Seek *SeekDetails

	// These are stored in their own records, so a decoded change lacks them.
	Messages *Messages
	Leaving  map[*queue.Queue][]segment.Range // entries removed from other queues at the same time: the messages' dead letters
}

// Messages lists the messages to restore, in log order. The zero value is empty.
type Messages struct {
	Count   int
	Records int                   // fewer than Count if some are bundles
	Bundles bool                  // some are
	Bytes   int64                 // of their bodies
	Lists   []segment.RestoreList // a record each
}

// listLength matches the length of an index chunk.
const listLength = 4096

// Add appends a message.
func (m *Messages) Add(one segment.Restored) {
	if m.Records%listLength == 0 {
		m.Lists = append(m.Lists, segment.RestoreList{})
	}
	m.Lists[len(m.Lists)-1].Add(one)
	m.Count, m.Records, m.Bundles = m.Count+1+int(one.More), m.Records+1, m.Bundles || one.Bundle
	m.Bytes += int64(one.Size)
}

// All yields the messages.
func (m *Messages) All(yield func(segment.Restored) bool) {
	for i := range m.Lists {
		for one := range m.Lists[i].All {
			if !yield(one) {
				return
			}
		}
	}
}

// Edit calls keep for each message, which may change it, and removes those for which it returns false.
func (m *Messages) Edit(keep func(*segment.Restored) bool) {
	var kept Messages
	var one segment.Restored // escapes, so there is only one
	for one = range m.All {
		if keep(&one) {
			kept.Add(one)
		}
	}
	*m = kept
}

// Span returns the records from the first message to the last. There must be one.
func (m *Messages) Span() segment.Range {
	return segment.Range{From: m.Lists[0].Span().From, To: m.Lists[len(m.Lists)-1].Span().To}
}

// appendRecords adds the records that follow the batch's topology records.
func (r *Restore) appendRecords(b *segment.Batch, now int64, vhost uint32, q segment.QueueID) {
	for i := range r.Messages.Lists {
		b.AppendRestore(now, vhost, q, &r.Messages.Lists[i])
	}
	for other, ranges := range r.Leaving {
		b.AppendSettled(segment.SettleHead{Time: now, VHost: vhost, Queue: other.ID, Reason: segment.SettleDrop, Mark: segment.RemovedUndo.Mark()}, ranges)
	}
	if r.Seek != nil {
		r.Seek.appendRecords(b, now, vhost, q)
	}
}

// applyLocked applies those records.
func (r *Restore) applyLocked(q *queue.Queue) {
	if r.Seek != nil {
		for _, gone := range r.Seek.Ranges {
			q.RemoveRange(gone.From, gone.To, segment.RemovedSeek)
		}
	}
	for i := range r.Messages.Lists {
		q.Restore(&r.Messages.Lists[i])
	}
	for other, ranges := range r.Leaving {
		for _, gone := range ranges {
			if !other.Deleted() {
				other.RemoveRange(gone.From, gone.To, segment.RemovedUndo)
			}
		}
	}
}

func (h *Host) applyRestoreQueue(c *Change, lsn segment.LSN) {
	if q, ok := h.Topology.Router.Queue(c.Queue.Name); ok && q.ID == c.Queue.ID {
		q.Restores().SetLogged(cmp.Or(c.Restore.At, lsn))
		h.missed.restored(q.ID, c.Restore)
		if c.Restore.Renewal.Time != 0 {
			q.Restores().Renew(c.Restore.Renewal)
		}
		if len(c.Restore.Predecessors) > 0 {
			h.Successors.replace(q, c.Restore.Predecessors)
			q.Restores().SetPredecessors(c.Restore.Predecessors)
		}
	}
}

func (c *Change) appendRestore(dst []byte) []byte {
	r := c.Restore
	t := amqp.Table{"op": c.Op, "id": int64(c.Queue.ID), "name": c.Queue.Name}
	if r.At != 0 {
		t["record"] = int64(r.At)
	} else {
		t["cause"], t["messages"] = string(r.Cause), int64(r.Messages.Count)
	}
	if r.Cause == Undo {
		t["undoes"], t["undoes_to"] = int64(r.Undoes.From), int64(r.Undoes.To)
	}
	if r.Incomplete {
		t["incomplete"] = true
	}
	if r.Renewal.Time != 0 {
		t["renewed"], t["renewed_from"], t["renewed_to"] = r.Renewal.Time, int64(r.Renewal.From), int64(r.Renewal.To)
	}
	if r.Seek != nil {
		r.Seek.addTo(t)
	}
	if len(r.Predecessors) > 0 {
		ids := make([]any, len(r.Predecessors))
		for i, id := range r.Predecessors {
			ids[i] = int64(id)
		}
		t["continues"] = ids
	}
	return append(c.By.AppendTo(dst), t.Raw()...)
}

func readRestore(f *schema.Fields) *Restore {
	r := &Restore{Incomplete: schema.Optional[bool](f, "incomplete")}
	if f.Has("renewed") {
		r.Renewal.Time, r.Renewal.From, r.Renewal.To = f.Int("renewed"), segment.LSN(f.Int("renewed_from")), segment.LSN(f.Int("renewed_to"))
	}
	for _, value := range schema.Optional[[]any](f, "continues") {
		id, ok := amqp.Int(value)
		f.Require(ok && id > 0, "continues")
		r.Predecessors = append(r.Predecessors, segment.QueueID(id))
	}
	if f.Has("record") {
		r.At = segment.LSN(f.Int("record"))
		return r
	}
	r.Cause, r.Seek = Cause(f.Text("cause")), readSeek(f)
	f.Require(r.Cause != Seek || r.Seek != nil, "seek_to")
	if r.Cause == Undo {
		r.Undoes = segment.Range{From: segment.LSN(f.Int("undoes")), To: segment.LSN(f.Int("undoes_to"))}
	}
	return r
}
