package past

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A message is abandoned if its delayed exchange was deleted before the delay ended. A rescue routes it from the exchange that has the
// name now, and it waits for the rest of its delay in its queues.

// deletedDelay is the holding queue of a deleted delayed exchange.
type deletedDelay struct {
	exchange string
	record   segment.LSN
	removal  *queue.Removal
}

// noteDeletedDelay notes a purge if it is that of a holding queue.
func (l *ledger) noteDeletedDelay(purge *state.Change, at segment.LSN) {
	if l.delays == nil || purge.Exchange.Name == "" {
		return
	}
	if removal, err := queue.DecodeRemoval(purge.Removal); err == nil {
		l.delays[purge.Queue.ID] = &deletedDelay{purge.Exchange.Name, at, removal}
	}
}

// noteForwarded notes a message that an exchange has passed on. One that fell due during a deletion is still in that deletion's list.
func (l *ledger) noteForwarded(r segment.Record) error {
	if l.delays == nil || r.Flags()&segment.FlagForwarded == 0 {
		return nil
	}
	m, err := message.AsRouted(r)
	if err != nil {
		return err
	}
	exchange := string(m.RoutedFrom())
	if l.forwarded[exchange] == nil {
		l.forwarded[exchange] = roaring64.New()
	}
	l.forwarded[exchange].Add(uint64(m.Link.Original))
	return nil
}

func (l *ledger) hasForwarded(exchange string, lsn segment.LSN) bool {
	return l.forwarded[exchange] != nil && l.forwarded[exchange].Contains(uint64(lsn))
}

// oldestAbandoned returns the record at which a rescue begins. Abandoned messages may be older than the ledger.
func (l *ledger) oldestAbandoned() segment.LSN {
	oldest := l.from
	for _, d := range l.delays {
		oldest = min(oldest, d.removal.First())
	}
	return oldest
}

// abandonedIn returns the deleted exchanges in which a message was waiting, unless it has been rescued.
func (l *ledger) abandonedIn(p *published) (found []*deletedDelay) {
	for _, id := range p.queues {
		if d := l.delays[id]; d != nil && !l.rescued.Contains(uint64(p.LSN)) && !l.hasForwarded(d.exchange, p.LSN) {
			if has, _ := d.removal.Has(&p.Restored, true); has || p.LSN > d.removal.AsOf {
				found = append(found, d)
			}
		}
	}
	return found
}

// resume returns the queues that get an abandoned message, and sets its due time.
func (s *rescuer) resume(p *published, delays []*deletedDelay, l *ledger) (found []*queue.Queue, err error) {
	p.Due = max(p.Due, p.Time+message.DelayOf(&p.message.Header)+1)
	withheld := false
	for _, d := range delays {
		if all := l.exchanges[d.exchange]; !s.Succeeds(all.at(all.last().original+1).declarer, all.at(d.record).declarer) {
			withheld = true
			continue
		}
		reached, err := s.receivers(p, d.exchange, l)
		if err != nil {
			return nil, err
		}
		found = append(found, reached...)
	}
	if withheld && len(found) == 0 {
		s.found.Withheld++
	}
	return slices.DeleteFunc(found, func(q *queue.Queue) bool { return slices.Contains(p.queues, q.ID) }), nil
}

// restoredDues has the due times that restores have given to messages, in ms. The record of an abandoned message lacks its own.
type restoredDues map[queuedMessage]int64

type queuedMessage struct {
	queue segment.QueueID
	lsn   segment.LSN
}

// note adds a restored message, unless d is nil.
func (d restoredDues) note(q segment.QueueID, m *segment.Restored) {
	if d != nil && m.Due != 0 {
		d[queuedMessage{q, m.LSN}] = m.Due
	}
}

// apply gives a message the due time that it had in a queue or its predecessors.
func (d restoredDues) apply(p *published, lineage []segment.QueueID) {
	for _, q := range lineage {
		p.Due = max(p.Due, d[queuedMessage{q, p.LSN}])
	}
}
