package store

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// liveRecords is the set of records in a range of the log that are still needed. Its filter is called for them in order.
//
// The set is collected while queues work, with one hold of the state lock for each chunk of the index. That is consistent enough. The
// range is older than the last checkpoint, so all its entries were pushed before, and no restore is made
// meanwhile (see KeepHistory). So nothing can become live after its chunk was read. Entries that leave later are kept in vain until the next compaction.
//
// Unacked messages, and those held by the dead-letter worker or an open transaction, are in flight in their queues, and so live.
type liveRecords struct {
	from, to segment.LSN
	// asOf is a record: all settlements up to it are reflected in the set.
	asOf    segment.LSN
	entries int                              // live entries within the range
	queues  map[segment.QueueID][]*liveRange // for every existing queue, one range for each level that has entries
	sent    []segment.Range                  // given to connections, which may not have sent them yet
	clean   []cleanRange                     // ascending

	// A restored message does not name its queue. The restore brings it back at each replay for as long as the log has the message,
	// whoever needs it. So the restore, and what tells that the message has left again, are live for just as long.
	restored map[segment.QueueID]segment.LSN // the last restore of those queues that had one
	unnamed  []segment.QueueID               // those of them that may have restored entries in the range
	inLog    func(segment.Range) bool

	found  int   // entries whose records were found
	needed int64 // their size, calculated as the compactor estimates it
	live   []segment.QueueID
}

// cleanRange is a part of the log without the messages that had left their queues by record asOf. Settlements up to asOf that concern
// only this range are dead.
type cleanRange struct {
	segment.Range
	asOf segment.LSN
}

// liveRange holds the LSNs of a queue's entries as uvarint distances. They are stored and looked up in ascending order.
type liveRange struct {
	distances []byte
	last      segment.LSN // added last

	rest []byte // of distances
	at   segment.LSN
}

func (l *liveRange) add(lsns []segment.LSN) {
	for _, lsn := range lsns {
		l.distances = binary.AppendUvarint(l.distances, uint64(lsn-l.last))
		l.last = lsn
	}
	l.rest = l.distances
}

// has reports whether an LSN is in the range. Calls must come in ascending order.
func (l *liveRange) has(lsn segment.LSN) bool {
	for l.at < lsn && len(l.rest) > 0 {
		distance, n := binary.Uvarint(l.rest)
		l.at += segment.LSN(distance)
		l.rest = l.rest[n:]
	}
	return l.at == lsn
}

// FindLive finds the live records of a range, which must be older than the last checkpoint.
func (d *Store) FindLive(from, to segment.LSN) (*liveRecords, error) {
	s := &liveRecords{from: from, to: to, queues: make(map[segment.QueueID][]*liveRange)}
	s.restored, s.inLog = make(map[segment.QueueID]segment.LSN), d.Log.HasAny
	s.asOf = d.Log.Barrier() // all records up to it are applied once their state lock is free
	hosts := d.Hosts()
	for _, h := range hosts {
		if err := s.gatherQueues(h); err != nil {
			d.MarkIndexDamaged(err)
			return nil, fmt.Errorf("virtual host %q: %w", h.Name, err)
		}
	}
	// After the queues: a message that was handed over meanwhile was live in its queue, or is found here.
	for _, h := range hosts {
		s.sent = h.Leader().AppendSending(s.sent, from, to)
	}
	slices.SortFunc(s.sent, func(a, b segment.Range) int { return cmp.Compare(a.From, b.From) })
	return s, nil
}

// gatherQueues collects the entries of a host's queues. It holds the state lock for one chunk at a time, so that nobody waits long.
func (s *liveRecords) gatherQueues(h *state.Host) error {
	var lsns []segment.LSN
	var levels []*index.Queue
	for q := range h.QueuesInTurn {
		id := q.ID
		s.queues[id] = nil
		levels = slices.AppendSeq(levels[:0], q.Levels())
		for _, level := range levels {
			live := &liveRange{}
			for from := s.from; from <= s.to && h.Queues.ByID[id] == q; from = live.last + 1 {
				var err error
				if lsns, err = level.LiveIn(lsns[:0], from, s.to); err != nil {
					return fmt.Errorf("queue %q: %w", q.Name, err)
				}
				if len(lsns) == 0 {
					break
				}
				h.Queues.Unlock()
				live.add(lsns)
				s.entries += len(lsns)
				h.Queues.Lock()
			}
			if live.last != 0 {
				s.queues[id] = append(s.queues[id], live)
			}
		}
		if at := q.Restored(); at != 0 {
			if s.restored[id] = at; at > s.from && len(s.queues[id]) > 0 {
				s.unnamed = append(s.unnamed, id)
			}
		}
	}
	return nil
}

// filter implements [wal.CompactionFilter]. It is called for the records of the range in order. The returned queues are valid until
// the next call.
func (s *liveRecords) filter(r segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
	switch r.Kind() {
	case segment.KindPublish:
		s.live = s.live[:0]
		for _, id := range queues {
			if s.holds(id, r.LSN()) {
				s.live = append(s.live, id)
			}
		}
		holders := len(s.live)
		for _, id := range s.unnamed {
			if s.holds(id, r.LSN()) && !slices.Contains(s.live, id) {
				holders++
			}
		}
		s.found += holders
		if p, err := r.Publish(); err == nil {
			s.needed += int64(holders) * int64(overhead+len(p.Body))
		}
		return s.live, holders > 0 || s.beingSent(r.LSN())
	case segment.KindRestore:
		restore, err := r.Restore()
		return nil, err != nil || s.restored[restore.Queue] != 0 && s.inLog(restore.Messages.Span())
	case segment.KindSettle:
		return nil, s.needsSettle(r)
	case segment.KindHorizon:
		// The horizons of deleted queues are dead.
		h, err := r.Horizon()
		_, exists := s.queues[h.Queue]
		return nil, exists || err != nil
	case segment.KindConsumer:
		// Each segment names its consumers again, and the settled messages of this one are dropped now.
		return nil, false
	case segment.KindStart:
		// A start drops all transient messages before it. The record is dead if compaction has removed them all.
		return nil, r.LSN() > 1 && (len(s.restored) > 0 || !s.covers(segment.Range{From: 1, To: r.LSN() - 1}, r.LSN()))
	}
	// Topology behind the newest snapshot. Older topology is dropped without a call: see wal.Log.SnapshotLSN.
	return nil, true
}

func (s *liveRecords) holds(id segment.QueueID, lsn segment.LSN) bool {
	for _, live := range s.queues[id] {
		if live.has(lsn) {
			return true
		}
	}
	return false
}

func (s *liveRecords) beingSent(lsn segment.LSN) bool {
	return slices.ContainsFunc(s.sent, func(r segment.Range) bool { return r.From <= lsn && lsn <= r.To })
}

// needsSettle reports whether the log still has a message that this settlement removes from its queue.
func (s *liveRecords) needsSettle(r segment.Record) bool {
	settle, err := r.Settle()
	if err != nil {
		return true
	}
	if _, exists := s.queues[settle.Queue]; !exists || settle.Reason == segment.SettleReturn {
		return false // a return removes nothing: it is only history
	}
	for span := range settle.Ranges() {
		if !s.covers(span, r.LSN()) || span.From < s.restored[settle.Queue] && s.inLog(span) {
			return true
		}
	}
	return false
}

// covers reports whether clean ranges cover a span that record by settles.
func (s *liveRecords) covers(span segment.Range, by segment.LSN) bool {
	next := span.From
	for _, c := range s.clean {
		if c.From > next {
			return false
		}
		if c.To < next || c.asOf < by {
			continue
		}
		if c.To >= span.To {
			return true
		}
		next = c.To + 1
	}
	return false
}

// missing is how many live entries have no record. Their records are damaged, and their file must not be removed.
func (s *liveRecords) missing() int { return s.entries - s.found }
