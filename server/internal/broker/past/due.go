package past

import (
	"errors"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A scheduled message counts from its due time. So a selection from a time on also has some messages whose records are older.

// Start is where a backfill begins.
type Start struct {
	Record segment.LSN
	Time   int64 // in ms; 0 unless the client gave a time or an age
}

func (s Start) includes(p *published) bool { return p.LSN >= s.Record || s.Time > 0 && p.Due >= s.Time }

// oldest returns the first record of the history that a start includes.
func (h History) oldest(s Start) (segment.LSN, error) {
	oldest := s.Record
	if s.Time <= 0 {
		return oldest, nil
	}
	err := h.walkBefore(1, s, func(r segment.Record, _ []segment.QueueID) error {
		if !dueFrom(r, s.Time) {
			return nil
		}
		oldest = r.LSN()
		return errFound
	})
	return oldest, err
}

// dueFrom reports whether a record is a message that is scheduled for a time in ms, or for later.
func dueFrom(r segment.Record, at int64) bool {
	if r.Kind() != segment.KindPublish {
		return false
	}
	p, err := r.Publish()
	return err == nil && p.Due() >= max(at, 1)
}

// walkBefore is walk for the history before a start, from the first message that may be due after it. It skips damaged records:
// starting after them must remain a way around them.
func (h History) walkBefore(from segment.LSN, s Start, visit func(segment.Record, []segment.QueueID) error) error {
	from = max(from, h.complete())
	if h.pinned.Record == 0 { // Schedules knows only the complete history
		first, err := h.firstDue(s.Time, s.Record)
		if from = max(from, first); err != nil {
			return err
		}
	}
	if from >= s.Record {
		return nil
	}
	err := h.walk(from, s.Record-1, visit)
	if _, damaged := errors.AsType[*refusal.Error](err); damaged || errors.Is(err, errFound) {
		return nil
	}
	return err
}

// Cut is the time of a seek, as it divides the messages of a queue.
type Cut struct {
	time   time.Time
	record segment.LSN // the first one at or after the time
	// scheduled are the older records that were waiting in the queue at that time. One that had been cancelled or released is not.
	scheduled roaring64.Bitmap
	dues      restoredDues
}

// Cut prepares a seek. It reads only the log before the time, so q need not hold still.
func (h History) Cut(q *queue.Queue, at time.Time) (c *Cut, err error) {
	c = &Cut{time: at, dues: restoredDues{}}
	if c.record, err = h.Log.FindExactly(at); err != nil {
		return nil, err
	}
	h, lineage := onlyFor(h, q), q.Lineage()
	own := func(id segment.QueueID) bool { return slices.Contains(lineage, id) }
	return c, h.walkBefore(segment.LSN(lineage[0]), Start{c.record, at.UnixMilli()}, func(r segment.Record, queues []segment.QueueID) error {
		switch {
		case slices.ContainsFunc(queues, own) && dueFrom(r, at.UnixMilli()):
			c.scheduled.Add(uint64(r.LSN()))
		case r.Kind() == segment.KindRestore:
			restore, err := r.Restore()
			for m := range restore.Messages.All {
				if m.Due >= max(at.UnixMilli(), 1) && own(restore.Queue) {
					c.scheduled.Add(uint64(m.LSN))
					c.dues.note(restore.Queue, &m)
				}
			}
			return err
		case c.scheduled.IsEmpty():
		case r.Kind() == segment.KindSettle:
			s, err := r.Settle()
			for span := range s.Ranges() {
				if own(s.Queue) {
					c.scheduled.RemoveRange(uint64(span.From), uint64(span.To)+1)
				}
			}
			return err
		case r.Kind() == segment.KindTopology: // a purge has no settle records if its queue is not durable
			return h.changes(r, func(change *state.Change) {
				if removal, err := queue.DecodeRemoval(change.Removal); err == nil && change.Op == schema.PurgeQueue && own(change.Queue.ID) {
					c.scheduled.RemoveRange(0, uint64(removal.AsOf)+1)
				}
			}, schema.PurgeQueue)
		}
		return nil
	})
}

// waitingFrom returns those of q's messages that count as newer than a cut, although their records are older.
func (h History) waitingFrom(q *queue.Queue, c *Cut, among *roaring64.Bitmap) (*roaring64.Bitmap, error) {
	newer, err := h.choose(q, among, func(lsn segment.LSN) bool { return q.Waits().LastsUntil(lsn, c.time.UnixMilli()) })
	newer.Or(roaring64.And(among, &c.scheduled)) // a retry replaces the due time in the index
	return newer, err
}

// choose returns the messages of q that meet a condition. It asks with the state lock held, which it releases in between.
func (h History) choose(q *queue.Queue, among *roaring64.Bitmap, meets func(segment.LSN) bool) (chosen *roaring64.Bitmap, err error) {
	const atOnce = 4096
	chosen = roaring64.New()
	for it := among.Iterator(); it.HasNext() && err == nil; {
		h.Host.LockQueues()
		for i := 0; i < atOnce && it.HasNext(); i++ {
			if lsn := it.Next(); !q.Deleted() && meets(segment.LSN(lsn)) {
				chosen.Add(lsn)
			}
		}
		err = q.Err()
		h.Host.UnlockQuiet()
	}
	return chosen, err
}
