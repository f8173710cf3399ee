package model

import (
	"cmp"
	"slices"
)

// Moment is a time to which a queue may seek.
type Moment struct {
	After       Seq  // the last event before it
	BeyondWaits bool // it is so late that all waits end before it

	scheduled map[Seq][]Entry // at that time, by the declarations of their queues
}

// Moment returns the present moment.
func (b *Broker) Moment() Moment {
	m := Moment{After: b.Now(), scheduled: map[Seq][]Entry{}}
	for _, h := range b.Hosts {
		for _, q := range h.Queues {
			m.scheduled[q.declared] = q.WaitingFor(Scheduled)
		}
	}
	return m
}

// precedes reports whether a message of a queue counts as newer than the moment: by its publish, or by the time of its wait.
func (m Moment) precedes(e Entry) bool {
	return e.Seq > m.After || !m.BeyondWaits && (e.State == Scheduled || e.State == Retrying || e.waited > m.After)
}

// returnsAt reports whether a seek wants a message that the queue has received. An older one must have been scheduled then, or since.
func (q *Queue) returnsAt(to Moment, a arrival) bool {
	m := a.message
	if m.Seq > to.After || to.BeyondWaits || !q.scheduled(m) {
		return m.Seq > to.After
	}
	if q.entry(m.Seq) != nil || q.isWaiting(m.Seq) {
		return false
	}
	q.host.unspecifiedIf(!q.host.broker.Remembers(m.Seq) || !q.keeps(m) || len(q.lineage) > 1, "the history may not tell when a scheduled message left")
	return a.seq > to.After || slices.ContainsFunc(to.scheduled[q.declared], func(e Entry) bool { return e.Message == m })
}

// Seek makes the queue hold the messages that it has received and that are newer than a moment. Unacked messages stay as they are. It
// returns how many messages return and how many leave, or false if the broker refuses.
func (q *Queue) Seek(to Moment) (restored, removed int, ok bool) {
	h, after := q.host, to.After
	if q.Type == Stream {
		return 0, 0, false
	}
	h.unspecifiedIf(!q.Remembers(max(after, q.oldest())), "the history may not reach back to the time of a seek")
	leaving := slices.DeleteFunc(q.All(), func(e Entry) bool { return e.held || to.precedes(e) })
	newer := slices.DeleteFunc(q.All(), func(e Entry) bool { return !to.precedes(e) })
	var returning []Entry
	for _, a := range slices.SortedFunc(slices.Values(q.had), func(a, b arrival) int { return cmp.Compare(a.message.Seq, b.message.Seq) }) {
		m := a.message
		if !q.returnsAt(to, a) || slices.ContainsFunc(slices.Concat(newer, returning), func(e Entry) bool { return e.related(m) }) {
			continue
		}
		h.unspecifiedIf(m.uncertain, "the history may not have a message")
		h.unspecifiedIf(q.expires(m), "a seek races with a TTL")
		shared := q.OfMQTT() && q.session == nil // its members get no DUP flag
		returning = append(returning, Entry{Message: m, Delivered: !shared && slices.Contains(q.delivered, m.Seq)})
	}
	if n := q.limited(returning...); n > 0 && q.exceeds(n-q.countForLimits(leaving)) {
		return 0, 0, false
	}
	if len(returning)+len(leaving) > 0 {
		began := h.broker.next()
		q.reposition(returning, leaving)
		l := h.addLoss(Seek, q, leaving)
		l.began, l.sought = began, returning
	}
	return len(returning), len(leaving), true
}

// oldest returns the first event that concerns the queue or a message that it has received.
func (q *Queue) oldest() Seq {
	oldest := q.Origin()
	for _, a := range q.had {
		oldest = min(oldest, a.message.Seq)
	}
	return oldest
}

func (q *Queue) reposition(returning, leaving []Entry) {
	leaves := func(e Entry) bool {
		return slices.ContainsFunc(leaving, func(other Entry) bool { return other.Message == e.Message })
	}
	q.Entries, q.Waiting = slices.DeleteFunc(q.Entries, leaves), slices.DeleteFunc(q.Waiting, leaves)
	q.restore(returning)
	q.touch()
}

// undoSeek restores lost messages, and removes those that the seek has restored unless they are unacked. The queue then counts as not
// having received them by that seek.
func (q *Queue) undoSeek(l *Loss, lost []Entry) (ok bool) {
	leaving := slices.DeleteFunc(q.All(), func(e Entry) bool {
		return e.held || !slices.ContainsFunc(l.sought, func(sought Entry) bool { return sought.Seq == e.Seq })
	})
	if n := q.limited(lost...); n > 0 && q.exceeds(n-q.countForLimits(leaving)) {
		return false
	}
	for _, e := range leaving {
		before := len(q.had)
		q.had = slices.DeleteFunc(q.had, func(a arrival) bool { return a.message == e.Message && a.seq > l.began })
		q.host.unspecifiedIf(before-len(q.had) > 1, "a message of a seek has been restored again")
	}
	q.reposition(lost, leaving)
	l.Final = true
	return true
}
