package queue

import (
	"math"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Deduplication says how a queue recognizes duplicates. Package state remembers the keys and drops the messages. Times are in ms.
type Deduplication struct {
	// IDs is how long message ids are remembered; 0 means not at all.
	IDs int64
	// Header names the header that holds a message's key, or is empty.
	Header string
	// CacheSize and CacheTTL limit the remembered keys; 0 is no limit. If both are 0, a key counts while its message is in the queue.
	CacheSize, CacheTTL int64
	// ProducerTTL is how long a silent producer is remembered; 0 means the default.
	ProducerTTL int64
}

// WhileQueued reports whether a key counts only while its message is in the queue.
func (d *Deduplication) WhileQueued() bool {
	return d.Header != "" && d.CacheSize == 0 && d.CacheTTL == 0
}

// Deduplication returns that part of the rules. It needs no lock.
func (q *Queue) Deduplication() *Deduplication {
	if d := q.deduplication.Load(); d != nil {
		return d
	}
	return &NoRules.Deduplication
}

// CountDuplicate counts a message that was dropped instead of entering the queue.
func (st *Stats) CountDuplicate() { st.duplicates++ }

// Deduplicated returns how many duplicates the queue has dropped since the broker started.
func (st *Stats) Deduplicated() uint64 { return st.duplicates }

// OccupiesKey reports whether a message is in the queue and can still be consumed. One that has expired, or that waits for the
// dead-letter worker, must not cause another to be dropped.
func (q *Queue) OccupiesKey(lsn segment.LSN) bool {
	l, e, state := q.lanes.lookup(lsn)
	if _, dead := Returns(e.Returns).death(); l == nil || dead {
		return false
	}
	if state == index.StateTaken {
		dying := q.dying()
		return dying == nil || !dying.Contains(uint64(lsn))
	}
	return state == index.StateParked || e.Deadline == 0 || e.Deadline >= q.agenda.now() || q.holdsExpiryOf(&e)
}

// dying returns the messages that noteDying has noted and that are still in the queue, or nil.
func (q *Queue) dying() *roaring64.Bitmap {
	if q.letters == nil {
		return nil
	}
	return q.letters.dying
}

// noteDying frees the key of a message that is handed to the dead-letter worker.
func (q *Queue) noteDying(lsn segment.LSN) {
	if !q.rules.Deduplication.WhileQueued() {
		return
	}
	l := q.deadLetters()
	if l.dying == nil {
		l.dying = roaring64.New()
	}
	l.dying.Add(uint64(lsn))
}

// forgetDying forgets the noted messages within [from, to] that have left.
func (q *Queue) forgetDying(from, to segment.LSN) {
	dying := q.dying()
	if dying == nil || q.deleted {
		return
	}
	var left roaring64.Bitmap
	it := dying.Iterator()
	for it.AdvanceIfNeeded(uint64(from)); it.HasNext() && it.PeekNext() <= uint64(to); {
		if lsn := it.Next(); !q.Has(segment.LSN(lsn)) {
			left.Add(lsn)
		}
	}
	dying.AndNot(&left)
}

// KeysFreedBy yields the messages whose keys a call of Settle with these arguments would free. It changes nothing.
func (s *Session) KeysFreedBy(tag Tag, multiple bool, o Outcome, yield func(*Queue, segment.LSN)) {
	visit := func(u *unsettled) {
		if u.freesKey(o) {
			yield(u.queue, u.entry.lsn)
		}
	}
	if !multiple {
		s.held.one(tag, false, visit)
	} else if upTo, err := s.UpTo(tag); err == nil {
		s.held.upTo(upTo, math.MaxInt, visit)
	}
}

// KeysFreedByCommit is KeysFreedBy for the reserved settlements.
func (s *Session) KeysFreedByCommit(yield func(*Queue, segment.LSN)) {
	s.eachReserved(func(r *reservation, u *unsettled) {
		if u.freesKey(r.outcome) {
			yield(u.queue, u.entry.lsn)
		}
	})
}

func (u *unsettled) freesKey(o Outcome) bool {
	q := u.queue
	if q.deleted || !q.rules.Deduplication.WhileQueued() {
		return false
	}
	if o = q.resolve(o); u.returned && (o != Acked && o != Rejected || !u.reclaimable()) {
		return false
	}
	reason := q.settlementOf(u, o).Reason
	return reason == segment.SettleDead || reason != 0 && reason.Removes()
}
