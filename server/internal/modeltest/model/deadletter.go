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
	queue     *Queue
	message   *Message
	reason    string
	protected bool  // it stays in its queue if no other takes it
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
	d := death{queue: q, message: e.Message, reason: reason, protected: e.released || q.protects(e, reason)}
	if kind, ok := lossKinds[reason]; ok {
		d.series = q.noteRemoval(kind, e)
	}
	q.host.deaths = append(q.host.deaths, d)
}

func (h *Host) settle() {
	// The broker moves dead letters in batches of any size, and takes their queues in any order.
	sources := map[*Queue]string{}
	for h.broker.effects.Unspecified == "" {
		for _, q := range Sorted(h.Queues) {
			q.dispatch()
		}
		deaths := h.deaths
		if h.deaths = nil; len(deaths) == 0 {
			return
		}
		for _, d := range deaths {
			source := fmt.Sprint(d.queue.Name, d.reason, d.queue.rank(d.message))
			for _, q := range h.deadLetter(d) {
				_, limited := q.number("max-length")
				before, again := sources[q]
				h.unspecifiedIf(again && (before != source || limited || q.Consumers() > 0), "dead letters race with each other")
				h.unspecifiedIf(q.hasSelected() && (q.Drops() || q.prioritized()), "a dead letter races with a selector's search")
				sources[q] = source
			}
		}
	}
}

// deadLetter publishes the dead letter of a message, and returns the queues that it was routed to.
func (h *Host) deadLetter(d death) []*Queue {
	exchange, ok := d.queue.text("dead-letter-exchange")
	if !ok {
		return nil
	}
	letter := *d.message
	letter.Exchange, letter.Expires, letter.original, letter.uncertain = exchange, false, d.message, false
	if key, ok := d.queue.text("dead-letter-routing-key"); ok {
		letter.Key, letter.CC, letter.Topic = key, "", "" // DLX-03
	} else {
		h.unspecifiedIf(letter.moved && letter.CC != "", "the dead letter of a moved message may follow its CC header")
	}
	latest := Death{Queue: d.queue.Name, Reason: d.reason, Count: 1, Keys: []string{d.message.Key}}
	if d.message.CC != "" {
		latest.Keys = append(latest.Keys, d.message.CC)
	}
	letter.Deaths = slices.DeleteFunc(slices.Clone(letter.Deaths), func(earlier Death) bool { // DLX-05
		same := earlier.Queue == latest.Queue && earlier.Reason == latest.Reason
		if same {
			latest.Count, latest.Keys = earlier.Count+1, earlier.Keys
		}
		return same
	})
	letter.Deaths = slices.Insert(letter.Deaths, 0, latest)
	routed := slices.DeleteFunc(h.route(&letter), func(q *Queue) bool { return inCycle(letter.Deaths, q.Name) })
	if open := slices.DeleteFunc(slices.Clone(routed), func(q *Queue) bool { return !q.admits(1) }); len(open) > 0 {
		if stored := h.store(letter, open); d.series != nil {
			d.series.letters = append(d.series.letters, stored)
		}
	} else {
		h.unspecifiedIf(d.protected, "a dead letter that goes nowhere is parked, and its counts start over if its death is in the log")
	}
	return routed
}

// inCycle reports whether a message has died in a queue since a client last rejected it (DLX-08).
func inCycle(deaths []Death, queue string) bool {
	at := slices.IndexFunc(deaths, func(d Death) bool { return d.Reason == "rejected" || d.Queue == queue })
	return at >= 0 && deaths[at].Reason != "rejected"
}
