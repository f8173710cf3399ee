package queue

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// The broker turns these errors into refusals. Any other error reaches a client as an internal error.
var (
	// ErrExclusiveUse: an exclusive consumer conflicts with another consumer (CONS-04).
	ErrExclusiveUse = errors.New("queue in exclusive use")
	// ErrUnknownTag: the delivery tag is not outstanding on the channel (ACK-02).
	ErrUnknownTag = errors.New("unknown delivery tag")
	// ErrSharedLimit: quorum queues and streams do not support a channel-wide prefetch limit (QOS-03).
	ErrSharedLimit = errors.New("queue does not support a shared limit")
	// ErrSingleActive: basic.get would bypass the single active consumer of a quorum queue (SAC-04).
	ErrSingleActive = errors.New("queue has a single active consumer")
	// ErrBehindHorizon: the logged horizon does not cover the next entry. Retry after the journal is written: see [Horizon.Next].
	ErrBehindHorizon = errors.New("delivery horizon not yet in the log")
	// ErrBusy: the turn's budget ran out before a message was found. Release the state lock and retry.
	ErrBusy = errors.New("queue is busy")
	// ErrSelectorWithGroups: a consumer that skips messages would break the order of their groups.
	ErrSelectorWithGroups = errors.New("queue with groups does not support selectors")
)

// Owner identifies the connection that an exclusive queue belongs to.
type Owner any

// Declaration has the properties with which a queue was declared. Immutable.
type Declaration struct {
	ID         segment.QueueID
	Name       string
	Durable    bool
	AutoDelete bool
	Exclusive  bool
	// ServerNamed: the broker generated the name.
	ServerNamed bool
	// Quorum: a quorum queue (chapter 21) treats every message as persistent (QQ-09), and has the priorities of PRIO-03.
	Quorum bool
	// Stream: a stream (chapter 22) treats every message as persistent, and keeps it after delivery.
	Stream bool
	// CountsHeaders is set for a stream whose size has always included the overhead of its messages: see [CountsOverhead].
	CountsHeaders bool
	// User declared the queue, which counts towards that user's limit. It is empty for a definitions file or an older log.
	User string
	// UserBackend and UserID distinguish users with the same name.
	UserBackend string
	UserID      uint64
	// Owner is the declaring connection of an exclusive queue, nil otherwise.
	Owner Owner
	// Arguments are the decoded x-arguments, with the types they had on the wire.
	Arguments map[string]any
}

// Type is the queue's type as clients name it.
func (d *Declaration) Type() string {
	switch {
	case d.Quorum:
		return "quorum"
	case d.Stream:
		return "stream"
	}
	return "classic"
}

// TypedArguments returns a copy of a queue's arguments that has x-queue-type, as RabbitMQ shows them.
func TypedArguments(d *Declaration) map[string]any {
	all := map[string]any{"x-queue-type": d.Type()}
	maps.Copy(all, d.Arguments)
	return all
}

// Queue is one queue. It coordinates its parts, which doc.go lists. The state lock of its virtual host guards it, except where noted.
//
// A queue has no lock or goroutine of its own. One batch can reach many queues, and queues share prefetch limits and connection
// buffers, so they change together under one lock. The price is that a queue can delay its neighbours. Scans and drops therefore stop
// when turnBudget is spent, and continue in a later turn.
//
// Push and requeue deliver nothing; they put the queue on the [Agenda]. A whole batch thus needs one dispatch, in which the queues can
// take turns.
//
// Invariants:
//   - The lanes decide which messages exist. A message keeps its entry while it is unacked, waiting or with the dead-letter worker.
//     So compaction keeps its record, and a requeue finds its old position.
//   - Messages leave only through remove.go, which tells the parts that remember them.
//   - Code that makes a message ready again uses makeReady or rescan. Otherwise selectors and groups that have passed it would miss it.
//   - Code that gives a consumer room calls wake. While stalled is set, a plain publish does not schedule the queue, so a missing call
//     stops deliveries.
//   - A deleted queue ignores pushes and settlements. Routing happens before the state lock is taken, and sessions keep their
//     deliveries, so both can arrive late.
type Queue struct {
	Declaration

	agenda *Agenda
	rules  *Rules // shared with other queues, so replaced and never changed

	// Every queue has these parts.
	lanes     lanes
	consumers consumerSet
	observers observers
	journal   journal
	horizon   Horizon
	waits     Waits
	postponed postponed
	annotated annotated
	restores  Restores
	stats     Stats
	doubts    doubts
	ackedLate flagged // acked after a timeout; removed if their next consumer times out too
	erased    flagged // erased while in flight; removed when they return
	usage     Usage
	limits    Limits

	// These parts are nil unless they are needed.
	stream   *Stream                  // the queue is a stream; immutable
	keys     *keys                    // the rules name a key header
	letters  *deadLetters             // a message was dead-lettered
	line     *line                    // a consumer has a selection
	declines *declines                // a consumer has declined a message
	demand   *demand                  // the demand is watched
	grace    *grace                   // a consumer with room waits for the broker
	backOff  *backOff                 // a message keeps failing
	retiming atomic.Pointer[Retiming] // deadlines are being updated for a new TTL; Untimed reads it without the state lock

	longJobAt int64 // when a wind-down last saw one of its jobs take long, in ms
	agendaEntry

	// Publishers and topology snapshots read these without the state lock.
	deduplication atomic.Pointer[Deduplication] // points to rules.Deduplication
	rejects       atomic.Bool                   // a copy of rules.Rejects
	bounded       atomic.Bool                   // see Bounded
	ttl           atomic.Int64                  // a copy of rules.TTL
	earlierTTLs   atomic.Pointer[EarlierTTLs]
	paused        atomic.Bool

	seeking    SeekPhase
	replicated bool // a quorum queue or stream: it keeps transient messages, and its consumers share no limit; immutable
	hasRules   bool // SetRules was called
	deleted    bool
	stalled    bool // no consumer could take a message when last asked, so a publish need not ask; wake clears it
	gated      bool // the next message waits for a consumer's gate
	syncing    bool // a consumer waits for the next message's sync, so nothing expires: see Rules.SyncHoldsExpiry
	measuring  bool // a consumer may be waiting for the size of a message: see sent_size.go
}

// New returns a queue over entries, the index of its messages of normal priority. AddLevel adds the other priorities. After a recovery,
// the caller must call Recovered.
func New(d Declaration, entries *index.Queue, agenda *Agenda) *Queue {
	q := &Queue{Declaration: d, agenda: agenda, rules: &NoRules, replicated: d.Quorum || d.Stream}
	q.lanes.base.Queue = entries
	q.stats, q.waits, q.usage, q.limits = newStats(q), newWaits(q), Usage{q: q}, Limits{q: q}
	q.horizon.init(q)
	q.ttl.Store(NoRules.TTL)
	if d.Stream {
		q.stream = newStream(q, entries)
	}
	return q
}

// Recovered prepares the queue after a replay. It requeues entries in flight, sets redelivered flags and drops transient messages.
func (q *Queue) Recovered() error {
	q.Reread() // a follower's read may have failed long ago
	q.stats.restart()
	q.usage.advanceTo(q.agenda.now())
	for lane := range q.lanes.each {
		lane.Recover(false)
		q.waits.recovered(lane)
	}
	q.doubts.reset(q.lanes.lastPushed())
	q.rescan()
	if q.stream != nil {
		if err := q.stream.findTail(); err != nil {
			return err
		}
	} else if q.Durable {
		q.horizon.recovered()
		q.doubts.limitTo(q.horizon.At())
	}
	q.noteRecovered()
	return q.lanes.err()
}

// Err is the first failed read of the queue's index, after which it may hold back messages.
func (q *Queue) Err() error { return q.lanes.err() }

// Ready is the number of messages that wait for a consumer.
func (q *Queue) Ready() int {
	due, _ := q.waits.count(index.StateDue)
	return q.lanes.ready() + due + q.stream.bundled()
}

// HasPriorities reports whether the queue has had messages of different priorities.
func (q *Queue) HasPriorities() bool { return q.lanes.more != nil }

// Unsettled is the number of messages that consumers hold.
func (q *Queue) Unsettled() int {
	waiting, _ := q.waits.count(index.StatesAll)
	return q.lanes.inFlight() - waiting
}

// MayBeHeld reports whether a channel may have unsettled deliveries of the queue. A stream knows only totals.
func (q *Queue) MayBeHeld() bool {
	return q.Unsettled() > 0 || q.Stream && q.stats.Counts().Delivered > q.stats.Counts().Acked
}

// Consumers is the number of subscriptions.
func (q *Queue) Consumers() int { return q.consumers.len() }

// Deleted reports whether the queue has been deleted; publishes routed before may still arrive.
func (q *Queue) Deleted() bool { return q.deleted }

// Message has the properties of a message that a queue needs.
type Message struct {
	LSN       segment.LSN
	Size      uint32 // body size in bytes
	Overhead  uint32 // about the rest of its record
	Transient bool
	// Redelivered is set if a consumer may have got the message before it enters the queue.
	Redelivered bool
	// Priority is the publisher's priority, if Prioritized is set.
	Priority    uint8
	Prioritized bool
	// Time is when the message entered the queue. Expiration is its own TTL, or negative for none. Both are in ms.
	Time, Expiration int64
	// Delay is how long a delayed exchange keeps the message, in ms. Other queues ignore it.
	Delay int64
	// Due is the time before which it is not delivered, in milliseconds; 0 if it is not scheduled.
	Due int64
}

// Push adds a message at the tail. To a deleted queue it is a no-op (CONF-06).
func (q *Queue) Push(m Message) { q.push(&m) }

// Backlogged reports whether a new message is likely to wait long: others wait and the queue has no consumer, or more wait than a
// consumer that keeps up ever leaves.
func (q *Queue) Backlogged() bool {
	const farBehind = 64 << 20 // bytes
	if q.deleted {             // a commit may name one
		return false
	}
	if q.consumers.len() == 0 || q.paused.Load() {
		return q.rules.Holds <= ForLater && q.lanes.ready() > 0
	}
	return q.stalled && q.stream == nil && q.lanes.readyBytes() > farBehind
}

// Previous returns the record that a consumer gets before a message that is pushed next, or 0. The queue must not be deleted.
func (q *Queue) Previous(m *Message) segment.LSN { return q.lane(m).Last() }

// push returns the message's place. The position is 0 if the queue has not taken it.
func (q *Queue) push(m *Message) (*lane, index.Position) {
	if q.deleted {
		return nil, 0
	}
	l := q.lane(m)
	item := index.Item{
		LSN: m.LSN, Size: m.Size, Deadline: q.deadline(m), Wait: q.waits.firstWait(l, m),
		Transient: m.Transient && !q.keepsTransient(m.LSN), Redelivered: m.Redelivered,
	}
	if q.stream != nil && CountsOverhead(&q.Declaration, q.stream.State(), m.LSN) {
		item.Size += m.Overhead
	}
	p := l.Push(item)
	q.stats.countPublished()
	if item.Deadline != 0 || q.rules.bounded() {
		q.limits.noteArrival()
		q.agenda.schedule(q)
	} else if m.Due != 0 || q.consumers.len() > 0 && !q.stalled || len(q.observers) > 0 {
		q.agenda.schedule(q)
	}
	return l, p
}

// Pause stops or resumes deliveries to consumers. Settlements and basic.get still work.
func (q *Queue) Pause(paused bool) {
	if q.paused.Swap(paused) && !paused {
		q.wake()
	}
	q.demand.mayChange()
}

// Paused reports whether deliveries to consumers are stopped. It needs no lock.
func (q *Queue) Paused() bool { return q.paused.Load() }

// Delete removes the queue's entries and consumers, and returns the consumers. Later settlements have no effect (QUEUE-13).
func (q *Queue) Delete() []*Consumer {
	q.stats.closeDeleted()
	q.deleted = true
	q.removeAll()
	q.waits.discardIDs()
	q.agenda.setTimer(q) // removes the timer
	consumers := slices.Collect(q.consumers.each)
	for _, c := range consumers {
		q.consumers.remove(c) // unlinks c, so that the other consumers can be garbage collected
		q.agenda.consumers[c.Session.Protocol]--
	}
	consumers = append(consumers, q.observers...)
	q.observers = nil
	delete(q.agenda.draining, q)
	for _, c := range consumers {
		c.Session.removeConsumer(c)
	}
	q.consumers, q.line = consumerSet{}, nil
	q.usage.setExclusiveConsumer(nil)
	if q.stream != nil {
		q.stream.dropConsumers(consumers)
	}
	return consumers
}

// exhausted reports whether a return that leaves these counts makes its message die of the delivery limit (QQ-03).
func (q *Queue) exhausted(e entry, returns uint32, failed bool) bool {
	return failed && !q.rules.parks() && q.exceedsDeliveryLimit(e, returns)
}

// requeue returns a delivery to its original position (ACK-04). by is the consumer that had it, and logged is what a transaction has
// already put in the log.
func (q *Queue) requeue(u *unsettled, o Outcome, by *ConsumerRef, logged *Settlement) {
	if q.deleted {
		return
	}
	q.stats.changing()
	e := u.entry
	if u.late && q.ackedLate.has(e.lsn) {
		q.remove(e, segment.RemovedAcked, nil)
		return
	}
	lane, failed, returns := q.lanes.of(e.level), u.fails(o), uint32(0)
	counts := q.rules.countsReturns(u) && o != Interrupted
	if counts {
		returns = lane.CountReturn(e.position, countReturn(failed))
	} else if o == Returned || o == Failed {
		returns = q.countRepeat(u)
	}
	what := *logged
	switch {
	case what.Reason == segment.SettleReturn || what.Reason == segment.SettleWait:
	case what.Reason != 0 || counts && q.exhausted(e, returns, failed):
		q.dieLogged(e, CauseDeliveryLimit, by, what.Reason)
		return
	case o == Untouched:
		q.log(e, Settlement{Reason: segment.SettleReturn, Mark: returns}, by)
	default:
		what = q.waits.afterReturn(u, returns, failed)
		q.log(e, what, by)
	}
	q.annotated.forgetDue(e.lsn)
	if what.Wait != 0 {
		q.waits.start(e, what.Wait)
		return
	}
	q.makeReady(e, true)
	if o == Returned || o == Failed {
		q.slowDown(u, Returns(returns), failed)
	}
	q.agenda.schedule(q) // the message may have expired, or exceed a length limit (ACK-08)
	q.wake()
}

// countsReturns reports whether a return of the delivery is counted.
func (r *Rules) countsReturns(u *unsettled) bool {
	return r.CountsReturns || u.consumer.UsesCredit()
}

// wake is called when a consumer may have room again.
func (q *Queue) wake() {
	stalled := q.stalled
	q.stalled = false
	if q.consumers.len() > 0 && (q.lanes.first() != nil || q.demand != nil || q.isDraining()) {
		if stalled {
			q.agenda.woken++
		}
		q.agenda.schedule(q)
	}
	q.horizon.openIfEmpty()
}

// makeReady returns an entry that is in flight, waits or is due to its place. seen sets its redelivered flag.
func (q *Queue) makeReady(e entry, seen bool) {
	if q.erased.inUse() && q.dropIfErased(e) {
		return
	}
	lane := q.lanes.of(e.level)
	q.waits.retractDue(lane)
	if seen {
		lane.Requeue(e.position)
		q.observers.offerReturned(e)
	} else {
		lane.PutBack(e.position)
	}
	if q.waits.inUse() {
		q.waits.listIfDue(lane, e.position)
	}
	if q.line != nil {
		q.line.offer(e)
	}
	if q.keys != nil {
		q.keys.ready(e)
	}
}

// putBack returns an entry to its place without counting a delivery. seen sets its redelivered flag.
func (q *Queue) putBack(e entry, seen bool) {
	if q.deleted {
		return
	}
	q.stats.changing()
	q.makeReady(e, seen)
	q.agenda.schedule(q) // the message may have expired meanwhile
	q.wake()
}

// rescan discards what the scans for keys and selectors have found. Call it after changing messages other than by makeReady or removed.
func (q *Queue) rescan() {
	q.line.rewind(func(*Consumer) bool { return true })
	q.keys.markAllSuperseded()
	if q.keys = q.keys.reset(q); q.keys != nil {
		q.agenda.schedule(q)
	}
}

// SetRules replaces the queue's rules. now is in ms.
func (q *Queue) SetRules(r Rules, now int64) {
	before := q.rules
	q.rules = q.agenda.shareRules(r)
	q.ttl.Store(r.TTL)
	if q.hasRules && r.TTL != before.TTL {
		q.retime(outlasts(r.TTL, before.TTL))
	}
	if r.KeyHeader != before.KeyHeader || r.Groups != before.Groups {
		q.rescan()
	}
	q.hasRules = true
	if q.stream != nil {
		q.stream.resetRetention()
	}
	q.rejects.Store(r.Rejects)
	q.bounded.Store(r.bounded() && !q.Stream)
	q.deduplication.Store(&q.rules.Deduplication)
	q.usage.advanceTo(now)
	q.stalled = false
	q.agenda.noteTimeout(r.AckTimeout)
	q.agenda.schedule(q)
	q.agenda.setTimer(q)
}

// Rejects reports whether the queue may refuse a message. It needs no lock.
func (q *Queue) Rejects() bool { return q.rejects.Load() }

// Bounded reports whether the queue has a length limit, and is not a stream. It needs no lock.
func (q *Queue) Bounded() bool { return q.bounded.Load() }

// Rules returns the queue's rules.
func (q *Queue) Rules() Rules { return *q.rules }

// Remembered returns the messages of a recent-history exchange's queue, oldest first.
func (q *Queue) Remembered() []segment.LSN {
	var lsns []segment.LSN
	var taken []index.Position
	l := &q.lanes.base // such a queue has no priorities
	for e, ok := l.Next(); ok; e, ok = l.Next() {
		lsns, taken = append(lsns, e.LSN), append(taken, e.Position)
	}
	for _, p := range taken {
		l.Requeue(p)
	}
	return lsns
}

// Reread retries the index after a failed read (see Err), and resumes deliveries.
func (q *Queue) Reread() {
	failed := false
	for lane := range q.lanes.each {
		failed = lane.Retry() || failed
	}
	if failed {
		if q.stream != nil {
			q.stream.reread()
		}
		q.rescan()
		q.agenda.schedule(q)
		q.wake()
	}
}
