package past

import (
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Rescue says which unroutable messages to find.
type Rescue struct {
	Wanted  func(exchange, key []byte) bool
	Permits *access.Cache // of the user, who must be allowed to read the messages
	// Inherits reports whether a queue may have a message that was sent to its name before it was declared.
	Inherits func(q *queue.Queue, message segment.LSN) (bool, error)
}

// Unroutable is the messages that no binding matched, or that are stranded, and that have not been rescued.
type Unroutable struct {
	ByQueue map[*queue.Queue]*state.Messages // that the present bindings give them to
	Left    int                              // still reach no queue
	// Of those left, the user may not read Forbidden, and Withheld were meant for a deleted queue whose name another user has taken.
	Forbidden, Withheld int
	// Forecasts is for the caller to fill in, for each queue of ByQueue.
	Forecasts map[*queue.Queue]*Forecast
}

// Unroutable finds the messages of a rescue. A stream takes none: its offsets must not change.
func (h History) Unroutable(r Rescue) (*Unroutable, error) {
	from := h.complete()
	ledger, last := h.newLedger(), h.Log.Barrier()
	if err := ledger.read(from, last); err != nil {
		return nil, err
	}
	s := rescuer{Rescue: r, host: h.Host, reader: h.newReader(r.Permits), found: &Unroutable{ByQueue: make(map[*queue.Queue]*state.Messages)}}
	found, total := s.found, 0
	had := make(map[*queue.Queue]*received)
	err := h.messages(from, last, func(p *published) (err error) {
		missed := ledger.missedQueues(p)
		if !ledger.waits(p) && missed == nil || !p.isWanted(r.Wanted) {
			return nil
		}
		var reached []*queue.Queue
		if !ledger.orphaned(p) {
			reached, err = s.receivers(p)
		}
		if missed != nil && err == nil {
			if reached, err = s.replacements(p, reached, missed); len(reached) == 0 && len(missed) < len(p.queues) {
				return err // other queues have it
			}
		}
		if len(reached) == 0 || total+len(reached) > MaxMessages { // the next rescue takes the rest
			found.Left++
			return err
		}
		for _, q := range reached {
			if had[q] == nil {
				had[q], found.ByQueue[q] = ledger.received(ledger.lineage(q.ID, q.Predecessors())), new(state.Messages)
			}
			if !had[q].hasMessage(p) {
				had[q].add(p.LSN)
				found.ByQueue[q].Add(p.Restored)
				total++
			}
		}
		return nil
	})
	if err == nil && len(ledger.links) > 0 {
		err = found.dropRouted(ledger, from, last)
	}
	maps.DeleteFunc(found.ByQueue, func(_ *queue.Queue, m *state.Messages) bool { return m.Count == 0 })
	return found, err
}

// rescuer routes unroutable messages by today's bindings.
type rescuer struct {
	Rescue
	host   *state.Host
	reader *reader
	way    way
	found  *Unroutable
}

// receivers returns the queues that get a message, valid until the next call. It counts the messages that it holds back.
func (s *rescuer) receivers(p *published) ([]*queue.Queue, error) {
	m, exchange := s.way.question(p), string(p.message.RoutedFrom())
	// Nobody can read from the default exchange, so no permission is asked for it.
	if exchange != "" && !(s.reader.rights(exchange).readable && s.reader.narrow(m, p, exchange)) {
		s.found.Forbidden++
		return nil, nil
	}
	s.host.Topology.RLock()
	reached := slices.DeleteFunc(s.way.route(m, s.host.Topology.Router), func(q *queue.Queue) bool { return q.Stream })
	s.host.Topology.RUnlock()
	if exchange != "" || len(reached) == 0 {
		return reached, nil
	}
	heirs := reached[:0]
	for _, q := range reached {
		if inherits, err := s.Inherits(q, p.LSN); err != nil {
			return nil, err
		} else if inherits {
			heirs = append(heirs, q)
		}
	}
	if len(heirs) == 0 {
		s.found.Withheld++
	}
	return heirs, nil
}

// dropRouted removes the messages of which a queue was routed a copy or the original. Which queues matter is known only after the search.
func (u *Unroutable) dropRouted(ledger *ledger, from, to segment.LSN) error {
	had := make(map[*queue.Queue]*received)
	for q := range u.ByQueue {
		had[q] = ledger.received(ledger.lineage(q.ID, q.Predecessors()))
	}
	err := ledger.addRouted(from, to, slices.Collect(maps.Values(had))...)
	for q, all := range u.ByQueue {
		all.Edit(func(m *segment.Restored) bool { return !had[q].has(m.LSN) })
	}
	return err
}

// isWanted asks about each exchange and key that the message was routed by.
func (p *published) isWanted(wanted func(exchange, key []byte) bool) bool {
	m := &p.message
	return slices.ContainsFunc(append(m.FurtherKeys(), m.Keys.RoutingKey()), func(key []byte) bool {
		return wanted(m.Keys.Exchange(), key) || wanted(m.RoutedFrom(), key)
	})
}
