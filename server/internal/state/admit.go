package state

import (
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A queue that rejects publishes treats a batch like its messages one by one: each goes to a consumer that can take it, or else must fit the
// limits (LEN-03, LEN-05). Most batches fit even if no consumer takes anything, so the consumers are asked only when one does not.

// MayRefuse reports whether a queue on the route rejects publishes when it is full.
func (r *Route) MayRefuse() bool {
	for _, q := range r.Queues { // slices.ContainsFunc would cost two calls for each message
		if q.Rejects() {
			return true
		}
	}
	return false
}

// MayRefuse reports whether a queue on a route may refuse a message of the batch.
func (b *Batch) MayRefuse(r *Route) bool {
	return r.MayRefuse() || b.Spares && slices.ContainsFunc(r.Queues, (*queue.Queue).Bounded)
}

// refuses reports whether a queue refuses the batch's messages when it is full.
func (b *Batch) refuses(q *queue.Queue) bool {
	return q.Rejects() && !b.skipsIfFull(q) || b.Spares && q.Bounded()
}

func (b *Batch) skipsIfFull(q *queue.Queue) bool {
	return b.SkipsFullSessions && !b.Spares && q.Rejects() && strings.HasPrefix(q.Name, schema.MQTTQueuePrefix)
}

// WithoutFullSessions takes the full queues of offline MQTT clients out of a route, if the batch skips those. As in Mosquitto, the
// message that crosses a limit of bytes still fits. A connected client misses nothing: Mosquitto would write a burst to its socket, whereas
// here all of it passes through the queue.
func (b *Batch) WithoutFullSessions(h *Host, r *Route) *Route {
	if !b.SkipsFullSessions {
		return r
	}
	return r.Without(h, func(q *queue.Queue) bool {
		if !b.skipsIfFull(q) {
			return false
		}
		h.LockQueues()
		full := q.Consumers() == 0 && !q.Limits().Holds(b.loadOf(q).total().Plus(queue.One(1)))
		h.UnlockQuiet()
		if full {
			h.Evictions.Note(EvictedFromSession, q.Name)
		}
		return full
	})
}

// Full returns the queues on a route that refuse a message, behind those that the batch has for them. It returns nil if there are none.
func (b *Batch) Full(h *Host, r *Route, p *message.Message) (full []*queue.Queue) {
	if !b.MayRefuse(r) {
		return nil
	}
	h.LockQueues()
	duplicate := b.spareDuplicatesLocked(h, p)
	for _, q := range r.Clients() {
		if !b.refuses(q) || duplicate[q] {
			continue
		}
		if l := b.loadOf(q); !q.Limits().Holds(l.total().Plus(queue.One(p.Size()))) {
			if full = append(full, q); l.room == nil {
				l.room = newRoom(q)
			}
		}
	}
	h.UnlockQuiet()
	full = slices.DeleteFunc(full, func(q *queue.Queue) bool {
		l := b.loads.of(q)
		l.room.catchUp(h, b)
		return l.room.Fits(l.room.arrival(h, p), l.expected)
	})
	if len(full) == 0 {
		return nil
	}
	b.refused = true
	return full
}

// Refused reports whether a queue would refuse one of the batch's messages now.
func (b *Batch) Refused(h *Host) bool {
	var rooms []*room
	h.LockQueues()
	b.spareDuplicatesLocked(h, nil)
	for q := range b.Queues {
		if b.refuses(q) && !q.Limits().Holds(b.loadOf(q).staged) && !slices.ContainsFunc(rooms, func(r *room) bool { return r.queue == q }) {
			rooms = append(rooms, newRoom(q))
		}
	}
	h.UnlockQuiet()
	return slices.ContainsFunc(rooms, func(r *room) bool { return !r.catchUp(h, b) })
}

// Expect counts a message as on its way to a route's queues, although the batch does not have it for them. With -1 it takes that back.
func (b *Batch) Expect(r *Route, size, messages int) {
	for _, q := range r.Clients() {
		if b.refuses(q) {
			l := b.loadOf(q)
			l.expected = l.expected.Plus(queue.Load{Messages: messages, Bytes: int64(messages) * int64(size)})
		}
	}
}

// load is what a batch brings to one queue.
type load struct {
	staged, expected queue.Load
	room             *room // nil while everything fits the limits
}

func (l *load) total() queue.Load { return l.staged.Plus(l.expected) }

// loadOf returns the batch's load for a queue. Each message is counted once, on demand, because few batches have a queue that refuses.
func (b *Batch) loadOf(q *queue.Queue) *load {
	for ; b.counted < len(b.publishes); b.counted++ {
		p := &b.publishes[b.counted]
		for _, to := range p.queues {
			l := b.loads.of(to)
			l.staged = l.staged.Plus(queue.One(int(p.message.Size)))
		}
	}
	return b.loads.of(q)
}

// loads keeps its entries for the next batch, so that publishing to a bounded queue does not allocate.
type loads struct {
	byQueue map[*queue.Queue]*load
	spare   []*load
}

func (ls *loads) of(q *queue.Queue) *load {
	l := ls.byQueue[q]
	if l != nil {
		return l
	}
	if ls.byQueue == nil {
		ls.byQueue = make(map[*queue.Queue]*load)
	}
	if last := len(ls.spare) - 1; last >= 0 {
		l, ls.spare = ls.spare[last], ls.spare[:last]
	} else {
		l = new(load)
	}
	ls.byQueue[q] = l
	return l
}

func (ls *loads) reset() {
	const keep = 64
	if len(ls.byQueue) == 0 {
		return
	}
	for _, l := range ls.byQueue {
		if *l = (load{}); len(ls.spare) < keep {
			ls.spare = append(ls.spare, l)
		}
	}
	clear(ls.byQueue)
}

// room fills a [queue.Room] with the messages of a batch. It needs no lock, so selectors are tested without one.
type room struct {
	queue.Room
	queue  *queue.Queue
	added  int                // the batch's messages that it has seen
	groups map[queue.Key]bool // whether each group is held
}

// newRoom needs the state lock.
func newRoom(q *queue.Queue) *room { return &room{Room: q.Limits().Room(), queue: q} }

// catchUp adds the batch's further messages for the queue, and reports whether they all fit.
func (r *room) catchUp(h *Host, b *Batch) (fit bool) {
	for fit = true; r.added < len(b.publishes); r.added++ {
		p := &b.publishes[r.added]
		if !slices.Contains(p.queues, r.queue) {
			continue
		}
		a := queue.Arrival{Size: int(p.message.Size), Waits: p.message.Due != 0}
		if r.Chooses() {
			m, _ := message.AsRouted(b.Record(r.added)) // this batch has built the record
			if a = r.arrival(h, &m); r.GroupHeader() != "" && !r.TakesWholeGroups() {
				key := KeyIn(&m.Header, r.GroupHeader())
				r.groups[key] = key != queue.NoKey
			}
		}
		fit = r.Add(a) && fit
	}
	return fit
}

// arrival describes a message for the queue.
func (r *room) arrival(h *Host, p *message.Message) queue.Arrival {
	a := queue.Arrival{Size: p.Size(), Waits: p.Due != 0}
	if !r.Chooses() {
		return a
	}
	m := *p // so that the caller's message does not escape
	a.Matches = func(s any) bool { return m.Matches(s.(*selector.Selector)) }
	if header := r.GroupHeader(); header != "" {
		a.Waits = r.holdsGroup(h, KeyIn(&m.Header, header)) || a.Waits
	}
	return a
}

// holdsGroup reports whether the next message of a group must wait for an earlier one.
func (r *room) holdsGroup(h *Host, key queue.Key) bool {
	held, known := r.groups[key]
	if !known {
		h.LockQueues()
		held = !r.queue.GroupIsFree(key)
		h.UnlockQuiet()
		if r.groups == nil {
			r.groups = make(map[queue.Key]bool)
		}
		r.groups[key] = held
	}
	return held
}
