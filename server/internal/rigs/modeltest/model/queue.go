package model

import (
	"cmp"
	"maps"
	"slices"
)

// Type is the type of a queue.
type Type string

// The types of queues.
const (
	Classic Type = "classic"
	Quorum  Type = "quorum"
	Stream  Type = "stream"
)

// Declaration is what a client says of a new queue.
type Declaration struct {
	Name                           string
	Type                           Type // empty for the virtual host's default
	Durable, AutoDelete, Exclusive bool
	Arguments                      Table
	Tenant                         Seq // who declares it: see [Broker.NewTenant]; 0 is Admin
}

// Queue is a queue or a stream.
type Queue struct {
	Declaration
	Entries []Entry // ready and unacked, by priority and then in log order
	Waiting []Entry // scheduled, retrying and parked, in log order
	Paused  bool
	First   int              // the offset of a stream's first entry
	Places  map[string]Place // of a stream's consumers, by tag
	// LastIDs and Stored are those of the stream protocol's publishers and consumers, by name.
	LastIDs, Stored map[string]uint64

	host      *Host
	declared  Seq
	restored  Seq                // the time of its last restore
	session   *Session           // whose own queue it is or was
	lineage   []Seq              // the declarations of the queues that it continues by an undo, and its own
	had       []arrival          // all messages that those have had
	delivered []Seq              // those of them that a consumer has seen
	finished  []Seq              // that its consumers have processed, and that it has not got back
	keptSince Seq                // when it got a history time, or 0
	series    map[LossKind]*Loss // that the next removal of their kind continues

	attended bool  // a client has asked for its messages
	excused  []Seq // were the oldest message of a consumer that closed, and did not fail
	// lostConsumer reports that a consumer was lost with messages, so that later redeliveries may be marked as repeats.
	lostConsumer bool

	seen         window
	identities   []Identity // all that it has seen
	erasedKeys   []Identity // of its erased messages
	cacheInDoubt bool
	leaving      []Seq // the entries that the current commit removes
}

// Entry is a message in a queue.
type Entry struct {
	*Message
	Failures int       // failed deliveries, if the queue counts them: for a delivery limit or delayed retry
	Retries  int       // the steps of x-retry-delays that it has used
	State    WaitState // empty unless it waits
	// Delivered reports that the message must have the flag redelivered, and MayBeFlagged that it may (guarantee 9).
	Delivered, MayBeFlagged bool
	ReturnedByLink          bool // by an AMQP 1.0 consumer, so its count of failures is exact
	Erased                  bool // it has no content, and stays only while it is unacked or in a stream

	held     bool // unacked
	branch   Seq  // that has accepted it, if it is held
	restored bool
	replaced bool // a newer value came while it was held
	rested   bool // it was ready before the current change
	waited   Seq  // when it was last parked or released
	due      Seq  // when it was released, if it was scheduled
	retried  bool // it has waited for a retry, or has been parked
	released bool // by an operator after it had failed, so it has no TTL
	spared   bool // it was in the queue before that got a short TTL
}

// DeclareQueue creates a queue whose name is free.
func (h *Host) DeclareQueue(d Declaration) *Queue {
	if d.Type == "" && d.Durable && !d.AutoDelete && !d.Exclusive { // QUEUE-18
		d.Type = h.DefaultType
	}
	d.Type = cmp.Or(d.Type, Classic)
	q := &Queue{Declaration: d, host: h, declared: h.broker.next(), Places: map[string]Place{}, series: map[LossKind]*Loss{}}
	q.LastIDs, q.Stored = map[string]uint64{}, map[string]uint64{}
	q.lineage, q.attended = []Seq{q.declared}, q.OfMQTT()
	h.Queues[d.Name] = q
	return q
}

// Delete deletes the queue, with its bindings and the channels that read it.
func (q *Queue) Delete() *Loss {
	h := q.host
	loss := h.addLoss(Deletion, q, q.All())
	loss.Final = q.Exclusive
	loss.uncertain = slices.ContainsFunc(q.Entries, func(e Entry) bool { return e.branch != 0 }) // it depends on their outcome
	if q.Type == Stream {
		loss.uncertain = slices.ContainsFunc(q.Entries, isErased) // the model has no offsets without an entry
	}
	loss.entries = slices.DeleteFunc(loss.entries, isErased)
	h.Bindings = slices.DeleteFunc(h.Bindings, func(b Binding) bool {
		own := !b.ToExchange && b.Destination == q.Name
		if own {
			loss.bindings = append(loss.bindings, b)
		}
		return own
	})
	maps.DeleteFunc(h.Channels, func(_ Seq, c *Channel) bool { return c.Queue == q })
	delete(h.Queues, q.Name)
	q.endSubscribers()
	return loss
}

// Discard removes the ready messages, as one loss.
func (q *Queue) Discard() {
	for _, e := range q.Ready() {
		q.noteRemoval(Discard, e)
	}
	delete(q.series, Discard)
	q.Entries = slices.DeleteFunc(q.Entries, func(e Entry) bool { return !e.held })
	q.touch()
}

// Purge removes the ready and waiting messages and returns their number.
func (q *Queue) Purge() int {
	purged := append(q.Ready(), q.Waiting...)
	if len(purged) > 0 {
		q.host.addLoss(Purge, q, purged)
		q.Waiting = nil
		q.Entries = slices.DeleteFunc(q.Entries, func(e Entry) bool { return !e.held })
		q.touch()
	}
	return len(purged)
}

// Ready returns the entries that wait for a consumer.
func (q *Queue) Ready() []Entry {
	return slices.DeleteFunc(slices.Clone(q.Entries), func(e Entry) bool { return e.held })
}

func (q *Queue) prioritized() bool { return q.Type == Quorum || q.Arguments["x-max-priority"] != nil }

// rank is the priority that a message has in this queue (PRIO-01, PRIO-03).
func (q *Queue) rank(m *Message) int {
	if q.Type == Quorum {
		return cmp.Or(m.Priority, 4)
	}
	highest, _ := q.Arguments["x-max-priority"].(int)
	return min(m.Priority, highest)
}

// insert adds a message that the queue does not have.
func (q *Queue) insert(e Entry) {
	q.host.unspecifiedIf(q.entry(e.Seq) != nil || q.isWaiting(e.Seq), "a message is restored to a queue that has it")
	if c := q.consumer(); c != nil {
		c.declined = slices.DeleteFunc(c.declined, func(seq Seq) bool { return seq == e.Seq })
	}
	q.recallDelivery(&e)
	if q.scheduled(e.Message) {
		q.wait(e, Scheduled)
	} else {
		q.place(e)
	}
	q.finished = slices.DeleteFunc(q.finished, func(seq Seq) bool { return seq == e.Seq })
	q.had = append(q.had, arrival{e.Message, q.host.broker.next(), e.restored})
	q.touch()
}

// compare orders entries by priority, and then as in the log.
func (q *Queue) compare(a, b Entry) int {
	return cmp.Or(q.rank(b.Message)-q.rank(a.Message), bySeq(a, b))
}

// All returns the ready, unacked and waiting messages, as browsing shows them. With due messages, they are in log order instead.
func (q *Queue) All() []Entry {
	order := q.compare
	if q.Reorders() { // groups ignore priorities
		order = bySeq
	}
	return slices.SortedFunc(slices.Values(slices.Concat(q.Entries, q.Waiting)), order)
}

// updateAll changes the ready, unacked and waiting entries.
func (q *Queue) updateAll(update func(*Entry)) {
	for _, entries := range [][]Entry{q.Entries, q.Waiting} {
		for i := range entries {
			update(&entries[i])
		}
	}
}

// place puts an entry among the ready ones.
func (q *Queue) place(e Entry) {
	at, _ := slices.BinarySearchFunc(q.Entries, e, q.compare)
	q.Entries = slices.Insert(q.Entries, at, e)
}

// entry returns the entry of a message, or nil.
func (q *Queue) entry(seq Seq) *Entry {
	if at := slices.IndexFunc(q.Entries, func(e Entry) bool { return e.Seq == seq }); at >= 0 {
		return &q.Entries[at]
	}
	return nil
}

// remove removes a message without waiting for a sync, so a crash may bring it back (guarantee 8).
func (q *Queue) remove(seq Seq) {
	is := func(e Entry) bool { return e.Seq == seq }
	q.Entries, q.Waiting = slices.DeleteFunc(q.Entries, is), slices.DeleteFunc(q.Waiting, is)
	q.host.broker.effects.Unsynced = true
	q.touch()
}

func (q *Queue) touch() {
	effects, name := &q.host.broker.effects, QueueName{q.host.Name, q.Name}
	if n := len(effects.Touched); n == 0 || effects.Touched[n-1] != name {
		effects.Touched = append(effects.Touched, name)
	}
}

// exceeds reports whether the queue would be too long with n more messages (LEN-01).
func (q *Queue) exceeds(n int) bool {
	most, limited := q.number("max-length")
	return limited && q.countForLimits(q.All())+n > most
}

// countForLimits returns the number of entries that count towards a length limit.
func (q *Queue) countForLimits(entries []Entry) (n int) {
	for _, e := range entries {
		if !e.held && (e.State == "" && !q.spares(e) || e.State == Scheduled && q.rejects()) {
			n++
		}
	}
	return n
}

// expires reports whether a message's time is over as soon as it is ready. The model has no clock, so a TTL is either that short or
// longer than any test. That of a scheduled message counts from its due time, even if it is released earlier.
func (q *Queue) expires(m *Message) bool {
	ttl, ok := q.number("message-ttl")
	return q.Type != Stream && !q.scheduled(m) && (m.Expires || ok && ttl <= 1)
}

// hasExpired is expires for a message that the queue has had. A new TTL applies only to new messages.
func (q *Queue) hasExpired(e Entry) bool { return q.expires(e.Message) && (e.Expires || !e.spared) }

// Drops reports whether the queue gives up messages by itself: by a length limit, a TTL or a last-value key.
func (q *Queue) Drops() bool {
	_, limited := q.number("max-length")
	return limited || q.expires(&Message{}) || q.keepsLastValue()
}

// dispatch delivers ready messages, and gives up those that may not wait.
func (q *Queue) dispatch() {
	if q.Type == Stream {
		q.applyRetention()
		return
	}
	h := q.host
	_, limited := q.number("max-length")
	h.unspecifiedIf(q.Grouped() && q.selector() != "", "a policy has given groups to a queue with a selector")
	h.unspecifiedIf(q.Grouped() && len(q.declined()) > 0, "the model does not set declined messages of groups aside")
	q.dropReplaced()
	for i := range q.Entries {
		q.Entries[i].spared = q.Entries[i].spared || !q.expires(&Message{})
	}
	expired := 0
	for _, e := range q.Ready() {
		h.unspecifiedIf(e.Failures > q.deliveryLimit() && !e.released, "a lowered delivery limit applies at some later time")
		h.unspecifiedIf(e.due != 0 && q.expires(&Message{}), "a new TTL may count from a release")
		if !e.released && q.hasExpired(e) {
			expired++
			h.unspecifiedIf(limited || q.receiver() != nil || q.DeadLetters() && expired > 1, "expiry races with something else")
			q.die(e, "expired")
		}
	}
	for q.receiver() != nil {
		e, ok := q.next(q.selector(), q.declined()...)
		if !ok {
			break
		}
		h.unspecifiedIf(q.exceeds(0) && !q.rejects() && (q.choosy() || e.Delivered || e.restored), "a length limit races with a delivery")
		q.receiver()(e.Seq)
	}
	for q.exceeds(0) && !q.rejects() {
		q.die(q.overflow(), "maxlen")
	}
	q.endDrain()
	q.noteOrder()
}
