package queue

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// What dies in a queue and is wanted elsewhere waits for the dead-letter worker, which takes some at a time. However
// many die at once, they need next to no memory: see type deathList. What an exchange holds is looked up when it is
// due, in the order in which it is due.

// deadLetters is what of a queue waits for the worker.
type deadLetters struct {
	q       *Queue
	waiting deathList
	dying   *roaring64.Bitmap // the dead messages whose deduplication keys are free; may be nil
	due     bool              // messages that an exchange held are to go on
	search  *index.DueSearch  // for the next of them

	refused  deathList // nobody took them: for the next round
	again    int       // so many of them are to be tried again in this round
	taken    uint64    // so many has the worker got
	refusals int       // in this round

	listed, refusing bool // on the agenda's lists
}

const (
	// lettersAtOnce is how many dead messages the worker gets at a time, and lettersInTurn how many of one queue
	// before another has its turn. Those that an exchange held come all from one, in the order in which they are due.
	lettersAtOnce = 4096
	lettersInTurn = 512
	dueAtOnce     = 8192
	// searchAtOnce is how many chunks of the index are searched before others get the state lock.
	searchAtOnce = 16
	// refusalsInRound is about how many messages of one queue are tried in a round if nobody takes any.
	refusalsInRound = 1024
	// maxWaitingBytes bounds the memory for dead messages that wait, before more are let expire: half a million, if no two are neighbours.
	maxWaitingBytes = 1 << 20
	// manyLetters is how many dead messages may wait before those who push more out of a full queue are held back.
	manyLetters = 256 << 10
)

func (q *Queue) deadLetters() *deadLetters {
	if q.letters == nil {
		q.letters = &deadLetters{q: q}
	}
	return q.letters
}

// full reports whether no more should expire until the worker has carried some on: the rest stays in the queue, where
// nobody gets it.
func (l *deadLetters) full() bool { return l != nil && len(l.waiting.encoded) > maxWaitingBytes }

// Letters tells how many dead messages of the queue the worker has got, and whether it is far behind: whoever pushes
// more out of the full queue should be no faster than the worker.
func (q *Queue) Letters() (taken uint64, behind bool) {
	l := q.letters
	if l == nil || !q.rules.limited() {
		return 0, false
	}
	return l.taken, l.waiting.count > manyLetters
}

// waitedFor reports whether the worker will say when more can expire.
func (l *deadLetters) waitedFor() bool { return l.full() || l != nil && l.due }

// notifyWorker puts the queue on the worker's list.
func (l *deadLetters) notifyWorker() {
	if !l.listed {
		l.listed = true
		l.q.agenda.dying = append(l.q.agenda.dying, l.q)
	}
}

// HasDeaths reports whether dead messages, or those that an exchange held, wait to be carried elsewhere.
func (a *Agenda) HasDeaths() bool { return len(a.dying) > 0 }

// ManyDeaths reports whether one of the queues may have more of them than the worker can keep up with.
func (a *Agenda) ManyDeaths() bool { return a.many }

// TakeDeaths appends some of the dead messages to dst, those of one queue in the order they died (DLX-12). There may be
// none while HasDeaths says that there are more.
func (a *Agenda) TakeDeaths(dst []Death, now int64) []Death {
	a.many = false // a queue that still has too many says so with its next
	for most := len(dst) + lettersAtOnce; len(dst) < most && len(a.dying) > 0; {
		q := takeFirst(&a.dying)
		l := q.letters
		if l == nil { // it has been deleted
			continue
		}
		l.listed = false
		wasFull := l.full()
		dst = l.take(dst, min(lettersInTurn, most-len(dst)))
		if wasFull && !l.full() {
			a.schedule(q)
		}
		if !l.due {
			continue
		}
		before := len(dst)
		if dst = l.takeDue(dst, now); l.search != nil || len(dst) > before {
			break // others come in the next batch: those that are due are to be carried first
		}
	}
	return dst
}

// take appends at most so many dead messages.
func (l *deadLetters) take(dst []Death, most int) []Death {
	for ; most > 0 && l.refusals < refusalsInRound; most-- {
		list := &l.waiting
		if list.count == 0 {
			if l.again == 0 {
				return dst
			}
			l.again--
			list = &l.refused
		}
		kind, at := list.front()
		lane := l.q.lanes.of(kind.level)
		e, ok := lane.Entry(at)
		if !ok && lane.Err() != nil {
			l.refusals = refusalsInRound // the index cannot be read: in the next round, perhaps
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
	case l.refusals >= refusalsInRound:
		l.retryLater()
	case l.waiting.count > 0 || l.again > 0:
		l.notifyWorker()
	}
	return dst
}

// takeDue appends the next messages whose delay is over, or nothing while it looks for them.
func (l *deadLetters) takeDue(dst []Death, now int64) []Death {
	lane := &l.q.lanes.base // without priorities
	if l.search == nil {
		l.search = lane.SearchDue(now, dueAtOnce)
	}
	l.notifyWorker()
	if !lane.ContinueSearch(l.search, searchAtOnce) {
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

// RetryDeaths begins the next round for dead messages that were refused: TakeDeaths has them again.
func (a *Agenda) RetryDeaths() {
	for _, q := range a.refusing {
		if l := q.letters; l != nil {
			l.refusing, l.refusals, l.again = false, 0, l.refused.count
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
				q.deadLetters().waiting.add(deathKind{level: lane.Level(), cause: cause}, e.Position)
				q.letters.notifyWorker()
			}
		}
	}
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
