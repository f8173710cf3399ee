package model

import "slices"

// Identity is what a publisher says so that duplicates are recognized. Zero fields are absent.
type Identity struct {
	ID, Header string
	Sequence   int // of the only producer
}

// window holds the identities of the messages that clients have stored in a queue, oldest first. No lifetime ends during a test.
type window []sighting

type sighting struct {
	Identity
	kept bool // across a restart
}

// cache returns the sightings that count for x-cache-size.
func (q *Queue) cache(seen window) window {
	size, _ := q.Arguments["x-cache-size"].(int)
	cached := slices.DeleteFunc(slices.Clone(seen), func(s sighting) bool { return s.Header == "" })
	return cached[max(len(cached)-size, 0):]
}

// isDuplicate reports whether the queue drops a message that follows the staged messages of its transaction.
func (q *Queue) isDuplicate(m *Message, staged window) bool {
	seen, sequenced := slices.Concat(q.seen, staged), m.Sequence != 0 && !q.host.Ignores.Sequence
	q.host.unspecifiedIf(slices.ContainsFunc(q.erasedKeys, func(erased Identity) bool {
		return sequenced && erased.Sequence == m.Sequence || m.ID != "" && erased.ID == m.ID && q.Arguments["x-deduplicate-ids"] != nil ||
			m.Header != "" && erased.Header == m.Header && q.Arguments["x-message-deduplication"] != nil
	}), "an erasure may have freed a key")
	counts := func(kept bool) bool { return kept || !q.keeps(m) } // a transient original does not stand for a persistent message
	if slices.ContainsFunc(seen, func(s sighting) bool {
		return counts(s.kept) && (sequenced && s.Sequence == m.Sequence || m.ID != "" && s.ID == m.ID && q.Arguments["x-deduplicate-ids"] != nil)
	}) {
		return true
	}
	if m.Header == "" || q.Arguments["x-message-deduplication"] == nil {
		return false
	}
	sameHeader := func(s sighting) bool { return s.Header == m.Header && counts(s.kept) }
	if q.Arguments["x-cache-size"] != nil {
		q.host.unspecifiedIf(q.cacheInDoubt, "keys that transient messages had evicted may be back")
		return slices.ContainsFunc(q.cache(seen), sameHeader)
	}
	return slices.ContainsFunc(staged, sameHeader) || slices.ContainsFunc(slices.Concat(q.Entries, q.Waiting), func(e Entry) bool {
		same := e.Header == m.Header && e.original == nil && !slices.Contains(q.leaving, e.Seq) && counts(q.keeps(e.Message))
		q.host.unspecifiedIf(same && e.restored, "the key of a restored message may be known")
		return same
	})
}

// freeKeys frees the keys of entries that a commit is about to remove, until restore is called. q may be nil.
func (q *Queue) freeKeys(entries ...Seq) (restore func()) {
	if q == nil {
		return func() {}
	}
	q.leaving = entries
	return func() { q.leaving = nil }
}

// commitMessages publishes the messages of a transaction. One of them may take the key of the message that it acks.
func (h *Host) commitMessages(t Transaction) {
	if c := t.Channel; c != nil && t.Verdict == Ack {
		defer c.Queue.freeKeys(t.Settles)()
	} else if c != nil {
		e := c.Queue.entry(t.Settles)
		sameKey := func(m Message) bool { return e != nil && m.Header != "" && m.Header == e.Header }
		h.unspecifiedIf(slices.ContainsFunc(t.Messages, sameKey), "a failure may free the key")
	}
	h.Commit(t.Messages)
}

// remember notes a message that a client has stored in the queue.
func (q *Queue) remember(m *Message) {
	s := sighting{m.Identity, q.keeps(m)}
	if q.host.Ignores.Sequence {
		s.Sequence = 0
	}
	if m.Identity != (Identity{}) {
		q.seen, q.identities = append(q.seen, s), append(q.identities, m.Identity)
	}
}

// forgetTransientKeys is the part of a restart that concerns the window.
func (q *Queue) forgetTransientKeys() {
	lost := func(s sighting) bool { return !s.kept }
	q.cacheInDoubt = q.cacheInDoubt || slices.ContainsFunc(q.cache(q.seen), lost)
	q.seen = slices.DeleteFunc(q.seen, lost)
}

// Identities returns those of the messages that clients have stored in the queue, lost ones included.
func (q *Queue) Identities() []Identity { return q.identities }
