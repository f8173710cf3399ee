package queue

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Agenda lists the pending work of one virtual host's queues: dispatches, which must run before the state lock is released, journal writes,
// deletions and work for background workers. A queue is on each list at most once.
//
// The zero Agenda is ready for use. Guarded by the virtual host's state lock, like the queues.
type Agenda struct {
	annotations int // the memory of all queues' annotations

	// OnChange, if set, is called when a [Change] is opened and there was none. It must not block.
	OnChange func()
	// Now, if set, returns the time in ms at which a message begins to wait. Otherwise that is the time of the last dispatch.
	Now func() int64
	// KeyLimit, if set, returns the bytes that all queues may use for their groups, and again for their id indexes; 0 is no limit.
	KeyLimit func() int64
	// KeepsTransient, if set, reports whether a classic queue keeps the transient message in a record over a restart. It takes no lock.
	KeepsTransient func(*Declaration, segment.LSN) bool
	// DeliveryTimes, if set, keeps scheduled messages from being early after a clock was set back.
	DeliveryTimes DeliveryTimes
	// DeferAutoAck, if set, is offered the auto-ack of a durable message just before the session's outlet gets the delivery. If it returns
	// false, the message is removed at once.
	DeferAutoAck func(*Session, AutoAck) bool
	// SkipSettlement, if set, is asked before the journal grows by a settlement that only the log tools read. It returns true while the
	// disk has no room for the journal, and must then log that the history is incomplete. It takes no lock.
	SkipSettlement func() bool
	// DiskIsLow keeps the horizons of queues with consumers open. The journal writer sets it before it calls [Horizon.Next].
	DiskIsLow bool
	// Rewound is the record to which a restore or recovery last took the log back, or 0. [Queue.Recovered] reads it.
	Rewound segment.LSN

	dispatched   int64 // time of the last dispatch, in ms
	declineMarks int   // of all queues
	keyBytes     int64
	keyless      []keyless // see keys.go
	ownerBytes   int64     // see keys_groups_owners.go
	idBytes      int64     // see waits_ids.go
	outOfMemory  []*Queue  // their scans for groups wait for KeyLimit

	changes []*Change
	stamped int // number of changes whose Since is set

	urgent     bool // deliveries wait for the journal
	prompt     bool // the broker itself depends on a record of the journal
	requests   uint64
	dispatch   []*Queue
	journal    []*Queue
	orphaned   []*Queue
	expired    []*Queue
	dying      []*Queue // have messages for the dead-letter worker
	refusing   []*Queue // have dead letters that no queue accepted
	manyDeaths bool     // a queue's dead letters exceed backlogThreshold
	untimed    []*Queue // see retime.go
	recovered  []*Queue // see resume.go
	starts     []*ConsumerRef
	sweepAt    int // length of starts at which ended consumers are removed
	timers     timers
	syncing    syncState // see synced.go

	choosing  []*Consumer // wait for a Choice
	measuring []*Consumer // see sent_size.go
	shedding  []*Queue    // streams: see stream_retention.go
	tiering   []*Queue    // streams: see stream_tiering.go

	promised map[*Queue]Load // see Limits.Promise

	draining map[*Queue][]*Consumer // see credit.go
	reports  []CreditReport

	totals    ByType // of all queues, deleted ones too
	consumers [Protocols]int
	rules     *Rules // the most recently set rules: see shareRules

	budget     int    // messages that queues may still drop or scan in this turn
	othersWait bool   // scheduled queues wait behind the one that delivers
	woken      int    // stalled queues that were scheduled since the last dispatch
	served     uint64 // counts the turns in which a queue has delivered

	minTimeout int64 // the shortest ack timeout seen, in ms; 0 is none
	nextCheck  int64 // time of the next timeout check, in ms; 0 is never
	checkMoved bool  // nextCheck has moved earlier since TakeSooner was called
}

// agendaEntry is a queue's place in the agenda's lists and among its timers.
type agendaEntry struct {
	served     uint64 // Agenda.served at the last delivery
	timerAt    int64  // ms
	timerPlace int32  // heap index plus one, or 0 if the timer is not set
	busy       bool   // the turn's budget ran out with work left, so the timer fires at once

	scheduled, journaled, unsynced bool // the queue is on the corresponding list
}

// turnBudget is how many messages queues may drop or scan before they yield the state lock. It exceeds the size of a publish batch, so a
// full queue drops messages as fast as they arrive.
const turnBudget = 16 << 10

// spendBudget charges one message to this turn's budget. If none is left, it marks the queue as busy and returns false.
func (q *Queue) spendBudget() bool {
	if q.agenda.budget <= 0 {
		q.busy = true
		return false
	}
	q.agenda.budget--
	return true
}

// Busy reports whether the queue ran out of budget before it had dropped all that it must. [Agenda.Tick] resumes it at the latest.
func (q *Queue) Busy() bool { return q.busy && !q.deleted }

// Schedule gives a busy queue its next turn with the next dispatch.
func (q *Queue) Schedule() { q.agenda.schedule(q) }

// A queue delivers at most this many messages or bytes in a row while other queues wait.
const (
	burstMessages = 64
	burstBytes    = 64 << 10
)

// Dispatch runs the scheduled queues and clears the list. now is in ms, and decides which messages have expired.
//
// Queues can share a connection's buffer or a channel's prefetch limit, so they take turns in bursts. If several were stalled, the least
// recently served goes first, because the freed room may suffice for only one.
func (a *Agenda) Dispatch(now int64) {
	a.budget, a.dispatched = turnBudget, now
	if a.woken > 1 && len(a.dispatch) > 1 {
		slices.SortStableFunc(a.dispatch, func(x, y *Queue) int { return cmp.Compare(x.served, y.served) })
	}
	a.woken = 0
	// A queue that is being dispatched schedules only itself, behind the others.
	for i := 0; i < len(a.dispatch) || a.outOfMemory != nil && a.resumeScans(); i++ {
		q := a.dispatch[i]
		q.scheduled = false
		a.othersWait = i+1 < len(a.dispatch)
		q.deliver(now)
		if q.demand != nil {
			q.demand.review()
		}
	}
	clear(a.dispatch)
	a.dispatch = a.dispatch[:0]
	if a.stamped < len(a.changes) {
		a.stampChanges(now)
	}
}

// HasJournal reports whether a queue has something to write to the log, or a consumer has started.
func (a *Agenda) HasJournal() bool { return len(a.journal) > 0 || len(a.starts) > 0 }

// JournalCanWait reports whether only the log tools need what there is to write.
func (a *Agenda) JournalCanWait() bool { return !a.prompt && len(a.starts) == 0 }

// TakeUrgent reports whether a delivery has begun to wait for a journal write since the last call.
func (a *Agenda) TakeUrgent() bool { return take(&a.urgent) }

// TakeJournal appends the queues with pending journal records to dst and clears the list. The caller must call [Queue.TakeJournal] and
// [Horizon.Next] for each before it releases the lock.
func (a *Agenda) TakeJournal(dst []*Queue) []*Queue {
	for _, q := range a.journal {
		q.journaled = false
	}
	dst = append(dst, a.journal...)
	clear(a.journal)
	a.journal, a.prompt = a.journal[:0], false
	return dst
}

// TakeOrphaned returns the auto-delete queues whose last consumer left since the last call.
func (a *Agenda) TakeOrphaned() []*Queue { return take(&a.orphaned) }

func (a *Agenda) now() int64 {
	if a.Now == nil {
		return a.dispatched
	}
	return a.Now()
}

// Requests counts the requests to dispatch a queue or to write its journal.
func (a *Agenda) Requests() uint64 { return a.requests }

func (a *Agenda) schedule(q *Queue) {
	a.requests++
	if !q.scheduled {
		q.scheduled = true
		a.dispatch = append(a.dispatch, q)
	}
}

func (a *Agenda) scheduleJournal(q *Queue) {
	a.prompt = true
	a.listJournal(q)
}

// listJournal is scheduleJournal for a record that can wait: see JournalCanWait.
func (a *Agenda) listJournal(q *Queue) {
	a.requests++
	if !q.journaled {
		q.journaled = true
		a.journal = append(a.journal, q)
	}
}

// take returns a value and zeroes it.
func take[T any](p *T) (v T) {
	v, *p = *p, v
	return v
}

// takeFirst removes the first element of a list that is not empty. An emptied list releases its memory.
func takeFirst[T any](list *[]T) T {
	first := take(&(*list)[0])
	if *list = (*list)[1:]; len(*list) == 0 {
		*list = nil
	}
	return first
}
