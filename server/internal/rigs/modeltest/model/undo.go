package model

import (
	"maps"
	"slices"
)

// LossKind is how a queue has lost messages.
type LossKind string

// The kinds of losses, as the API names them.
const (
	Purge        LossKind = "purge"
	Deletion     LossKind = "delete"
	Rejection    LossKind = "reject"
	Seek         LossKind = "seek"
	Discard      LossKind = "discard"
	Cancellation LossKind = "cancel"
	Expiry       LossKind = "expire"
	Overflow     LossKind = "drop"
	Replacement  LossKind = "replace"
	Move         LossKind = "move"
	// DroppedLetter is a part of the other kinds: the messages whose dead letters no queue took.
	DroppedLetter LossKind = "dead-letter"
)

// Loss is a purge, a deletion, a seek or a series of removals.
type Loss struct {
	Kind  LossKind
	Queue *Queue

	seq       Seq
	entries   []Entry
	bindings  []Binding  // of a deleted queue
	letters   []*Message // of a series
	takenBack []arrival  // those of them whose originals an undo has restored
	inSeries  bool
	sought    []Entry // that a seek has restored
	began     Seq     // of a seek, before it restored them
	Final     bool    // it has been undone, or cannot be
	uncertain bool
}

func (h *Host) addLoss(kind LossKind, q *Queue, entries []Entry) *Loss {
	l := &Loss{Kind: kind, Queue: q, seq: h.broker.next(), entries: slices.Clone(entries)}
	h.losses = append(h.losses, l)
	return l
}

// noteRemoval adds a message to the queue's series of a kind, and returns the series. An exclusive queue has none.
func (q *Queue) noteRemoval(kind LossKind, e Entry) *Loss {
	if q.Exclusive {
		return nil
	}
	if q.series[kind] == nil {
		q.series[kind] = q.host.addLoss(kind, q, nil)
	}
	l := q.series[kind]
	l.inSeries = true
	l.entries = append(l.entries, e)
	l.uncertain = l.uncertain || !q.keeps(e.Message) // the log need not record what becomes of a transient message
	return l
}

// Losses returns the losses that are certainly in the history.
func (h *Host) Losses() []*Loss {
	return slices.DeleteFunc(slices.Clone(h.losses), func(l *Loss) bool { return !h.broker.Remembers(l.seq) })
}

// Undo reverses the last loss of a kind that a queue of that name had. It returns the number of messages, or false if the broker refuses.
func (h *Host) Undo(name string, kind LossKind, force, withFinished bool) (messages int, ok bool) {
	var l *Loss
	for _, other := range h.losses {
		if other.Queue.Name == name && other.Kind == kind {
			l = other
		}
	}
	if l == nil {
		return 0, false
	}
	h.unspecifiedIf(l.uncertain || !h.broker.Remembers(l.seq), "the history may not have the loss")
	h.unspecifiedIf(l.inSeries && len(l.entries) > 1 && l.seq <= h.broker.Aged, "a slow run may have split the series")
	q := h.Queues[name]
	continues := q != nil && slices.Contains(q.lineage, l.Queue.declared)
	if l.Final || kind != Deletion && !continues || q != nil && q.Type == Stream {
		return 0, false
	}
	if q != nil && !continues && !force && !succeeds(q.Tenant, l.Queue.Tenant) {
		return 0, false
	}
	isNew := q == nil
	if isNew {
		q = h.declareAgain(l.Queue)
	} else if kind == Deletion && q.session != nil {
		h.unspecifiedIf(!maps.Equal(q.session.Subscriptions, l.Queue.session.Subscriptions), "a filter may get two bindings")
	}
	lost := slices.DeleteFunc(slices.Clone(l.entries), func(e Entry) bool { return l.cameBack(e.Message, q) || l.returnedToSource(e.Message) })
	overlaps := func(other *Loss) bool { return other.Kind == DroppedLetter && other.Queue.Name == name }
	h.unspecifiedIf(l.inSeries && len(lost) == 0 && slices.ContainsFunc(h.losses, overlaps), "the undo of another kind may count as this one")
	for _, e := range lost {
		h.unspecifiedIf((kind == Replacement || kind == Move) && !h.broker.Remembers(e.Seq), "the history may not have a replaced or moved message")
		onlyOnLeader := h.broker.Replicated && q.keeps(e.Message) && !l.Queue.keeps(e.Message)
		h.unspecifiedIf(onlyOnLeader && !h.broker.Remembers(e.Seq), "the followers' history may not have a transient message")
	}
	if kind == Seek {
		if !q.undoSeek(l, lost) {
			return 0, false
		}
		return len(lost), true
	}
	all := len(lost)
	if !withFinished {
		lost = slices.DeleteFunc(lost, l.isFinished)
	}
	if !isNew && !q.admits(len(lost)) {
		return 0, false
	}
	if kind == Move || len(l.letters) > 0 && !q.DeadLetters() { // the copies of expired messages stay
		h.unspecifiedIf(kind == Expiry, "a renewed TTL may not have ended yet")
		lost = slices.DeleteFunc(lost, q.hasExpired)
	}
	if lost = q.wouldKeep(lost); len(lost) == 0 && all > 0 && kind != Deletion {
		return 0, false
	}
	if !isNew && slices.ContainsFunc(lost, func(e Entry) bool { return e.Bundled }) { // only a stream can hold them
		return 0, false
	}
	if kind == Deletion {
		q.lineage, q.had = slices.Concat(q.lineage, l.Queue.lineage), slices.Concat(q.had, l.Queue.had)
		q.delivered = slices.Concat(q.delivered, l.Queue.delivered)
	}
	for _, b := range l.bindings {
		if force || l.bindsAgain(h, b) {
			h.addBinding(b)
		}
	}
	for _, letter := range l.letters {
		if slices.ContainsFunc(lost, func(e Entry) bool { return e.Message == letter.original }) {
			h.withdraw(letter)
			l.takenBack = append(l.takenBack, arrival{message: letter, seq: h.broker.next()})
		}
	}
	for _, e := range lost {
		if h.stranded[e.Seq] != nil {
			delete(h.unroutable, e.Seq)
		}
	}
	q.restore(lost)
	l.Final = len(lost) == all
	return len(lost), true
}

// wouldKeep returns the newest of some lost messages that no last value replaces and that fit the length limit. With groups it returns
// the oldest.
func (q *Queue) wouldKeep(lost []Entry) (kept []Entry) {
	if q.Type == Stream {
		return lost
	}
	values, ordered := q.Ready(), slices.SortedFunc(slices.Values(lost), bySeq)
	if !q.Grouped() {
		slices.Reverse(ordered)
	}
	for _, e := range ordered {
		if q.keepsLastValue() && e.Color != "" && !q.scheduled(e.Message) {
			if slices.ContainsFunc(values, func(other Entry) bool { return other.Color == e.Color && other.Seq > e.Seq }) {
				continue
			}
			values = append(values, e)
		}
		if q.limited(e) == 0 || !q.exceeds(q.limited(kept...)+1) {
			kept = append(kept, e)
		}
	}
	slices.SortFunc(kept, bySeq)
	return kept
}

// limited counts the messages of a restore that take room under a length limit.
func (q *Queue) limited(restored ...Entry) (n int) {
	for _, e := range restored {
		if q.rejects() || !q.scheduled(e.Message) {
			n++
		}
	}
	return n
}

// cameBack reports whether a queue has received a lost message again, or a copy of it.
func (l *Loss) cameBack(m *Message, q *Queue) bool {
	return q.host.hasArrived(q.had, func(a arrival) bool {
		if l.inSeries && !a.restored { // the message itself may have arrived during the series
			return a.seq > l.seq && a.message.isCopyOf(m)
		}
		return a.seq > l.seq && a.message.related(m)
	}, m)
}

// returnedToSource reports whether an undo since the loss has reversed a move or a death that a lost message stems from.
func (l *Loss) returnedToSource(m *Message) bool {
	h := l.Queue.host
	for _, other := range h.losses {
		for _, a := range other.takenBack {
			if l.Queue.Type != Stream && a.seq > l.seq && h.stemsFrom(m, a.message) {
				h.unspecifiedIf(!h.broker.Remembers(a.message.Seq), "the history may not link a copy to its original")
				return true
			}
		}
	}
	return false
}

// stemsFrom reports whether a message is a letter or a later copy of it.
func (h *Host) stemsFrom(m, letter *Message) bool {
	if m != letter && !m.isCopyOf(letter) {
		return false
	}
	for ; m != letter; m = m.original {
		logged := slices.ContainsFunc(h.losses, func(l *Loss) bool { return slices.Contains(l.letters, m) })
		h.unspecifiedIf(!logged, "the log may not say that a copy has left an exclusive queue")
	}
	return true
}

// DeleteAndUndo deletes a virtual host without MQTT sessions and transactions, and brings it back. It returns the number of messages. That is the same as deleting
// each queue and undoing that, except that nothing else changes.
func (h *Host) DeleteAndUndo() (messages int) {
	bindings := slices.Clone(h.Bindings)
	for _, q := range Sorted(h.Queues) {
		h.unspecifiedIf(q.Exclusive || q.OfMQTT() || len(q.Waiting) > 0, "the queue belongs to a client, or its waits may start again")
		had, paused := len(q.All()), q.Paused
		q.Paused = false
		q.Delete()
		n, ok := h.Undo(q.Name, Deletion, true, false)
		h.unspecifiedIf(!ok || n != had, "the queue's rules may take some of its messages")
		if ok {
			h.Queues[q.Name].Paused, messages = paused, messages+n
		}
	}
	h.Bindings = bindings
	clear(h.Channels)
	return messages
}

// declareAgain brings back a deleted queue, without its messages and bindings.
func (h *Host) declareAgain(deleted *Queue) *Queue {
	q := h.DeclareQueue(deleted.Declaration)
	h.unspecifiedIf(deleted.Paused, "a deleted queue may come back paused")
	q.First, q.Places = deleted.First, maps.Clone(deleted.Places)
	q.LastIDs, q.Stored = maps.Clone(deleted.LastIDs), maps.Clone(deleted.Stored)
	q.doubtPlaces()
	if q.OfMQTT() {
		h.adopt(q, deleted.session)
	}
	return q
}

// withdraw removes a dead letter and its later copies from the queues that still have them. Streams keep theirs.
func (h *Host) withdraw(letter *Message) {
	for _, q := range Sorted(h.Queues) {
		for _, e := range q.All() {
			if q.Type != Stream && h.stemsFrom(e.Message, letter) {
				h.unspecifiedIf(e.State != "", "a dead letter is waiting")
				h.unspecifiedIf(e.held, "a dead letter is unacked")
				q.remove(e.Seq)
			}
		}
	}
}
