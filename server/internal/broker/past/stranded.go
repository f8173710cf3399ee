package past

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A message is stranded if its record names a queue that had been deleted: a transaction was committed after the deletion. The undo of
// the deletion restores such a message, and a rescue gives it to the queue that has replaced the deleted one.

// addStranded adds the stranded messages to those of the deletions among some searches.
func addStranded(h History, searches []*removalSearch) error {
	byQueue, first := make(map[segment.QueueID]*removalSearch), ^segment.LSN(0)
	for _, s := range searches {
		if l := s.of; l.Kind == Deletion {
			for _, id := range append(slices.Clip(l.predecessors), l.Queue.ID) {
				byQueue[id], first = s, min(first, l.Records.To)
			}
		}
	}
	if len(byQueue) == 0 {
		return nil
	}
	return h.skimming(first, slices.Collect(maps.Keys(byQueue))...).messages(first+1, h.Log.Barrier(), func(p *published) error {
		for _, id := range p.queues {
			if s := byQueue[id]; s != nil && p.LSN > max(s.of.Records.To, s.seen) && s.restorable(p) {
				s.seen = p.LSN
				if err := s.take(p, false); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// missedQueue is a deleted queue that a stranded message was meant for.
type missedQueue struct {
	id      segment.QueueID
	name    string      // empty if the deletion is older than the records read
	deleted segment.LSN // the deletion, or else a record before it
}

// missedQueues returns the queues for which a message is still stranded.
func (l *ledger) missedQueues(p *published) (missed []missedQueue) {
	held := copies.Original(p.message.Link)
	const notCommitted = segment.FlagDeadLettered | segment.FlagMoved | segment.FlagForwarded
	heldForLong := held != 0 && held < l.from && p.message.Flags&notCommitted == 0
	for _, id := range p.queues {
		switch deletion, known := l.deleted[id]; {
		case known && deletion < p.LSN && !l.restoredFor(id, p.LSN):
			missed = append(missed, missedQueue{id, l.deletedNames[id], deletion})
		case !known && heldForLong && l.delays[id] == nil && l.history.Host.QueueWithID(id) == nil:
			missed = append(missed, missedQueue{id: id, deleted: held})
		}
	}
	if len(missed) > 0 && l.rescued.Contains(uint64(p.LSN)) {
		return nil
	}
	return missed
}

// restoredFor reports whether an undo has given a message to a queue that continues a deleted one.
func (l *ledger) restoredFor(deleted segment.QueueID, lsn segment.LSN) bool {
	for into := range l.continues {
		if restored := l.restored[into]; restored != nil && restored.Contains(uint64(lsn)) && slices.Contains(l.lineage(into, nil), deleted) {
			return true
		}
	}
	return false
}

// replacements returns those of the queues that a stranded message reaches today which replace a missed one. Such a queue has its name.
// If the message has missed all its queues, or the name is unknown, any queue that was declared since will do.
func (s *rescuer) replacements(p *published, reached []*queue.Queue, missed []missedQueue) (found []*queue.Queue, err error) {
	withheld := false
	for _, q := range reached {
		i := slices.IndexFunc(missed, func(m missedQueue) bool {
			return m.name == q.Name || (m.name == "" || len(missed) == len(p.queues)) && segment.LSN(q.ID) > m.deleted
		})
		if i < 0 || slices.Contains(p.queues, q.ID) {
			continue
		}
		// The message was addressed while the deleted queue had the name.
		if inherits, err := s.Inherits(q, segment.LSN(missed[i].id)+1); err != nil {
			return nil, err
		} else if inherits {
			found = append(found, q)
		} else {
			withheld = true
		}
	}
	if withheld && len(found) == 0 && len(missed) == len(p.queues) {
		s.found.Withheld++
	}
	return found, nil
}
