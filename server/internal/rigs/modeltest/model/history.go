package model

import (
	"slices"
	"strings"
)

// The arguments with which a binding asks for older messages.
const (
	Backfill = "x-backfill-from"
	Rescue   = "x-rescue"
)

// Forget says that the events up to seq may have left the history. Results that depend on them are unspecified from now on.
func (b *Broker) Forget(seq Seq) { b.forgotten = max(b.forgotten, seq) }

// Remembers reports whether an event is certainly in the history.
func (b *Broker) Remembers(seq Seq) bool { return seq > b.forgotten }

// unroutableBytes is how much of unroutable messages a broker with the test's history keeps for certain.
const unroutableBytes = 12_000

func (h *Host) keepUnroutable(m *Message) {
	h.unroutable[m.Seq] = true
	h.broker.effects.Unsynced = true // its confirm waits for no sync (guarantee 2)
	total := 0
	for _, host := range h.broker.Hosts {
		for _, other := range host.log {
			if host.unroutable[other.Seq] && h.broker.Remembers(other.Seq) {
				total += len(other.Body) + 200
			}
		}
	}
	m.uncertain = m.uncertain || total > unroutableBytes/2 // half is left for rescued messages and deleted virtual hosts
}

// Bind makes a binding. If the binding or its queue asks for a backfill, that begins at from; 0 is "first". Bind returns false if
// the broker refuses.
func (h *Host) Bind(b Binding, from Seq) bool {
	q := h.Queues[b.Destination]
	if b.ToExchange || b.Marker == "" && (q.Arguments[Backfill] == nil || slices.Contains(h.Bindings, b)) {
		h.addBinding(b)
		return true
	}
	h.unspecifiedIf(slices.Contains(h.Bindings, b), "the model does not tell backfills apart by their start")
	h.unspecifiedIf(b.Marker == "" && !h.broker.Remembers(q.declared), "the history may not have the queue's declaration")
	if q.Type == Stream {
		return false
	}
	ways := append(slices.DeleteFunc(slices.Clone(h.Bindings), func(other Binding) bool { return !other.ToExchange }), b)
	missed := q.missed(b.Marker == Rescue, func(m *Message) bool {
		return m.Seq >= from && m.Exchange != "" && (b.Marker != Rescue || h.unroutable[m.Seq]) && len(h.routeBy(m, ways, false)) > 0
	})
	h.unspecifiedIf(slices.ContainsFunc(missed, func(e Entry) bool { return h.stranded[e.Seq] != nil }), "a binding may find a stranded message")
	if !q.admits(len(missed)) {
		return false
	}
	h.addBinding(b)
	q.restore(missed)
	for _, e := range missed {
		if b.Marker == Rescue {
			delete(h.unroutable, e.Seq)
		}
	}
	return true
}

// Unroutable returns the messages that wait for a rescue and are certainly in the history.
func (h *Host) Unroutable() []*Message {
	return slices.DeleteFunc(slices.Clone(h.log), func(m *Message) bool { return !h.unroutable[m.Seq] || !h.broker.Remembers(m.Seq) })
}

// Rescue gives the unroutable messages of an exchange and a key to the queues that they reach now. It returns how many each queue
// gets, or false if the broker refuses.
func (h *Host) Rescue(exchange, key string, force bool) (counts map[string]int, ok bool) {
	found, counts := map[string][]Entry{}, map[string]int{}
	for name, q := range h.Queues {
		if q.Type == Stream {
			continue
		}
		found[name] = q.missed(true, func(m *Message) bool {
			if m.retained && strings.HasPrefix(name, "mqtt-subscription-") {
				return false
			}
			wanted := h.unroutable[m.Seq] && m.Exchange == exchange && slices.Contains(m.keys(), key)
			return wanted && slices.Contains(h.route(m), q) && q.mayRescue(m) && (exchange != "" || force || q.inherits(m))
		})
		if len(found[name]) > 0 {
			counts[name] = len(found[name])
		}
	}
	for name, n := range counts {
		if !h.Queues[name].admits(n) {
			return nil, false
		}
	}
	for _, q := range Sorted(h.Queues) {
		if counts[q.Name] > 0 {
			q.restore(found[q.Name])
		}
		for _, e := range found[q.Name] {
			delete(h.unroutable, e.Seq)
		}
	}
	return counts, true
}

// missed returns the wanted messages of the history that the queue has not had in any form. A rescue also brings a dropped dead letter
// to a queue that has had its original.
func (q *Queue) missed(rescue bool, wanted func(*Message) bool) (found []Entry) {
	h := q.host
	for _, m := range h.log {
		if m.Seq < h.declared[m.Exchange] || !wanted(m) { // a new exchange has none of its namesake's messages
			continue
		}
		same := func(other *Message) bool { return other == m || other.related(m) && !(rescue && m.isDeadLetter()) }
		had := h.hasArrived(q.had, func(a arrival) bool { return same(a.message) }, m)
		if !had && !slices.ContainsFunc(found, func(e Entry) bool { return same(e.Message) }) {
			h.unspecifiedIf(m.uncertain || !h.broker.Remembers(m.Seq), "the history may not have a message")
			found = append(found, Entry{Message: m})
		}
	}
	return found
}

// arrival says that a queue has received a message.
type arrival struct {
	message  *Message
	seq      Seq
	restored bool
}

// HasHad reports whether the queue has, or has had, a message.
func (q *Queue) HasHad(m *Message) bool {
	return slices.ContainsFunc(q.had, func(a arrival) bool { return a.message == m })
}

// hasArrived reports whether an arrival counts as that of m. The broker must be able to tell from its history.
func (h *Host) hasArrived(arrivals []arrival, counts func(arrival) bool, m *Message) bool {
	found, certain := false, false
	for _, a := range arrivals {
		if counts(a) {
			found, certain = true, certain || a.message == m || h.broker.Remembers(min(m.Seq, a.message.Seq))
		}
	}
	h.unspecifiedIf(found && !certain, "the history may not link a copy to its original")
	return found
}

// isCopyOf reports whether a message stems from another by dead-lettering and moves.
func (m *Message) isCopyOf(other *Message) bool {
	return m.original != nil && (m.original == other || m.original.isCopyOf(other))
}

// related reports whether two messages count as one. Two copies of the same original do not.
func (m *Message) related(other *Message) bool {
	return m == other || m.isCopyOf(other) || other.isCopyOf(m)
}

// restore puts older messages in their places. Their delivery and retry counts start again.
func (q *Queue) restore(entries []Entry) {
	for _, e := range entries {
		q.insert(Entry{Message: e.Message, Delivered: e.Delivered, MayBeFlagged: true, restored: true, spared: e.spared})
	}
	clear(q.series)
	q.restored = q.host.broker.Now()
}
