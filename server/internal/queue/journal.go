package queue

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// journal is the part of a queue that collects removals and returns until the broker logs them. Entries with the same consumer and
// settlement form a group, in which consecutive entries merge into a range. So in-order consumption costs one range per flush, and
// consumers that take turns cost one record each.
type journal struct {
	runs   []run
	groups []journalGroup
	other  int32 // the last group without a consumer, a hint
	// counts holds the latest delivery counts and waits of entries whose returns found no room in runs.
	counts map[segment.LSN]Settlement
}

// run is a range of a group.
type run struct {
	segment.Range
	next      int32 // index of the group's next run, or 0; run 0 never follows another
	essential bool  // a restart needs the settlement of one of its entries
}

type journalGroup struct {
	by          *ConsumerRef // nil if there was no consumer, or it is unknown
	first, last int32        // its runs
	next        index.Position
	what        Settlement
}

// maxReturns is the number of ranges beyond which only each returned entry's latest counts are kept. The queue's length bounds removals,
// but a message can return any number of times, and the journal is not drained while the disk is full.
const maxReturns = 1 << 16

// extend adds an entry to the last range of its group, and reports whether it could.
//
// Entries that are adjacent in the queue form a range, even if other records lie between them. Up to exactTo they must be adjacent in the
// log.
func (j *journal) extend(e entry, what Settlement, by *ConsumerRef, exactTo segment.LSN, essential bool) bool {
	g := j.find(what, by)
	if g == nil {
		return false
	}
	r := &j.runs[g.last]
	follows := e.position == g.next
	if r.To <= exactTo {
		follows = e.lsn == r.To+1
	}
	if follows {
		r.To, r.essential, g.next = e.lsn, r.essential || essential, e.position+1
	}
	return follows
}

// add begins a new range with an entry.
func (j *journal) add(e entry, what Settlement, by *ConsumerRef, essential bool) {
	if len(j.runs) >= maxReturns && (what.Reason == segment.SettleReturn || what.Reason == segment.SettleWait) {
		j.keepLatest(e.lsn, what)
		return
	}
	j.append(run{Range: segment.Range{From: e.lsn, To: e.lsn}, essential: essential}, what, by, e.position+1)
}

// keepLatest notes a return or a wait in counts.
func (j *journal) keepLatest(lsn segment.LSN, what Settlement) {
	if what.Mark == 0 && what.Wait == 0 {
		return
	}
	if j.counts == nil {
		j.counts = make(map[segment.LSN]Settlement)
	}
	before := j.counts[lsn]
	if what.Mark, what.Wait = cmp.Or(what.Mark, before.Mark), cmp.Or(what.Wait, before.Wait); what.Wait != 0 {
		what.Reason = segment.SettleWait
	}
	j.counts[lsn] = what
}

// addRange notes a range that the index has settled as a whole.
func (j *journal) addRange(from, to segment.LSN, reason segment.SettleReason, essential bool) {
	j.append(run{Range: segment.Range{From: from, To: to}, essential: essential}, Settlement{Reason: reason}, nil, 0)
}

// find returns the group of a consumer and a settlement. It may miss one, which only costs a second group.
func (j *journal) find(what Settlement, by *ConsumerRef) *journalGroup {
	at := j.other
	if by != nil {
		at = by.groups[what.Reason]
	}
	if int(at) < len(j.groups) && j.groups[at].by == by && j.groups[at].what == what {
		return &j.groups[at]
	}
	return nil
}

// append adds a range, which an entry at the position next would extend.
func (j *journal) append(r run, what Settlement, by *ConsumerRef, next index.Position) {
	at := int32(len(j.runs))
	j.runs = append(j.runs, r)
	g := j.find(what, by)
	if g != nil {
		j.runs[g.last].next = at
		g.last, g.next = at, next
		return
	}
	if by != nil {
		by.groups[what.Reason] = int32(len(j.groups))
	} else {
		j.other = int32(len(j.groups))
	}
	j.groups = append(j.groups, journalGroup{by: by, what: what, first: at, last: at, next: next})
}

// Journal receives the LSN ranges of one consumer and settlement. by may be nil. ranges is valid only during the call.
type Journal func(by *ConsumerRef, what Settlement, ranges []segment.Range)

// TakeJournal passes the journal's contents to emit and clears it. Returns come first, because an entry returns before it is removed.
func (q *Queue) TakeJournal(scratch []segment.Range, emit Journal) []segment.Range {
	j := &q.journal
	scratch = j.emitRuns(j.emitCounts(scratch, emit), false, emit)
	clear(j.groups)
	j.runs, j.groups, j.counts = j.runs[:0], j.groups[:0], nil
	return scratch
}

// EachEssential is TakeJournal for the settlements that a restart needs, and leaves the journal as it is.
func (q *Queue) EachEssential(scratch []segment.Range, emit Journal) []segment.Range {
	if !q.Durable {
		return scratch
	}
	return q.journal.emitRuns(q.journal.emitCounts(scratch, emit), true, emit)
}

// HistoryOnly reports whether the journal has settlements that EachEssential leaves out. No message that they remove has entered the queue
// after the record newest, which is 0 if they remove none.
func (q *Queue) HistoryOnly() (some bool, newest segment.LSN) {
	j := &q.journal
	for i := range j.groups {
		g := &j.groups[i]
		for r := range j.runsOf(g) {
			if some = some || !r.essential; !r.essential && g.what.Reason.Removes() {
				newest = max(newest, min(r.To, q.lanes.lastPushed()), q.restores.Last())
			}
		}
	}
	return some, newest
}

// runsOf yields the runs of a group in order.
func (j *journal) runsOf(g *journalGroup) iter.Seq[*run] {
	return func(yield func(*run) bool) {
		for at := g.first; yield(&j.runs[at]) && at != g.last; {
			at = j.runs[at].next
		}
	}
}

// emitRuns reports the runs, or only the essential ones, once for each group.
func (j *journal) emitRuns(scratch []segment.Range, onlyEssential bool, emit Journal) []segment.Range {
	for _, removes := range []bool{false, true} {
		for i := range j.groups {
			g := &j.groups[i]
			if g.what.Reason.Removes() != removes {
				continue
			}
			scratch = scratch[:0]
			for r := range j.runsOf(g) {
				if r.essential || !onlyEssential {
					scratch = append(scratch, r.Range)
				}
			}
			if len(scratch) > 0 {
				emit(g.by, g.what, scratch)
			}
		}
	}
	return scratch
}

// emitCounts reports the counts that found no room in the runs, once for each value.
func (j *journal) emitCounts(scratch []segment.Range, emit Journal) []segment.Range {
	if j.counts == nil {
		return scratch
	}
	lsns := slices.SortedFunc(maps.Keys(j.counts), func(a, b segment.LSN) int {
		return cmp.Or(cmp.Compare(j.counts[a].Mark, j.counts[b].Mark), cmp.Compare(j.counts[a].Wait, j.counts[b].Wait), cmp.Compare(a, b))
	})
	scratch = scratch[:0]
	for i, lsn := range lsns {
		scratch = append(scratch, segment.Range{From: lsn, To: lsn})
		if i+1 == len(lsns) || j.counts[lsns[i+1]] != j.counts[lsn] {
			emit(nil, j.counts[lsn], scratch)
			scratch = scratch[:0]
		}
	}
	return scratch
}

// log adds a settlement to the journal. Only a full disk makes it skip one: see [Agenda.SkipSettlement].
func (q *Queue) log(e entry, what Settlement, by *ConsumerRef) {
	essential := q.Durable && !e.transient && what.outlastsRestart()
	switch {
	case q.journal.extend(e, what, by, q.exactTo(), essential):
		if essential { // the range is already scheduled, but perhaps as one that can wait
			q.agenda.scheduleJournal(q)
		}
	case q.needsRecord(e, what):
		q.journal.add(e, what, by, essential)
		q.agenda.scheduleJournal(q)
	case q.agenda.SkipSettlement == nil || !q.agenda.SkipSettlement():
		q.journal.add(e, what, by, false)
		q.agenda.listJournal(q)
	}
}

// outlastsRestart reports whether a replay applies the settlement. It ignores a requeue without counts or a wait.
func (s Settlement) outlastsRestart() bool { return s != Settlement{Reason: segment.SettleReturn} }

// needsRecord reports whether the broker itself depends on a settlement's record. A restart needs those of the messages that survive it,
// an undo the losses, and a seek the releases of scheduled messages. Only the log tools read the others.
func (q *Queue) needsRecord(e entry, what Settlement) bool {
	return q.Durable && !e.transient || q.Undoable() && (what.loses() || what.Wait.Kind() == segment.WaitScheduled)
}
