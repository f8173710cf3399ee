package queue

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Dead messages wait in a compact entryList until the dead-letter worker takes them in batches. The messages of a delayed exchange use the
// same worker. They are not listed, but searched in the index by due time.

// deadLetters is the part of a queue that feeds the dead-letter worker.
type deadLetters struct {
	q       *Queue
	waiting entryList
	dying   *roaring64.Bitmap // the dead messages whose deduplication keys are free; may be nil
	due     bool              // delayed messages are due
	search  *index.DueSearch  // the running search for them, or nil

	refused  entryList // no queue accepted them; kept for the next round
	retries  int       // refused messages that this round has yet to retry
	taken    uint64    // total handed to the worker
	refusals int       // in this round

	listed, refusing bool // on the agenda's lists
	paused           bool // see [Agenda.PauseDeaths]
}

const (
	// The worker takes deadLetterBatch messages at a time, up to deadLettersPerQueue in a row from one queue. It takes up to dueBatch delayed
	// messages, all from one queue and in due order.
	deadLetterBatch     = 4096
	deadLettersPerQueue = 512
	dueBatch            = 8192
	// searchChunks is how many index chunks are searched before the state lock is yielded.
	searchChunks = 16
	// maxRefusals is roughly the number of refusals that ends a queue's round.
	maxRefusals = 1024
	// maxWaitingBytes is the size of the backlog at which expiry pauses: half a million messages, if no two are adjacent.
	maxWaitingBytes = 1 << 20
	// backlogThreshold is the number of waiting dead letters at which publishers to a full queue are throttled.
	backlogThreshold = 256 << 10
)

func (q *Queue) deadLetters() *deadLetters {
	if q.letters == nil {
		q.letters = &deadLetters{q: q}
	}
	return q.letters
}

// full reports whether the backlog is full. Expiry then pauses: expired messages stay in the queue, but are not delivered.
func (l *deadLetters) full() bool { return l != nil && len(l.waiting.encoded) > maxWaitingBytes }

// Letters returns how many dead messages the worker has taken, and whether it is so far behind that publishers must be throttled.
func (q *Queue) Letters() (taken uint64, behind bool) {
	l := q.letters
	if l == nil || !q.rules.limited() {
		return 0, false
	}
	return l.taken, l.waiting.count > backlogThreshold
}

// pausesTimer reports whether expiry waits for the worker, which then sets the timer again.
func (l *deadLetters) pausesTimer() bool { return l.full() || l != nil && l.due }

// notifyWorker puts the queue on the worker's list.
func (l *deadLetters) notifyWorker() {
	if !l.listed {
		l.listed = true
		l.q.agenda.dying = append(l.q.agenda.dying, l.q)
	}
}

// HasDeaths reports whether dead or due messages wait for the worker.
func (a *Agenda) HasDeaths() bool { return len(a.dying) > 0 }

// ManyDeaths reports whether a queue's backlog may exceed backlogThreshold.
func (a *Agenda) ManyDeaths() bool { return a.manyDeaths }

// TakeDeaths appends a batch of dead messages to dst, each queue's in order of death (DLX-12). The batch may be empty even if HasDeaths is
// true.
func (a *Agenda) TakeDeaths(dst []Death, now int64) []Death {
	a.manyDeaths = false // the next death sets it again if a backlog remains
	for limit := len(dst) + deadLetterBatch; len(dst) < limit && len(a.dying) > 0; {
		q := takeFirst(&a.dying)
		l := q.letters
		if l == nil { // the queue has been deleted
			continue
		}
		if l.listed = false; l.paused {
			continue
		}
		wasFull := l.full()
		dst = l.take(dst, min(deadLettersPerQueue, limit-len(dst)))
		if wasFull && !l.full() {
			a.schedule(q)
		}
		if !l.due {
			continue
		}
		before := len(dst)
		if dst = l.takeDue(dst, now); l.search != nil || len(dst) > before {
			break // due messages must be forwarded before more are taken
		}
	}
	return dst
}

// PauseDeaths makes TakeDeaths pass over a queue, or ends that. The worker may then keep the queue's deaths while it takes others.
func (*Agenda) PauseDeaths(q *Queue, paused bool) {
	if l := q.letters; l != nil {
		if l.paused = paused; !paused {
			l.notifyWorker()
		}
	}
}

// take appends up to limit dead messages.
func (l *deadLetters) take(dst []Death, limit int) []Death {
	for ; limit > 0 && l.refusals < maxRefusals; limit-- {
		list := &l.waiting
		if list.count == 0 {
			if l.retries == 0 {
				return dst
			}
			l.retries--
			list = &l.refused
		}
		kind, at := list.front()
		lane := l.q.lanes.of(kind.level)
		e, ok := lane.Entry(at)
		if !ok && lane.Err() != nil {
			l.refusals = maxRefusals // the index cannot be read; retry in the next round
			break
		}
		list.drop()
		l.taken++
		if ok {
			d := Death{Queue: l.q, LSN: e.LSN, Cause: kind.cause, By: kind.by, Annotations: l.q.annotated.get(e.LSN), entry: lane.entry(&e)}
			if !isDead(e.Returns) {
				d.Failures = failures(e.Returns)
			}
			dst = append(dst, d)
		}
	}
	switch {
	case l.refusals >= maxRefusals:
		l.retryLater()
	case l.waiting.count > 0 || l.retries > 0:
		l.notifyWorker()
	}
	return dst
}

// takeDue appends the next due messages, or nothing while the search for them is unfinished.
func (l *deadLetters) takeDue(dst []Death, now int64) []Death {
	lane := &l.q.lanes.base // without priorities
	if l.search == nil {
		l.search = lane.SearchDue(now, dueBatch)
	}
	l.notifyWorker()
	if !lane.ContinueSearch(l.search, searchChunks) {
		return dst
	}
	found := l.search.Found()
	l.search = nil
	for _, d := range found {
		e := entry{position: d.Position, lsn: d.LSN}
		dst = append(dst, Death{Queue: l.q, LSN: d.LSN, Cause: CauseDue, entry: e})
	}
	if len(found) == 0 {
		l.due = false
		l.q.agenda.setTimer(l.q)
	}
	return dst
}

// retryLater notes that the queue has messages for the next round.
func (l *deadLetters) retryLater() {
	if !l.refusing {
		l.refusing = true
		l.q.agenda.refusing = append(l.q.agenda.refusing, l.q)
	}
}

// HasRefused reports whether there are dead messages to be tried again in the next round.
func (a *Agenda) HasRefused() bool { return len(a.refusing) > 0 }

// RetryDeaths starts a new round, in which TakeDeaths returns the refused messages again.
func (a *Agenda) RetryDeaths() {
	for _, q := range a.refusing {
		if l := q.letters; l != nil {
			l.refusing, l.refusals, l.retries = false, 0, l.refused.count
			l.notifyWorker()
		}
	}
	a.refusing = nil
}

// SuspendDeaths records the deaths that still wait for the worker, which has stopped.
func (q *Queue) SuspendDeaths() {
	for l := q.letters; l != nil && l.waiting.count > 0; l.waiting.drop() {
		kind, at := l.waiting.front()
		lane := q.lanes.of(kind.level)
		if e, ok := lane.Entry(at); ok {
			d := Death{Queue: q, Cause: kind.cause, By: kind.by, entry: lane.entry(&e)}
			d.Mark()
		}
	}
}

// ResumeDeaths hands the entries that are marked as dead to the worker. It is called once after Recovered, before anything is delivered.
// Entries that the index cannot read now are found when it is their turn to be delivered.
func (q *Queue) ResumeDeaths() {
	for lane := range q.lanes.each {
		for e := range lane.Returned(1, ^segment.LSN(0)) {
			cause, dead := Returns(e.Returns).death()
			if !dead {
				continue
			}
			if _, state := lane.Lookup(e.LSN); state&^index.StateTaken != 0 { // it may be in the state of its last retry
				lane.take(e.Position, state)
				q.deadLetters().waiting.add(entryKind{level: lane.Level(), cause: cause}, e.Position)
				q.letters.notifyWorker()
			}
		}
	}
}

// add hands an entry in flight to the worker, and frees its deduplication key.
func (l *deadLetters) add(e entry, cause Cause, by *ConsumerRef) {
	l.waiting.add(entryKind{by, e.level, cause}, e.position)
	if l.q.rules.Deduplication.WhileQueued() {
		if l.dying == nil {
			l.dying = roaring64.New()
		}
		l.dying.Add(uint64(e.lsn))
	}
	l.q.agenda.manyDeaths = l.q.agenda.manyDeaths || l.waiting.count > backlogThreshold
	l.notifyWorker()
}

// addDue has the worker look for delayed messages that are due.
func (l *deadLetters) addDue() {
	l.due = true
	l.notifyWorker()
}

// addRefused keeps a dead message for the next round.
func (l *deadLetters) addRefused(d *Death) {
	l.refused.add(entryKind{d.By, d.entry.level, d.Cause}, d.entry.position)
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
