package model

import (
	"maps"
	"slices"
)

// Erase erases the selected messages of a virtual host, or with "" those of all. A selection by body or id covers the copies of a message.
// It returns the messages that the model knew.
func (b *Broker) Erase(host string, selected func(*Message) bool) (erased []*Message) {
	for i, handling := range b.Handlings {
		if selected(handling.Message) && (host == "" || handling.Host == host) {
			b.Handlings[i].Certain = false
		}
	}
	for _, h := range Sorted(b.Hosts) {
		if host == "" || h.Name == host {
			erased = append(erased, h.erase(selected)...)
		}
	}
	return erased
}

func (h *Host) erase(selected func(*Message) bool) (erased []*Message) {
	erased = slices.DeleteFunc(slices.Clone(h.log), func(m *Message) bool { return !selected(m) })
	h.log = slices.DeleteFunc(h.log, selected)
	maps.DeleteFunc(h.Retained, func(_ string, m *Message) bool { return selected(m) })
	for _, b := range Sorted(h.Branches) {
		for i, held := range b.held {
			if selected(held.message) {
				b.held[i].erased, erased = true, append(erased, held.message)
			}
		}
	}
	isSelected := func(e Entry) bool { return selected(e.Message) }
	for _, l := range h.losses {
		l.uncertain = l.uncertain || l.Queue.Type == Stream && slices.ContainsFunc(l.entries, isSelected) // see Queue.Delete
		hadLetters := len(l.letters) > 0
		l.entries, l.letters = slices.DeleteFunc(l.entries, isSelected), slices.DeleteFunc(l.letters, selected)
		l.uncertain = l.uncertain || hadLetters && len(l.letters) == 0 // only a dead letter says why its message died
		l.Queue.forget(selected)
	}
	for _, q := range Sorted(h.Queues) {
		if slices.ContainsFunc(q.All(), isSelected) {
			q.updateAll(func(e *Entry) { e.Erased = e.Erased || selected(e.Message) })
			q.dropErased()
			q.touch()
		}
		q.forget(selected)
	}
	return erased
}

// forget takes erased messages out of the queue's past.
func (q *Queue) forget(erased func(*Message) bool) {
	q.had = slices.DeleteFunc(q.had, func(a arrival) bool {
		if m := a.message; erased(m) && m.Identity != (Identity{}) {
			q.erasedKeys = append(q.erasedKeys, m.Identity)
			q.identities = slices.DeleteFunc(q.identities, func(other Identity) bool { return other == m.Identity })
			q.cacheInDoubt = q.cacheInDoubt || m.Header != ""
		}
		return erased(a.message)
	})
}

// dropErased removes the erased entries that no consumer holds. A stream keeps them, because its offsets do not change.
func (q *Queue) dropErased() {
	if q.Type != Stream {
		gone := func(e Entry) bool { return e.Erased && !e.held }
		q.Entries, q.Waiting = slices.DeleteFunc(q.Entries, gone), slices.DeleteFunc(q.Waiting, gone)
	}
}

// settleErased ends the delivery of an erased message. No verdict brings it back, or makes a dead letter.
func (q *Queue) settleErased(e Entry, v Verdict) {
	if v == Reject { // the log may say that it was rejected, and an undo then finds nothing
		for _, kind := range []LossKind{Rejection, DroppedLetter} {
			if l := q.noteRemoval(kind, e); l != nil {
				l.entries, l.uncertain = l.entries[:len(l.entries)-1], true
			}
		}
	}
	q.remove(e.Seq)
}

func isErased(e Entry) bool { return e.Erased }

// Visible is [Queue.All] without the erased entries.
func (q *Queue) Visible() []Entry { return slices.DeleteFunc(q.All(), isErased) }

// Whereabouts returns the messages of the virtual host by what has become of them. A message may be under several names.
func (h *Host) Whereabouts() map[string][]*Message {
	all := map[string][]*Message{}
	add := func(name string, m *Message) { all[name] = append(all[name], m) }
	for _, q := range Sorted(h.Queues) {
		for _, e := range q.Visible() {
			switch {
			case q.Type == Stream:
				add("in a stream", e.Message)
			case e.held:
				add("unacked", e.Message)
			case e.State != "":
				add("waiting", e.Message)
			default:
				add("queued", e.Message)
			}
		}
		for _, a := range q.had {
			if slices.Contains(q.finished, a.message.Seq) {
				add("consumed", a.message)
			}
		}
	}
	for _, l := range h.Losses() {
		for _, e := range l.entries {
			if !e.Erased {
				add("lost by "+string(l.Kind), e.Message)
			}
		}
	}
	for _, m := range h.log {
		switch {
		case m.isDeadLetter():
			add("dead-lettered", m)
		case m.original != nil:
			add("moved", m)
		case h.unroutable[m.Seq]:
			add("unroutable", m)
		}
	}
	for _, m := range Sorted(h.Retained) {
		add("retained", m)
	}
	for _, b := range Sorted(h.Branches) {
		for _, held := range b.held {
			if !held.erased {
				add("in a transaction", held.message)
			}
		}
	}
	return all
}

// Stores reports whether the log certainly has a message.
func (h *Host) Stores(m *Message) bool {
	for _, q := range h.Queues {
		if e := q.entry(m.Seq); e != nil && !e.Erased || q.isWaiting(m.Seq) {
			return true
		}
	}
	return m.Persistent && !m.uncertain && h.broker.Remembers(m.Seq)
}

// Has reports whether the loss has a message.
func (l *Loss) Has(m *Message) bool {
	return slices.ContainsFunc(l.entries, func(e Entry) bool { return e.Message == m })
}
