package model

import (
	"fmt"
	"slices"
)

// Death is an entry of the header x-death.
type Death struct {
	Queue, Reason string
	Count         int
	Keys          []string `json:"routing-keys"`
}

// death is a message that has left its queue and has not been dead-lettered yet.
type death struct {
	queue *Queue
	Entry
	reason    string
	protected bool  // it stays in its queue if no other takes it
	refused   bool  // its queue was full, and has never had it
	series    *Loss // nil unless it can be undone
}

var lossKinds = map[string]LossKind{"rejected": Rejection, "delivery_limit": Rejection, "expired": Expiry, "maxlen": Overflow}

// DeadLetters reports whether the queue has a dead-letter exchange.
func (q *Queue) DeadLetters() bool {
	_, ok := q.text("dead-letter-exchange")
	return ok
}

// die removes a message for a reason of DLX-01.
func (q *Queue) die(e Entry, reason string) {
	if !q.DeadLetters() && q.protects(e, reason) {
		q.postpone(e, Parked)
		return
	}
	q.remove(e.Seq)
	d := death{queue: q, Entry: e, reason: reason, protected: e.released || q.protects(e, reason)}
	if reason == "rejected" || reason == "delivery_limit" {
		q.noteHandling(e.Message, "rejected", !d.protected)
	}
	if kind, ok := lossKinds[reason]; ok {
		d.series = q.noteRemoval(kind, e)
	}
	q.host.deaths = append(q.host.deaths, d)
}

func (h *Host) settle() {
	h.noteKeeping()
	// The broker moves dead letters in batches of any size, and takes their queues in any order.
	sources, served := map[*Queue]string{}, map[*Queue][]Delivery{}
	for h.broker.effects.Unspecified == "" {
		for _, q := range Sorted(h.Queues) {
			before := len(h.broker.effects.Deliveries)
			q.dispatch()
			served[q] = append(served[q], h.broker.effects.Deliveries[before:]...)
		}
		deaths := h.deaths
		if h.deaths = nil; len(deaths) == 0 {
			return
		}
		for _, d := range deaths {
			for _, q := range h.deadLetter(d) {
				source := fmt.Sprint(d.queue.Name, d.reason, d.queue.rank(d.Message), q.rank(d.Message))
				before, again := sources[q]
				h.unspecifiedIf(again && (before != source || q.noticesDeadLetterBatches()), "dead letters race with each other")
				h.unspecifiedIf(d.refused && q.HasHad(d.Message), "a message races with its dead letter from a full queue")
				h.unspecifiedIf(q.hasSelected() && (q.Drops() || q.prioritized()), "a dead letter races with a selector's search")
				// The broker may hold a delivery back until its horizon is logged.
				otherRank := func(sent Delivery) bool { return q.rank(sent.Message) != q.rank(d.Message) }
				h.unspecifiedIf(slices.ContainsFunc(served[q], otherRank), "a dead letter races with a delivery of another priority")
				sources[q] = source
			}
		}
	}
}

// noticesDeadLetterBatches reports whether it matters how a series of dead letters of one priority is divided into batches.
func (q *Queue) noticesDeadLetterBatches() bool {
	_, limited := q.number("max-length")
	return (limited || q.Consumers() > 0) && (q.choosy() || q.keepsLastValue() || q.expires(&Message{}))
}

// deadLetter publishes the dead letter of a message, and returns the queues that it was routed to.
func (h *Host) deadLetter(d death) []*Queue {
	if !d.queue.DeadLetters() {
		return nil
	}
	letter, routed := d.queue.letterOf(d.Message, d.reason)
	takers := slices.DeleteFunc(slices.Clone(routed), func(q *Queue) bool {
		return !q.takes(&letter) && !(q.deadLettersRefused() && q.DeadLetters())
	})
	dropped := len(takers) < max(len(routed), 1)
	h.broker.effects.DropsLetters = h.broker.effects.DropsLetters || dropped
	hasRoom := slices.ContainsFunc(takers, func(q *Queue) bool { return q.takes(&letter) })
	h.unspecifiedIf(d.protected && !hasRoom, "a dead letter that no queue stores may be parked, and its counts start over if its death is in the log")
	if len(takers) == 0 {
		if d.series != nil {
			d.queue.noteRemoval(DroppedLetter, d.Entry)
			if d.reason != "maxlen" {
				return routed
			}
		}
	}
	letter.uncertain = d.refused
	stored, _ := h.offer(letter, routed)
	if d.series != nil {
		d.series.letters = append(d.series.letters, stored)
	}
	if dropped { // no undo would bring it to those queues, so a rescue must
		h.keepUnroutable(stored)
	}
	return routed
}

// letterOf returns the dead letter of a message that dies in the queue, and the queues that it is routed to.
func (q *Queue) letterOf(m *Message, reason string) (letter Message, routed []*Queue) {
	letter = m.copy()
	letter.Exchange, _ = q.text("dead-letter-exchange")
	if letter.Expires = false; letter.restarted {
		letter.Deaths, letter.restarted = nil, false
	}
	if key, ok := q.text("dead-letter-routing-key"); ok {
		letter.Key, letter.CC = key, "" // DLX-03
	} else {
		q.host.unspecifiedIf(letter.moved && letter.CC != "", "the dead letter of a moved message may follow its CC header")
	}
	latest := Death{Queue: q.Name, Reason: reason, Count: 1, Keys: []string{m.Key}}
	if m.CC != "" {
		latest.Keys = append(latest.Keys, m.CC)
	}
	letter.Deaths = slices.DeleteFunc(slices.Clone(letter.Deaths), func(earlier Death) bool { // DLX-05
		same := earlier.Queue == latest.Queue && earlier.Reason == latest.Reason
		if same {
			latest.Count, latest.Keys = earlier.Count+1, earlier.Keys
		}
		return same
	})
	letter.Deaths = slices.Insert(letter.Deaths, 0, latest)
	return letter, slices.DeleteFunc(q.host.route(&letter), func(to *Queue) bool { return inCycle(letter.Deaths, to.Name) })
}

// isDeadLetter reports whether dead-lettering has made this very copy.
func (m *Message) isDeadLetter() bool { return m.original != nil && !m.restarted }

// inCycle reports whether a message has died in a queue since a client last rejected it (DLX-08).
func inCycle(deaths []Death, queue string) bool {
	at := slices.IndexFunc(deaths, func(d Death) bool { return d.Reason == "rejected" || d.Queue == queue })
	return at >= 0 && deaths[at].Reason != "rejected"
}
