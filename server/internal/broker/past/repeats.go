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
	takenBack      *roaring64.Bitmap // see findTakenBack
}

// findRepeats prepares the search for some losses, in log order, whose oldest message is record first. Messages routed from record since on
// have come back to the first queue, and those routed after its loss to any other. It sets what each result says about its queue.
func findRepeats(h History, first, since segment.LSN, results ...*Lost) ([]*repeats, error) {
	oldest, newest, last := results[0].of, results[len(results)-1].of, h.Log.Barrier()
	var ids []segment.QueueID
	for _, found := range results {
		ids = append(ids, found.of.Queue.ID)
	}
	var shared *ledger
	read := func(from segment.LSN) error {
		shared = h.skimming(newest.Records.To, ids...).newLedger()
		shared.restoresAfter, shared.dues = oldest.Records.From, restoredDues{}
		return shared.read(from, last)
	}
	err := read(min(first, oldest.Records.From))
	// A restore may have brought back a distant original of a lost copy. Only the records in between show that.
	if restored := shared.oldestRestored(); err == nil && restored < shared.from && shared.links.ReachesBefore(shared.from) {
		err = read(restored)
	}
	if err != nil {
		return nil, err
	}
	all, sets, takenBack := make([]*repeats, len(results)), make([]*received, len(results)), new(roaring64.Bitmap)
	if slices.ContainsFunc(results, func(found *Lost) bool { return !found.of.Queue.Stream }) {
		if takenBack, err = shared.findTakenBack(newest.Records.To); err != nil {
			return nil, err
		}
	}
	for i, found := range results {
		all[i] = newRepeats(h, shared, takenBack, found)
		if sets[i] = all[i].all; i > 0 {
			sets[i].since = found.of.Records.From
		}
	}
	return all, shared.addRouted(since, last, sets...)
}

func newRepeats(h History, shared *ledger, takenBack *roaring64.Bitmap, found *Lost) *repeats {
	l := found.of
	r := &repeats{ledger: shared, inSeries: l.series != nil, takenBack: takenBack}
	if l.Queue.Stream { // it keeps its copies
		r.takenBack = new(roaring64.Bitmap)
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
	return r
}

// oldestRestored returns the oldest message that was restored since the loss, or the first record read if that is older.
func (l *ledger) oldestRestored() segment.LSN {
	oldest := l.from
	for _, restored := range l.restored {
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
	if len(ids) <= 1 {
		return ids
	}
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
