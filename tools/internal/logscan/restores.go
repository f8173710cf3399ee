package logscan

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Restores lists the messages that an undo, a backfill, a rescue or a seek has put into queues. A message's own record does not name those
// queues, so a reader must learn them from later records first. The zero value is empty.
type Restores struct {
	queues []*Restored // in the order in which they were found
	byID   map[segment.QueueID]*Restored
	all    roaring64.Bitmap
}

// Restored is the part of [Restores] that went to one queue.
type Restored struct {
	ID   segment.QueueID
	Name string
	// Due has the due times, in ms, of the messages that were restored as scheduled ones.
	Due map[segment.LSN]int64

	messages roaring64.Bitmap
}

// Add notes that a queue has received a message.
func (s *Restores) Add(id segment.QueueID, name string, m segment.Restored) {
	q := s.byID[id]
	if q == nil {
		if s.byID == nil {
			s.byID = make(map[segment.QueueID]*Restored)
		}
		q = &Restored{ID: id, Name: name, Due: make(map[segment.LSN]int64)}
		s.queues, s.byID[id] = append(s.queues, q), q
	}
	q.messages.Add(uint64(m.LSN))
	s.all.Add(uint64(m.LSN))
	if m.Due != 0 {
		q.Due[m.LSN] = m.Due
	}
}

// appendQueues appends the queues that have received a message. s may be nil.
func (s *Restores) appendQueues(dst []*Restored, lsn segment.LSN) []*Restored {
	if s == nil || !s.all.Contains(uint64(lsn)) {
		return dst
	}
	for _, q := range s.queues {
		if q.messages.Contains(uint64(lsn)) {
			dst = append(dst, q)
		}
	}
	return dst
}

// hasAny reports whether a message of a range was restored. s may be nil.
func (s *Restores) hasAny(from, to segment.LSN) bool {
	return s != nil && (s.all.Contains(uint64(from)) || from < to && s.all.Rank(uint64(to)) > s.all.Rank(uint64(from)))
}

// RestoredTo lets a filter ask whether the current message was restored to one of the named queues.
func (r *Reader) RestoredTo(names map[string]bool) bool {
	return slices.ContainsFunc(r.Restored, func(q *Restored) bool { return names[q.Name] })
}

// IncludeRestored makes restored messages count as their queues' own, for the selected queues and for a restricted user. It looks only at
// messages from a record on, and moves the reader.
func (r *Reader) IncludeRestored(from segment.LSN, queues []string) {
	if len(queues) > 0 || r.Restricted() {
		r.GoToEnd()
		r.FindRestores(from, r.LastRestore(queues))
	}
}

// RestoresOf returns the queues that a message was restored to, as far as the user may see that. Unless IncludeRestored has found the
// restores, the first call looks for those of the filter's range, and moves the reader. It spares a backup that, which would fetch its files.
func (r *Reader) RestoresOf(message segment.Record, filter *selection.Filter) []*Restored {
	if r.Restores == nil && r.job.Backup == nil {
		r.GoToEnd()
		r.findRestores(filter.Start(r.Log.Find), r.LastRestore(nil), true) // skimmed, so that damaged messages beyond the range are not reported
	}
	tooOld := func(q *Restored) bool { return r.Restricted() && r.tooOld(message, q.ID) }
	return slices.DeleteFunc(r.Restores.appendQueues(nil, message.LSN()), tooOld)
}

// LastRestore returns a record after which nothing was restored, neither to an existing queue nor to a deleted one with one of the names.
// The reader is at the end of the log. Topology snapshots forget the restores of deleted queues, but those precede the declaration of the
// queue that has the name now.
func (r *Reader) LastRestore(names []string) segment.LSN {
	last := r.Topology.Restored()
	for _, name := range names {
		declared := segment.LSN(0)
		for q := range r.Topology.Queues() {
			if q.Name == name && q.Exists() {
				declared = max(declared, segment.LSN(q.ID))
			}
		}
		if declared == 0 {
			return r.Log.Last()
		}
		last = max(last, declared)
	}
	return last
}

// FindRestores sets Restores from the restores that begin within a range of records. It skips the queues that the user may not read, and
// ignores faults, which the caller meets again if it reads those records.
func (r *Reader) FindRestores(from, to segment.LSN) {
	r.findRestores(from, to, Workers(r.job.Ctx) > 0)
}

func (r *Reader) findRestores(from, to segment.LSN, skim bool) {
	r.Restores = new(Restores)
	if from > to {
		return
	}
	names := make(map[segment.QueueID]string) // the topology may have forgotten a deleted queue
	cursor := r.Log.Cursor(from)
	defer cursor.Close()
	if skim {
		cursor.Skim(segment.Range{To: max(to, r.File(to).Last)}, nil)
	}
	for n := 0; cursor.Next() && (n%CheckEvery != 0 || r.Interrupted() == nil); n++ {
		switch record := cursor.Record(); record.Kind() {
		case segment.KindTopology:
			if change, _ := amqp.RawTable(record.Payload()).Decode(); change["op"] == schema.RestoreQueue {
				id, _ := amqp.Int(change["id"])
				names[segment.QueueID(id)], _ = change["name"].(string)
			}
		case segment.KindRestore:
			restore, _ := record.Restore()
			name, known := r.Topology.QueueName(restore.Queue)
			if !known {
				name, known = names[restore.Queue]
			}
			for m := range restore.Messages.All {
				if known && m.LSN >= from && r.MayRead(restore.Queue) {
					r.Restores.Add(restore.Queue, name, m)
				}
			}
		case segment.KindPublish: // the batch of a restore has none, so the last restore is complete
			if cursor.LSN() > to {
				return
			}
		}
	}
}
