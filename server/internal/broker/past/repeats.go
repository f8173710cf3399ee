package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// repeats knows the lost messages that have come back in another way, such as a backfill, a move or a retry through a dead-letter
// exchange. An undo leaves them out.
type repeats struct {
	*ledger
	inSeries bool
	// Since the loss began, the queue got these by restores, and these in any way.
	byRestore, all *received
	takenBack      roaring64.Bitmap // see findTakenBack
}

// repeats prepares the search for a loss whose oldest message is record first. Messages routed from record since on have come back.
// It sets what found says about the queue.
func (h History) repeats(l *Loss, first, since segment.LSN, found *Lost) (*repeats, error) {
	r, last := &repeats{inSeries: l.series != nil}, h.Log.Barrier()
	found.of = l
	read := func(from segment.LSN) error {
		r.ledger = h.skimming(l.Records.To, l.Queue.ID).newLedger()
		r.restoresAfter, r.dues = l.Records.From, restoredDues{}
		return r.read(from, last)
	}
	err := read(min(first, l.Records.From))
	// A restore may have brought back a distant original of a lost copy. Only the records in between show that.
	if oldest := r.oldestRestored(); err == nil && oldest < r.from && r.links.ReachesBefore(r.from) {
		err = read(oldest)
	}
	if err != nil {
		return nil, err
	}
	if err := r.findTakenBack(l); err != nil {
		return nil, err
	}
	lineage := r.lineage(l.Queue.ID, l.predecessors)
	if q := h.Host.QueueNamed(l.Queue.Name); q != nil {
		own := r.lineage(q.ID, q.Restores().Predecessors())
		found.Into, found.Continues = q, slices.Contains(own, l.Queue.ID)
		lineage = slices.Compact(slices.Sorted(slices.Values(append(lineage, own...))))
	}
	if l.Kind == Deletion {
		found.Predecessors, found.Replaced = h.predecessors(lineage, found.Into), r.replaced(l)
	}
	r.byRestore, r.all = r.received(lineage), r.received(lineage)
	return r, r.addRouted(since, last, r.all)
}

// oldestRestored returns the oldest message that was restored since the loss, or the first record read if that is older.
func (r *repeats) oldestRestored() segment.LSN {
	oldest := r.from
	for _, restored := range r.restored {
		if !restored.IsEmpty() {
			oldest = min(oldest, segment.LSN(restored.Minimum()))
		}
	}
	return oldest
}

// replaced returns [Lost.Replaced].
func (r *repeats) replaced(l *Loss) map[string]access.Identity {
	declarers := make(map[string]access.Identity)
	for _, b := range l.Bindings {
		if all := r.exchanges[b.Source]; all.at(l.Records.To).original != all.last().original {
			declarers[b.Source] = all.at(all.last().original + 1).declarer
		}
	}
	return declarers
}

// predecessors returns a lineage without the queue itself, and without queues that the history cannot have messages of. That bounds
// the list. Queues of one name do not overlap, so each was deleted before the next was declared.
func (h History) predecessors(lineage []segment.QueueID, q *queue.Queue) []segment.QueueID {
	ids := slices.DeleteFunc(slices.Clone(lineage), func(id segment.QueueID) bool { return q != nil && id == q.ID })
	complete, _ := Complete(h.Log, 0)
	pinned := h.Host.History().Pins
	complete = min(complete, pinned.OldestMessage())
	for len(ids) > 1 && segment.LSN(ids[1]) < complete {
		ids = ids[1:]
	}
	return ids
}

// has reports whether a lost message has come back, to this queue or to the one that it was transferred from.
func (r *repeats) has(p *published) bool {
	if r.takenBack.Contains(uint64(p.LSN)) {
		return true
	}
	if r.inSeries { // the message itself may have arrived during the series
		return r.byRestore.Has(p.LSN) || r.all.HasCopyOf(p.LSN)
	}
	return r.all.hasMessage(p)
}

// holders returns the queues that may have a dead letter: those that it was routed to, and those that got it by a restore.
func (r *repeats) holders(letter *published) []segment.QueueID {
	ids := slices.Clip(letter.queues)
	for id, restored := range r.restored {
		if restored.Contains(uint64(letter.LSN)) && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}
