package model

import (
	"cmp"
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
	Entries []Entry // in the order of delivery, unacked ones too
	Paused  bool
	First   int              // the offset of a stream's first entry
	Places  map[string]Place // of a stream's consumers, by tag

	host       *Host
	declared   Seq
	session    *Session  // whose own queue it is or was
	lineage    []Seq     // the declarations of the queues that it continues by an undo, and its own
	had        []arrival // all messages that those have had
	rejections *Loss     // the series that the next rejection continues
}

// Entry is a message in a queue.
type Entry struct {
	*Message
	Failures int // deliveries that count towards a quorum queue's limit
	// Delivered reports that the message must have the flag redelivered, and MayBeFlagged that it may (guarantee 9).
	Delivered, MayBeFlagged bool

	held     bool // unacked
	restored bool
}

// DeclareQueue creates a queue whose name is free.
func (h *Host) DeclareQueue(d Declaration) *Queue {
	if d.Type == "" && d.Durable && !d.AutoDelete && !d.Exclusive { // QUEUE-18
		d.Type = h.DefaultType
	}
	d.Type = cmp.Or(d.Type, Classic)
	q := &Queue{Declaration: d, host: h, declared: h.broker.next(), Places: map[string]Place{}}
	q.lineage = []Seq{q.declared}
	h.Queues[d.Name] = q
	return q
}

// Delete deletes the queue, with its bindings and the channels that read it.
func (q *Queue) Delete() *Loss {
	h := q.host
	loss := h.addLoss(Deletion, q, q.Entries)
	loss.Final = q.Exclusive
	h.Bindings = slices.DeleteFunc(h.Bindings, func(b Binding) bool {
		own := !b.ToExchange && b.Destination == q.Name
		if own {
			loss.bindings = append(loss.bindings, b)
		}
		return own
	})
	if q.rejections != nil {
		q.rejections.uncertain = true // the last of them may not have reached the log
	}
	for id, c := range h.Channels {
		if c.Queue == q {
			delete(h.Channels, id)
		}
	}
	delete(h.Queues, q.Name)
	q.endSubscribers()
	return loss
}

// Purge removes the ready messages and returns their number.
func (q *Queue) Purge() int {
	ready := q.Ready()
	if len(ready) > 0 {
		q.host.addLoss(Purge, q, ready)
		q.Entries = slices.DeleteFunc(q.Entries, func(e Entry) bool { return !e.held })
		q.touch()
	}
	return len(ready)
}

// Ready returns the entries that wait for a consumer, in the order of delivery.
func (q *Queue) Ready() []Entry {
	return slices.DeleteFunc(slices.Clone(q.Entries), func(e Entry) bool { return e.held })
}

// rank is the priority that a message has in this queue (PRIO-01, PRIO-03).
func (q *Queue) rank(m *Message) int {
	if q.Type == Quorum {
		return cmp.Or(m.Priority, 4)
	}
	highest, _ := q.Arguments["x-max-priority"].(int)
	return min(m.Priority, highest)
}

// insert puts an entry in its place, unless the queue has the message.
func (q *Queue) insert(e Entry) {
	at, found := slices.BinarySearchFunc(q.Entries, e, func(a, b Entry) int {
		return cmp.Or(q.rank(b.Message)-q.rank(a.Message), int(a.Seq-b.Seq))
	})
	q.host.unspecifiedIf(found, "a message is restored to a queue that has it")
	q.Entries = slices.Insert(q.Entries, at, e)
	q.had = append(q.had, arrival{e.Message, q.host.broker.next(), e.restored})
	q.touch()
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
	q.Entries = slices.DeleteFunc(q.Entries, func(e Entry) bool { return e.Seq == seq })
	q.host.broker.effects.Unsynced = true
	q.touch()
}

func (q *Queue) touch() {
	effects, name := &q.host.broker.effects, QueueName{q.host.Name, q.Name}
	if n := len(effects.Touched); n == 0 || effects.Touched[n-1] != name {
		effects.Touched = append(effects.Touched, name)
	}
}

// rejects reports whether the queue refuses publishes when it is full. Such a queue drops nothing, even if requeues make it too long.
func (q *Queue) rejects() bool {
	overflow, _ := q.text("overflow")
	return overflow == "reject-publish"
}

// admits reports whether the queue takes n more messages (LEN-03).
func (q *Queue) admits(n int) bool { return n == 0 || !q.rejects() || !q.exceeds(n) }

// exceeds reports whether the queue would be too long with n more ready messages (LEN-01).
func (q *Queue) exceeds(n int) bool {
	most, limited := q.number("max-length")
	return limited && len(q.Ready())+n > most
}

// expires reports whether a message's time is over as soon as it is ready. The model has no clock, so a TTL is either that short or
// longer than any test.
func (q *Queue) expires(m *Message) bool {
	ttl, ok := q.number("message-ttl")
	return q.Type != Stream && (m.Expires || ok && ttl <= 1)
}

// Drops reports whether the queue gives up messages by itself: by a length limit or a TTL.
func (q *Queue) Drops() bool {
	_, limited := q.number("max-length")
	return limited || q.expires(&Message{})
}

// dispatch delivers ready messages, and gives up those that may not wait.
func (q *Queue) dispatch() {
	if q.Type == Stream {
		q.applyRetention()
		return
	}
	h := q.host
	_, limited := q.number("max-length")
	_, letters := q.text("dead-letter-exchange")
	expired := 0
	for _, e := range q.Ready() {
		h.unspecifiedIf(e.Failures > q.deliveryLimit(), "a lowered delivery limit applies at some later time")
		switch {
		case q.expires(e.Message):
			expired++
			h.unspecifiedIf(limited || q.receiver() != nil || letters && expired > 1, "expiry races with something else")
			q.die(e, "expired")
		case q.receiver() != nil:
			h.unspecifiedIf(q.exceeds(0) && !q.rejects(), "a length limit races with a delivery")
			q.receiver()(e.Seq)
		}
	}
	for q.exceeds(0) && !q.rejects() {
		q.die(q.Ready()[0], "maxlen") // LEN-02
	}
}
