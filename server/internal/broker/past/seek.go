package past

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A seek cuts the log at a time. The queue loses its messages before the cut, and gets back those after it that have left. A message
// counts by its own record even if a restore brought it later, because that record is its place in the queue. A message that waits
// counts by the time of its wait: see due.go.

// Sought is the result of a search for the messages that a seek restores.
type Sought struct {
	state.Messages
	// Repeats counts the messages that are skipped because the queue gets or has a copy or the original. Expired counts those that
	// are skipped because their TTL is over.
	Repeats, Expired int
	// CopiesIn counts the dead letters and moved copies of the messages that other queues have. They stay there.
	CopiesIn map[string]int
}

// Seek finds the messages that q has received from a time on and no longer has. now is in ms. Errors are *refusal.Error unless the log
// fails.
func (h History) Seek(q *queue.Queue, c *Cut, now int64) (*Sought, error) {
	whole, h := h.complete(), onlyFor(h, q)
	to, cut, last, complete := c.time, c.record, h.Log.Barrier(), h.complete()
	from := max(cut, complete)
	live, err := h.live(q, min(cut, complete), last)
	if err != nil {
		return nil, err
	}
	if q.Restores().Last() == 0 {
		from = max(from, segment.LSN(q.ID))
	}
	ledger := h.newLedger()
	ledger.dues = c.dues
	if err := ledger.read(from, last); err != nil {
		return nil, err
	}
	had := ledger.received(ledger.lineage(q.ID, q.Restores().Predecessors()))
	if err := h.checkReach(q, to, cut, had, live); err != nil {
		return nil, err
	}
	if err := ledger.addRouted(from, last, had); err != nil {
		return nil, err
	}

	// Of the older records, those return that were scheduled at the cut, or came by a restore since and are due late enough.
	gone := roaring64.Or(had.Records(), &c.scheduled)
	gone.AndNot(live)
	gone.RemoveRange(0, uint64(complete))
	start := Start{Record: from, Time: to.UnixMilli()}

	has := ledger.received(nil) // after the seek
	has.AddAll(roaring64.And(live, &c.scheduled))
	live.RemoveRange(0, uint64(cut))
	has.AddAll(live)
	found := &Sought{}
	if gone.IsEmpty() {
		return found, nil
	}
	expired, pinned := h.Host.QueueRules(q).ExpiredBy(now, q), pinnedIn(h.Host.History().Pins, had.lineage)
	err = h.messages(segment.LSN(gone.Minimum()), segment.LSN(gone.Maximum()), func(p *published) error {
		c.dues.apply(p, had.lineage)
		switch {
		case !gone.Contains(uint64(p.LSN)) || !start.includes(p) || p.LSN < whole && !pinned(p):
		case has.hasMessage(p):
			found.Repeats++
		case expired(&p.Restored):
			found.Expired++
		default:
			has.Add(p.LSN)
			p.Redelivered = true
			return p.addTo(&found.Messages)
		}
		return nil
	})
	if err == nil {
		err = found.findCopies(q, ledger, last)
	}
	return found, err
}

// checkReach refuses a time before the complete history, unless the seek needs nothing from there. had has only restored messages so far.
func (h History) checkReach(q *queue.Queue, to time.Time, cut segment.LSN, had *received, live *roaring64.Bitmap) error {
	complete := min(h.complete(), h.Log.Last())
	cursor := h.Log.Cursor(complete)
	defer cursor.Close()
	if !cursor.Next() {
		return cmp.Or(cursor.Err(), fmt.Errorf("record %d: %w", complete, segment.ErrCorrupt))
	}
	earliest := cursor.Time().Add(time.Millisecond) // a record that is gone may share the millisecond of the first one
	if h.pinned.Record != 0 {
		earliest = time.UnixMilli(h.pinned.Time + 1)
	}
	if !to.Before(earliest) {
		return nil
	}
	if segment.LSN(had.lineage[0]) >= complete {
		if gone := roaring64.AndNot(had.Records(), live); gone.IsEmpty() || segment.LSN(gone.Minimum()) >= complete {
			return nil // the history has everything that the queue has received
		}
	}
	// A backlog may be older than the history. If its consumers have not come as far as the cut, the seek only goes forwards.
	h.Host.LockQueues()
	delivered := q.DeliveredUpTo()
	h.Host.UnlockQuiet()
	if ahead, err := h.live(q, delivered+1, cut-1); err != nil || !ahead.IsEmpty() {
		return err
	}
	return refusal.Errorf(refusal.Precondition, "cannot seek queue '%s' in vhost '%s' to %s: the history reaches back only to %s; "+
		"choose that time or a later one. --retain-bytes, --retain-time and the policy key history-time keep more history",
		q.Name, h.Host.Name, state.SeekTime(to), state.SeekTime(earliest))
}

// live returns the messages of q within a range of records, in any state. It holds the state lock for one chunk of the index at a time.
func (h History) live(q *queue.Queue, from, to segment.LSN) (*roaring64.Bitmap, error) {
	all := roaring64.New()
	h.Host.LockQueues()
	defer h.Host.UnlockQuiet()
	var some []segment.LSN
	for _, level := range slices.Collect(q.Levels()) {
		for next := from; next <= to; next = some[len(some)-1] + 1 {
			if q.Deleted() {
				return nil, refusal.Errorf(refusal.NotFound, "queue '%s' in vhost '%s' has just been deleted", q.Name, h.Host.Name)
			}
			var err error
			if some, err = level.LiveIn(some[:0], next, to); err != nil {
				return nil, fmt.Errorf("queue %q: %w", q.Name, err)
			}
			if len(some) == 0 {
				break
			}
			h.Host.UnlockQuiet()
			for _, lsn := range some {
				all.Add(uint64(lsn))
			}
			h.Host.LockQueues()
		}
	}
	return all, q.Err()
}

// Leaving is the messages that a seek or its undo removes from a queue.
type Leaving struct {
	Ranges []segment.Range // they cover no other record
	Count  int
	// Unacked counts the messages that should leave, but stay because a consumer, a move or the dead-letter worker has them.
	Unacked int
	// Waiting counts the older messages that stay because they were due, retried or parked after the cut, or will be.
	Waiting int
}

// Older returns the messages of q before a cut. The result holds for as long as q is frozen.
func (h History) Older(q *queue.Queue, c *Cut) (Leaving, error) {
	waiting := 0
	l, err := h.leaving(q, segment.Range{From: 1, To: c.record - 1}, func(all *roaring64.Bitmap) error {
		newer, err := h.waitingFrom(q, c, all)
		all.AndNot(newer)
		waiting = int(newer.GetCardinality())
		return err
	})
	l.Waiting = waiting
	return l, err
}

// Remaining returns the messages that a seek has restored and q still has. The result holds for as long as q is frozen.
func (h History) Remaining(q *queue.Queue, of *Lost) (Leaving, error) {
	if of.sought.IsEmpty() {
		return Leaving{}, nil
	}
	within := segment.Range{From: segment.LSN(of.sought.Minimum()), To: segment.LSN(of.sought.Maximum())}
	return h.leaving(q, within, func(all *roaring64.Bitmap) error {
		all.And(&of.sought)
		return nil
	})
}

// leaving returns the messages of q within a range. narrow removes those that are to stay.
func (h History) leaving(q *queue.Queue, within segment.Range, narrow func(*roaring64.Bitmap) error) (l Leaving, err error) {
	h.Host.LockQueues()
	taken, err := q.Taken() // first: one that is requeued later stays too
	h.Host.UnlockQuiet()
	if err != nil {
		return l, fmt.Errorf("queue %q: %w", q.Name, err)
	}
	all, err := h.live(q, within.From, within.To)
	if err != nil {
		return l, err
	}
	if err := narrow(all); err != nil {
		return l, fmt.Errorf("queue %q: %w", q.Name, err)
	}
	for _, lsn := range taken {
		if all.CheckedRemove(uint64(lsn)) {
			l.Unacked++
		}
	}
	if l.Count = int(all.GetCardinality()); l.Count > MaxMessages {
		return l, refusal.Errorf(refusal.Precondition, "cannot remove more than %d messages at once; seek to an earlier time first", MaxMessages)
	}
	for it := all.Iterator(); it.HasNext(); {
		l.Ranges = state.AppendToRanges(l.Ranges, segment.LSN(it.Next()))
	}
	return l, nil
}

// skipped finds the messages that a seek has removed, and notes those that it has restored.
func (h History) skipped(l *Loss) (*Lost, error) {
	pinned := h.Host.History().Pins
	if l.Records.From < h.complete() && !pinned.Undo.Covers(l.Records.From) && !pinned.Covers(l.Queue.ID, l.Records.From) { // compaction may have left only some records of its batch
		return nil, refusal.Errorf(refusal.Precondition, "%s cannot be undone: it is no longer in the history. %s", l, h.reach())
	}
	found, removed, after := &Lost{}, roaring64.New(), *l
	err := h.walk(l.Records.From+1, h.Log.Barrier(), func(r segment.Record, _ []segment.QueueID) error {
		switch {
		case r.Time() != l.Time: // compaction has dropped the records in between
		case r.Kind() == segment.KindRestore:
			restore, err := r.Restore()
			for m := range restore.Messages.All {
				found.sought.Add(uint64(m.LSN))
			}
			after.Records.From = r.LSN()
			return err
		case r.Kind() == segment.KindSettle && r.SettleReason() == segment.SettleSeek:
			l.listedIn = segment.Range{From: cmp.Or(l.listedIn.From, r.LSN()), To: r.LSN()}
			settled, err := r.Settle()
			for span := range settled.Ranges() {
				removed.AddRange(uint64(span.From), uint64(span.To)+1)
			}
			return err
		}
		return errFound // the end of the batch
	})
	if err != nil && !errors.Is(err, errFound) {
		return nil, err
	}
	found.Sought, found.Missing = int(found.sought.GetCardinality()), int(removed.GetCardinality())
	span := segment.Range{From: l.Records.From}
	if !removed.IsEmpty() {
		span = segment.Range{From: segment.LSN(removed.Minimum()), To: segment.LSN(removed.Maximum())}
	}
	found.of = &after
	repeats, err := findRepeats(h, span.From, l.Records.From, found)
	if err != nil || removed.IsEmpty() {
		return found, err
	}
	restorable := h.restorable(l, found.Into)
	err = messagesOrErased(h, span.From, span.To, func(p *published) error {
		if !removed.Contains(uint64(p.LSN)) || !restorable(p) {
			return nil
		}
		found.Missing--
		p.Redelivered = p.LSN <= l.Seek.Delivered
		return found.add(p, repeats[0])
	})
	if found.Partial = found.Missing > 0; err == nil && found.Partial && found.Count+found.Repeats+found.Sought == 0 {
		err = h.gone(l, span.From)
	}
	return found, err
}
