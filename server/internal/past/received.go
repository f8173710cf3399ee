package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
)

// received is the set of messages that a queue has had, under its own id or that of a predecessor.
//
// A record counts as the same message as its originals and its copies. Two dead letters of one original do not count as each other:
// they report failures in different queues.
type received struct {
	ledger  *ledger
	lineage []segment.QueueID

	records   roaring64.Bitmap
	originals roaring64.Bitmap // of the records, transitively
	copies    roaring64.Bitmap // known copies of the records; it saves following a long chain twice
}

// received returns what the ledger's restores have brought to a lineage. [ledger.addRouted] adds the rest.
func (l *ledger) received(lineage []segment.QueueID) *received {
	r := &received{ledger: l, lineage: lineage}
	for _, id := range lineage {
		if restored := l.restored[id]; restored != nil {
			for it := restored.Iterator(); it.HasNext(); {
				r.add(segment.LSN(it.Next()))
			}
		}
	}
	return r
}

// addRouted adds to each set the messages in a range that were routed to its lineage. The ledger must have read the range.
func (l *ledger) addRouted(from, to segment.LSN, sets ...*received) error {
	byQueue, oldest := make(map[segment.QueueID][]*received), to+1
	for _, r := range sets {
		oldest = min(oldest, segment.LSN(slices.Min(r.lineage)))
		for _, id := range r.lineage {
			byQueue[id] = append(byQueue[id], r)
		}
	}
	return l.history.walk(max(from, oldest), to, func(record segment.Record, queues []segment.QueueID) error {
		added := 0
		for _, id := range queues {
			for _, r := range byQueue[id] {
				// A message that was routed before a deletion and logged after it never entered the queue.
				if deletion, deleted := l.deleted[id]; (!deleted || record.LSN() < deletion) && !r.replacedBefore(id, record.LSN()) {
					r.add(record.LSN())
					added++
				}
			}
		}
		return l.history.Meter.add(added) // about a byte each, in a bitmap
	})
}

// replacedBefore reports whether the next queue of the lineage was declared before a record. That shows a deletion which is older than the ledger.
func (r *received) replacedBefore(id segment.QueueID, lsn segment.LSN) bool {
	return slices.ContainsFunc(r.lineage, func(next segment.QueueID) bool { return id < next && segment.LSN(next) < lsn })
}

func (r *received) add(lsn segment.LSN) {
	r.records.Add(uint64(lsn))
	for lsn = r.ledger.original(lsn); lsn != 0 && r.originals.CheckedAdd(uint64(lsn)); {
		lsn = r.ledger.original(lsn)
	}
}

// hasCopyOf reports whether the queue has had a copy of a record.
func (r *received) hasCopyOf(lsn segment.LSN) bool { return r.originals.Contains(uint64(lsn)) }

// has reports whether the queue has had a record, or one of its copies or originals.
func (r *received) has(lsn segment.LSN) bool {
	if r.records.Contains(uint64(lsn)) || r.hasCopyOf(lsn) {
		return true
	}
	for at := r.ledger.original(lsn); at != 0; at = r.ledger.original(at) {
		if r.records.Contains(uint64(at)) || r.copies.Contains(uint64(at)) {
			r.copies.Add(uint64(lsn))
			return true
		}
	}
	return false
}

// hasMessage is like has, but a forwarded copy stands for its original: an exchange may forward one message many times.
func (r *received) hasMessage(p *published) bool {
	return r.has(p.LSN) || p.message.Flags&segment.FlagForwarded != 0 && r.has(p.message.Link.Original)
}
