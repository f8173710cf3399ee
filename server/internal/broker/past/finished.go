package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A move or a retry hands a message to other consumers. Once one of them has taken the copy, or a later copy of it, the message is finished,
// and an undo would have it processed twice. A dead letter that was never moved only reports a failure, so consuming it finishes nothing.
//
// Older releases did not log the acks of transient messages, and compaction drops acks. So a copy counts as consumed if its queue no longer has it,
// and the log shows no other way in which it left.

// LoadCopies brings the records into memory in which FindFinished and FindLetters look for copies. Those searches hold up consumers and
// dead letters, so they should not wait for the disk. Errors are left to them.
func LoadCopies(h History, found *Lost) {
	if letters := &found.letters.records; !letters.IsEmpty() {
		h.Damaged = nil
		_ = h.walk(segment.LSN(letters.Minimum()), h.Log.Barrier(), func(segment.Record, []segment.QueueID) error { return nil })
	}
}

// FindFinished counts the finished messages of a loss, and leaves them out unless they are wanted. It calls hold for each queue before it
// looks at that queue's copies. The result is valid for as long as those queues deliver nothing.
func (h History) FindFinished(l *Loss, found *Lost, wanted bool, hold func(*queue.Queue)) error {
	s := copySearch{history: h, letters: &found.letters, copies: map[segment.LSN]tracedCopy{}, exits: map[segment.QueueID]*exits{}}
	if l.Kind != Move && !found.HasLetters() {
		return nil
	}
	if err := s.trace(l); err != nil {
		return err
	}
	if err := s.judge(hold); err != nil {
		return err
	}
	compacted := l.Kind == Move && l.Records.From < h.complete()
	found.Edit(func(m *segment.Restored) bool {
		finished := s.finished.Contains(uint64(m.LSN)) || compacted && !s.copied.Contains(uint64(m.LSN))
		if finished {
			found.Finished++
		}
		return wanted || !finished
	})
	return nil
}

// copySearch follows the copies of a loss's messages.
type copySearch struct {
	history History
	letters *deadLetters
	copies  map[segment.LSN]tracedCopy
	exits   map[segment.QueueID]*exits

	all, moved       roaring64.Bitmap // the copies, and those that a move has led to
	movedOn          roaring64.Bitmap // the records that moves below the complete history took
	copied, finished roaring64.Bitmap // messages of the loss
}

type tracedCopy struct {
	message  segment.LSN // of the loss
	passedOn bool        // a further copy of it is known
}

func (s *copySearch) add(copied, message segment.LSN, moved bool) {
	s.copies[copied] = tracedCopy{message: message}
	s.all.Add(uint64(copied))
	s.copied.Add(uint64(message))
	if moved {
		s.moved.Add(uint64(copied))
	}
}

// trace finds the copies, and how messages have left queues since the first.
func (s *copySearch) trace(l *Loss) error {
	for it, i := s.letters.records.Iterator(), 0; it.HasNext(); i++ {
		s.add(segment.LSN(it.Next()), s.letters.originals[i], l.Kind == Move)
	}
	if s.all.IsEmpty() {
		return nil
	}
	h := s.history
	first, last, complete := segment.LSN(s.all.Minimum()), h.Log.Barrier(), h.complete()
	err := h.transfers(first, last, func(t transfer) {
		if c, ok := s.copies[t.original]; ok {
			s.copies[t.original] = tracedCopy{c.message, true}
			s.add(t.copy, c.message, t.byMove || s.moved.Contains(uint64(t.original)))
		}
	})
	if err != nil || s.moved.IsEmpty() && first >= complete {
		return err
	}
	return h.walk(first, last, func(r segment.Record, _ []segment.QueueID) error { return s.noteExits(r, r.LSN() < complete) })
}

// judge finds the finished messages.
func (s *copySearch) judge(hold func(*queue.Queue)) (err error) {
	unread := roaring64.Or(&s.moved, roaring64.And(&s.all, &s.movedOn))
	if !s.moved.IsEmpty() {
		err = s.history.messages(segment.LSN(s.moved.Minimum()), segment.LSN(s.moved.Maximum()), func(p *published) error {
			if !s.moved.Contains(uint64(p.LSN)) {
				return nil
			}
			if !s.movedOn.Contains(uint64(p.LSN)) {
				unread.Remove(uint64(p.LSN))
			}
			if slices.ContainsFunc(s.letters.repeats.holders(p), func(id segment.QueueID) bool { return s.consumedIn(id, p, hold) }) {
				s.finished.Add(uint64(s.copies[p.LSN].message))
			}
			return nil
		})
	}
	for it := unread.Iterator(); it.HasNext(); { // compaction has dropped the last copy, so no queue has it
		if c := s.copies[segment.LSN(it.Next())]; !c.passedOn {
			s.finished.Add(uint64(c.message))
		}
	}
	return err
}

// consumedIn reports whether a consumer of a queue has a copy, or has acked it. Streams and holding queues keep their copies.
func (s *copySearch) consumedIn(id segment.QueueID, p *published, hold func(*queue.Queue)) bool {
	host := s.history.Host
	if q := host.QueueWithID(id); q != nil {
		if q.Stream || host.QueueRules(q).Holds != queue.ForConsumers {
			return false
		}
		hold(q)
		host.LockQueues()
		has := !q.Deleted() && q.Has(p.LSN)
		unacked := has && q.IsUnacked(p.LSN)
		host.UnlockQuiet()
		if has {
			return unacked
		}
	}
	return !s.exitsOf(id).has(p, slices.Contains(p.queues, id))
}

// exits are the messages that have left a queue without being consumed, and have not been restored to it.
type exits struct {
	settled  roaring64.Bitmap
	removals []*bulkRemoval
}

// bulkRemoval is a purge or a deletion.
type bulkRemoval struct {
	*queue.Removal
	deletes  bool
	restored roaring64.Bitmap // since
}

func (e *exits) has(p *published, routed bool) bool {
	return e.settled.Contains(uint64(p.LSN)) || slices.ContainsFunc(e.removals, func(r *bulkRemoval) bool {
		has, _ := r.Has(&p.Restored, routed)
		return has && !r.restored.Contains(uint64(p.LSN)) || r.deletes && p.LSN > r.AsOf
	})
}

func (s *copySearch) exitsOf(id segment.QueueID) *exits {
	if s.exits[id] == nil {
		s.exits[id] = new(exits)
	}
	return s.exits[id]
}

func (s *copySearch) noteExits(r segment.Record, compacted bool) error {
	switch r.Kind() {
	case segment.KindSettle:
		settle, err := r.Settle()
		consumed := !isMove(&settle) && (settle.Reason == segment.SettleAck || settle.Reason == segment.SettleNoAck)
		if err != nil || consumed || !settle.Reason.Removes() || settle.Reason == segment.SettlePurge { // whose ranges may span acked messages
			return err
		}
		for span := range settle.Ranges() {
			s.exitsOf(settle.Queue).settled.AddRange(uint64(span.From), uint64(span.To)+1)
			if compacted && isMove(&settle) {
				s.movedOn.AddRange(uint64(span.From), uint64(span.To)+1)
			}
		}
	case segment.KindRestore:
		restore, err := r.Restore()
		e := s.exitsOf(restore.Queue)
		for m := range restore.Messages.All {
			e.settled.Remove(uint64(m.LSN))
			s.movedOn.Remove(uint64(m.LSN))
			for _, removal := range e.removals {
				removal.restored.Add(uint64(m.LSN))
			}
		}
		return err
	case segment.KindTopology:
		return s.history.changes(r, s.noteRemoval, schema.PurgeQueue, schema.DeleteQueue)
	}
	return nil
}

func (s *copySearch) noteRemoval(c *state.Change) {
	removal, err := queue.DecodeRemoval(c.Removal)
	if err != nil { // the change lists no messages
		return
	}
	if q := s.history.Host.QueueWithID(c.Queue.ID); q != nil {
		removal.MinPriority = policy.MinPriority(q.Arguments)
	}
	e := s.exitsOf(c.Queue.ID)
	e.removals = append(e.removals, &bulkRemoval{Removal: removal, deletes: c.Op == schema.DeleteQueue})
}
