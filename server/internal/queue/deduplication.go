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
		return !q.letters.freedKey(lsn)
	}
	return state == index.StateParked || e.Deadline == 0 || e.Deadline >= q.agenda.now() || q.holdsExpiryOf(&e)
}

// add hands an entry in flight to the worker, and frees its deduplication key.
func (l *deadLetters) add(e entry, cause Cause, by *ConsumerRef) {
	l.waiting.add(deathKind{by, e.level, cause}, e.position)
	if l.q.rules.Deduplication.WhileQueued() {
		if l.dying == nil {
			l.dying = roaring64.New()
		}
		l.dying.Add(uint64(e.lsn))
	}
	l.q.agenda.many = l.q.agenda.many || l.waiting.count > manyLetters
	l.notifyWorker()
}

// addDue has the worker look for delayed messages that are due.
func (l *deadLetters) addDue() {
	l.due = true
	l.notifyWorker()
}

// addRefused keeps a dead message for the next round.
func (l *deadLetters) addRefused(d *Death) {
	l.refused.add(deathKind{d.By, d.entry.level, d.Cause}, d.entry.position)
	l.refusals++
	l.retryLater()
}

// pending reports whether the worker is about to take dead messages. l may be nil.
func (l *deadLetters) pending() bool { return l != nil && l.waiting.count > 0 && l.listed }

// freedKey reports whether add has freed a message's deduplication key. l may be nil.
func (l *deadLetters) freedKey(lsn segment.LSN) bool {
	return l != nil && l.dying != nil && l.dying.Contains(uint64(lsn))
}

// forget is called for an entry that leaves the queue or is parked. l may be nil.
func (l *deadLetters) forget(lsn segment.LSN) {
	if l != nil && l.dying != nil {
		l.dying.Remove(uint64(lsn))
	}
}

// forgetRange forgets the messages within [from, to] that have left the queue. l may be nil.
func (l *deadLetters) forgetRange(from, to segment.LSN) {
	if l == nil || l.dying == nil || l.q.deleted {
		return
	}
	var left roaring64.Bitmap
	it := l.dying.Iterator()
	for it.AdvanceIfNeeded(uint64(from)); it.HasNext() && it.PeekNext() <= uint64(to); {
		if lsn := it.Next(); !l.q.Has(segment.LSN(lsn)) {
			left.Add(lsn)
		}
	}
	l.dying.AndNot(&left)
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
	if o = q.rules.resolve(o); u.returned && (o != Acked && o != Rejected || !u.reclaimable()) {
		return false
	}
	reason := q.settlementOf(u, o).Reason
	return reason == segment.SettleDead || reason != 0 && reason.Removes()
}
