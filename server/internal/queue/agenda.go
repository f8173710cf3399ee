package queue

import (
	"cmp"
	"slices"
)

// Agenda collects the queues of one virtual host that need attention: to be dispatched before the
// state lock is released, to have their journal written, or to be deleted because their last consumer
// left. A queue is on each list at most once.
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

	dispatched   int64 // when, in ms
	declineMarks int   // of all queues
	keyBytes     int64
	keyless      []keyless // see keys.go
	ownerBytes   int64     // see keys_groups_owners.go
	idBytes      int64     // see waits_ids.go
	outOfMemory  []*Queue  // their scans for groups wait for KeyLimit

	changes []*Change
	stamped int // how many of them have their time

	urgent   bool // deliveries wait for the journal
	requests uint64
	dispatch []*Queue
	journal  []*Queue
	orphaned []*Queue
	expired  []*Queue
	dying    []*Queue // have dead messages to be carried on: see dead_letters.go
	refusing []*Queue // have some that nobody took
	many     bool     // one of them has more than manyLetters
	untimed  []*Queue // see retime.go
	starts   []*ConsumerRef
	sweep    int // length of starts at which those that are gone are forgotten
	timers   timers
	syncing  syncing // see synced.go

	choosing  []*Consumer // want some messages only, which must be found in the log
	measuring []*Consumer // see sent_size.go
	shedding  []*Queue    // streams: see stream_retention.go

	promised map[*Queue]promise // see Queue.Promise

	draining map[*Queue][]*Consumer // see credit.go
	reports  []CreditReport

	totals    ByType // of all queues, deleted ones too
	consumers [Protocols]int
	rules     *Rules // that were set last: see share

	turn   int    // so many messages may still be given up in this turn
	others bool   // scheduled queues wait behind the one that delivers
	woken  int    // so many queues that no consumer could take from were scheduled since the last dispatch
	served uint64 // counts the turns in which a queue has delivered

	patience int64 // the least that there was, in ms; 0 is none
	look     int64 // when to look for what is overdue, in ms; 0 is never
	sooner   bool  // look has become earlier since TakeSooner was called
}

// turn is how many messages queues drop by themselves before others get the state lock. It is more than a batch of publishes has, so a full
// queue drops as many as come.
const turn = 16 << 10

// mayGoOn reports whether the queue may give up another message in this turn. If not, it is busy, and gets another
// turn at once.
func (q *Queue) mayGoOn() bool {
	if q.agenda.turn <= 0 {
		q.busy = true
		return false
	}
	q.agenda.turn--
	return true
}

// Busy reports whether the queue still has messages that should have left it: its turn was over before it had given
// up all of them. It gets the next one at the latest when the agenda is asked to [Agenda.Tick].
func (q *Queue) Busy() bool { return q.busy && !q.deleted }

// Schedule gives a busy queue its next turn with the next dispatch.
func (q *Queue) Schedule() { q.agenda.schedule(q) }

// A queue hands out so many messages or bytes in a row when others wait behind it.
const (
	handful      = 64
	handfulBytes = 64 << 10
)

// Dispatch hands out what the scheduled queues can deliver and clears the list. now, in milliseconds,
// tells which messages have expired.
//
// Queues may share what limits their deliveries: the room in a connection, or the prefetch of a channel. So they take
// turns, a handful of messages each. And when several were held back, those come first that have waited longest, for what
// has become free may be enough for one of them only.
func (a *Agenda) Dispatch(now int64) {
	a.turn, a.dispatched = turn, now
	if a.woken > 1 && len(a.dispatch) > 1 {
		slices.SortStableFunc(a.dispatch, func(x, y *Queue) int { return cmp.Compare(x.served, y.served) })
	}
	a.woken = 0
	// Dispatching schedules nothing but the queue that is being dispatched, behind the others.
	for i := 0; i < len(a.dispatch) || a.outOfMemory != nil && a.resumeScans(); i++ {
		q := a.dispatch[i]
		q.scheduled = false
		a.others = i+1 < len(a.dispatch)
		if q.deliver(now); q.demand != nil {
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

// TakeUrgent reports whether deliveries have come to wait for the journal since the last call.
func (a *Agenda) TakeUrgent() bool { return take(&a.urgent) }

// TakeJournal appends the queues that have something for the log to dst and clears the list. Each of
// them must be asked with [Queue.TakeJournal] and [Horizon.Next] before the lock is released.
func (a *Agenda) TakeJournal(dst []*Queue) []*Queue {
	for _, q := range a.journal {
		q.journaled = false
	}
	dst = append(dst, a.journal...)
	clear(a.journal)
	a.journal = a.journal[:0]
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

func (a *Agenda) note(q *Queue) {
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
