package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// liveRecords is the set of records in a range of the log that are still needed.
//
// The set is collected while queues change, taking the state lock once per index chunk. That is safe because no record can become live
// after its chunk was read: the range is older than the last checkpoint, and KeepHistory excludes restores. Entries that leave later are
// kept until the next compaction.
//
// Unacked messages are live, as are those held by the dead-letter worker or an open transaction: all are in flight in their queues.
type liveRecords struct {
	from, to segment.LSN
	// onlyMessages leaves out the queues of the broker's own records. Such a set must not filter.
	onlyMessages bool
	// The set reflects all settlements up to record asOf.
	asOf    segment.LSN
	entries int                              // live entries within the range
	queues  map[segment.QueueID][]*liveRange // for every existing queue, one range for each level that has entries
	sent    roaring64.Bitmap                 // handed to connections, which may not have sent them yet
	union   roaring64.Bitmap                 // the records of all entries
	files   []logFile                        // of the log, with their notes

	// A restored message's record does not name the queue. Each replay restores it again for as long as the log has it, whichever queue
	// keeps it there. The restore record and the message's settlement must therefore stay live just as long.
	restored map[segment.QueueID]segment.LSN // each queue's last restore, if it had one
	unnamed  []segment.QueueID               // those queues that may have restored entries in the range
	inLog    func(segment.Range) bool

	erasures []segment.LSN // the unfinished ones

	// Marks are looked up in the queues as their records are read, which is later than asOf. If one is dropped, the record that replaces
	// it must be synced first.
	hosts        []*state.Host
	droppedMarks bool

	found int // entries whose records were found
	live  []segment.QueueID
}

// liveRange holds the LSNs of a queue's entries as uvarint deltas. They are added and looked up in ascending order.
type liveRange struct {
	deltas []byte
	last   segment.LSN // the last LSN added

	rest []byte // the deltas not yet read
	at   segment.LSN
}

func (l *liveRange) add(lsns []segment.LSN) {
	for _, lsn := range lsns {
		l.deltas = binary.AppendUvarint(l.deltas, uint64(lsn-l.last))
		l.last = lsn
	}
	l.rest = l.deltas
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

// all yields the LSNs.
func (l *liveRange) all(yield func(segment.LSN) bool) {
	for rest, lsn := l.deltas, segment.LSN(0); len(rest) > 0; {
		distance, n := binary.Uvarint(rest)
		if lsn, rest = lsn+segment.LSN(distance), rest[n:]; !yield(lsn) {
			return
		}
	}
}

// FindLive finds the live records of a range, which must be older than the last checkpoint.
func (r *Compactor) FindLive(from, to segment.LSN) (*liveRecords, error) {
	set := &liveRecords{from: from, to: to, queues: make(map[segment.QueueID][]*liveRange)}
	return set, set.gather(r.store)
}

// gather fills a set that has only its range. Without a map of queues it takes less memory, and cannot filter.
func (set *liveRecords) gather(s *Store) error {
	set.restored, set.inLog = make(map[segment.QueueID]segment.LSN), s.Log.HasAny
	set.asOf, set.erasures = s.Applied(), s.Erasures.unfinished(new(s.History()))
	set.hosts = s.Hosts()
	for _, h := range set.hosts {
		if err := set.gatherQueues(h); err != nil {
			s.IndexFolder.MarkDamaged(err)
			return fmt.Errorf("virtual host %q: %w", h.Name, err)
		}
	}
	// This follows the queues, so a message delivered meanwhile was either live in its queue or is found here.
	for _, h := range set.hosts {
		h.Leader().EachUnsent(func(records []segment.LSN) {
			for _, lsn := range records {
				if set.from <= lsn && lsn <= set.to {
					set.sent.Add(uint64(lsn))
				}
			}
		})
	}
	return nil
}

// gatherQueues collects the entries of a host's queues. It holds the state lock for one chunk at a time, to keep waits short.
func (set *liveRecords) gatherQueues(h *state.Host) error {
	var lsns []segment.LSN
	var levels []*index.Queue
	for q := range h.QueuesInTurn {
		if set.onlyMessages && !q.Rules().Holds.HasMessages() {
			continue
		}
		id := q.ID
		var ranges []*liveRange
		levels = slices.AppendSeq(levels[:0], q.Levels())
		for _, level := range levels {
			live := &liveRange{}
			for from := set.from; from <= set.to && h.Queues.ByID[id] == q; from = live.last + 1 {
				var err error
				if lsns, err = level.LiveIn(lsns[:0], from, set.to); err != nil {
					return fmt.Errorf("queue %q: %w", q.Name, err)
				}
				if len(lsns) == 0 {
					break
				}
				h.UnlockQuiet()
				live.add(lsns)
				for _, lsn := range lsns {
					set.union.Add(uint64(lsn))
				}
				set.entries += len(lsns)
				h.LockQueues()
			}
			if live.last != 0 {
				ranges = append(ranges, live)
			}
		}
		if set.queues != nil {
			set.queues[id] = ranges
		}
		if at := q.Restores().Last(); at != 0 {
			set.restored[id] = at
			if at > set.from && len(ranges) > 0 {
				set.unnamed = append(set.unnamed, id)
			}
		}
	}
	return nil
}

// filter implements [wal.CompactionFilter]. It is called for the records of the range in order. The returned queues are valid until
// the next call.
func (set *liveRecords) filter(r segment.Record, queues []segment.QueueID) ([]segment.QueueID, bool) {
	switch r.Kind() {
	case segment.KindPublish, segment.KindErased:
		set.live = set.live[:0]
		for _, id := range queues {
			if set.holds(id, r.LSN()) {
				set.live = append(set.live, id)
			}
		}
		holders := len(set.live)
		for _, id := range set.unnamed {
			if set.holds(id, r.LSN()) && !slices.Contains(set.live, id) {
				holders++
			}
		}
		set.found += holders
		return set.live, holders > 0 || set.beingSent(r.LSN())
	case segment.KindRestore:
		restore, err := r.Restore()
		return nil, err != nil || set.restored[restore.Queue] != 0 && set.inLog(restore.Messages.Span())
	case segment.KindSettle:
		return nil, set.needsSettle(r)
	case segment.KindHorizon:
		// The horizons of deleted queues are dead.
		h, err := r.Horizon()
		_, exists := set.queues[h.Queue]
		return nil, exists || err != nil
	case segment.KindConsumer:
		// Each segment names its consumers again, and this segment's settled messages are being dropped.
		return nil, false
	case segment.KindPublishers:
		// Only the history has them.
		return nil, false
	case segment.KindErasure:
		return nil, slices.Contains(set.erasures, r.LSN())
	case segment.KindMembers:
		// The file member has every committed change.
		return nil, false
	case segment.KindStart:
		// A start drops all transient messages before it. The record is dead if compaction has removed them all.
		return nil, r.LSN() > 1 && (len(set.restored) > 0 || !set.covers(segment.Range{From: 1, To: r.LSN() - 1}, r.LSN()))
	}
	// Keep topology records after the newest snapshot. The log drops older ones without calling the filter: see wal.Log.SnapshotLSN.
	return nil, true
}

// rewind prepares for another series of calls to filter.
func (set *liveRecords) rewind() {
	set.found = 0
	for _, levels := range set.queues {
		for _, live := range levels {
			live.rest, live.at = live.deltas, 0
		}
	}
}

func (set *liveRecords) holds(id segment.QueueID, lsn segment.LSN) bool {
	for _, live := range set.queues[id] {
		if live.has(lsn) {
			return true
		}
	}
	return false
}

func (set *liveRecords) beingSent(lsn segment.LSN) bool { return set.sent.Contains(uint64(lsn)) }

// needsSettle reports whether the log still has a message that this settlement removes from its queue.
func (set *liveRecords) needsSettle(r segment.Record) bool {
	settle, err := r.Settle()
	if err != nil {
		return true
	}
	if _, exists := set.queues[settle.Queue]; !exists {
		return false
	}
	if !settle.Reason.Removes() {
		return (settle.Mark != 0 || settle.Wait != 0) && set.needsMark(r.VHost(), &settle) // without either it is only history
	}
	for span := range settle.Ranges() {
		if !set.covers(span, r.LSN()) || span.From < set.restored[settle.Queue] && set.inLog(span) {
			return true
		}
	}
	return false
}

// needsMark reports whether an entry still has the delivery counts, the wait or the cause of death that a settle record gave it.
func (set *liveRecords) needsMark(vhost uint32, settle *segment.Settle) bool {
	i := slices.IndexFunc(set.hosts, func(h *state.Host) bool { return h.ID == vhost })
	if i < 0 {
		return false
	}
	h := set.hosts[i]
	h.LockQueues()
	defer h.UnlockQuiet()
	q := h.Queues.ByID[settle.Queue]
	for span := range settle.Ranges() {
		if q != nil && q.NeedsMark(span.From, span.To, queue.Settlement{Reason: settle.Reason, Mark: settle.Mark, Wait: settle.Wait}) {
			return true
		}
	}
	set.droppedMarks = true
	return false
}

// covers reports whether compaction has removed all messages of a span that were settled up to record by, or is about to.
func (set *liveRecords) covers(span segment.Range, by segment.LSN) bool {
	if set.from <= span.From && span.To <= set.to {
		return true
	}
	if len(set.files) == 0 {
		return false
	}
	next := max(span.From, set.files[0].first) // earlier files are retired
	for _, f := range within(set.files, span.From, span.To) {
		clean := f.notes.cleanAsOf >= by || set.from <= f.first && f.first <= set.to
		if f.first > next || !clean && set.inLog(segment.Range{From: next, To: min(span.To, f.last)}) {
			return false
		}
		next = f.last + 1
	}
	return next > span.To
}

// isQueued reports whether a queue has a publish of the range.
func (set *liveRecords) isQueued(lsn segment.LSN) bool { return set.union.Contains(uint64(lsn)) }

// needs reports whether a publish of the range is live.
func (set *liveRecords) needs(lsn segment.LSN) bool {
	return set.isQueued(lsn) || set.beingSent(lsn)
}

// restoredSince reports whether a queue has had a restore after a record.
func (set *liveRecords) restoredSince(lsn segment.LSN) bool {
	for _, at := range set.restored {
		if at > lsn {
			return true
		}
	}
	return false
}

// missing returns the number of live entries without a record. Those records are damaged, so their file must stay.
func (set *liveRecords) missing() int { return set.entries - set.found }
