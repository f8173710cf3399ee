package past

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
)

// received is the set of messages that a queue has had, under its own id or that of a predecessor.
type received struct {
	*copies.Set
	ledger  *ledger
	lineage []segment.QueueID
	since   segment.LSN // [ledger.addRouted] ignores older messages
}

// received returns what the ledger's restores have brought to a lineage. [ledger.addRouted] adds the rest.
func (l *ledger) received(lineage []segment.QueueID) *received {
	r := &received{Set: copies.NewSet(&l.links), ledger: l, lineage: lineage}
	for _, id := range lineage {
		if restored := l.restored[id]; restored != nil {
			for it := restored.Iterator(); it.HasNext(); {
				r.Add(segment.LSN(it.Next()))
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
				if deletion, deleted := l.deleted[id]; (!deleted || record.LSN() < deletion) && record.LSN() >= r.since && !r.replacedBefore(id, record.LSN()) {
					r.Add(record.LSN())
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

// hasMessage reports whether the queue has had a message, in any of its records.
func (r *received) hasMessage(p *published) bool {
	return r.HasMessage(p.LSN, copies.Original(p.message.Link), p.message.Flags)
}
